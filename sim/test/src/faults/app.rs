//! Generates the faults and client requests of an application test.

use core::ops::RangeInclusive;
use core::time::Duration;

use bruit_core::Config;

use super::basic::{PlanBuilder, WARM_UP, likelihood};
use super::churn::{Churn, SETTLE_TIME, WAVE_SIZE};
use super::deployment::SHUTDOWN_GRACE_PERIOD;
use super::{Act, Field, Kind, Plan, Preset, Setting, pieces};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;
use crate::network::NetworkConfig;
use crate::process::Epochs;

/// The kinds of fault that need a third process.
pub(super) const FAULTS_NEEDING_THREE_NODES: [Kind; 6] =
    [Kind::Split, Kind::Isolation, Kind::OneWay, Kind::Bridge, Kind::Flapping, Kind::Gray];

/// The probability of each kind of fault, in parts per million.
const FAULT_PROBABILITY_PPM: u32 = 300_000;

/// The number of the first request after the healing. It is above those of every plan.
pub(crate) const FIRST_LATE_REQUEST: u64 = 1 << 32;

/// Generates the plan of a seed, with a random subset of `faults`.
pub(crate) fn generate(seed: u64, nodes: &RangeInclusive<u32>, faults: &[Kind], has_requests: bool) -> Plan {
    let mut random = Random::of(seed, Purpose::Requests, 0);
    let nodes = random.between((*nodes.start()).into(), (*nodes.end()).into());
    let nodes = u32::try_from(nodes).expect("the value fits in u32");
    let safety = Duration::from_secs(random.between(15, 40));

    let mut kinds: Vec<Kind> = faults
        .iter()
        .copied()
        .filter(|kind| random.chance(likelihood(*kind, FAULT_PROBABILITY_PPM)))
        .collect();
    if kinds.contains(&Kind::Bursts) {
        kinds.retain(|kind| *kind != Kind::Loss);
    }
    if nodes < 3 {
        kinds.retain(|kind| !FAULTS_NEEDING_THREE_NODES.contains(kind));
    }

    let stay_down = Vec::new();
    let acts = Vec::new();
    let reserved = Vec::new();
    let mut builder = PlanBuilder { random, nodes, safety, stay_down, acts, reserved };
    let network = NetworkConfig::uniform(builder.link(&kinds));
    for kind in &kinds {
        builder.add_application_acts(*kind);
    }
    if has_requests {
        add_requests(&mut builder);
    }

    let mut acts = builder.acts;
    acts.sort_by_key(|act| act.at);
    Plan {
        seed,
        nodes,
        preset: Preset::Lan,
        settings: Vec::new(),
        epochs: Epochs::default(),
        broadcast: Preset::Lan.config("test").broadcast,
        zones: 1,
        kinds,
        network,
        safety,
        stay_down: Vec::new(),
        acts,
    }
}

/// Limits the drift, because locks are exclusive only while no clock drifts by more than 1%.
pub(crate) fn limit_drift(plan: &mut Plan) {
    for act in &mut plan.acts {
        if let Op::ClockRate { ppm, .. } = &mut act.op {
            *ppm /= 2;
        }
    }
}

/// Adapts a plan to a service that holds locks or shards.
#[cfg(feature = "tokio")]
pub(crate) fn adapt_to_locks(plan: &mut Plan) {
    limit_drift(plan);

    // Most plans have so many partitions that no majority lasts long enough to move a lock. Half of the plans
    // therefore keep only their first partition.
    if plan.seed % 2 == 1 {
        let mut is_first = true;
        plan.acts.retain(|act| !matches!(act.op, Op::Partition { .. }) || core::mem::take(&mut is_first));
    }

    // Add a long pause, because the ordinary pauses are too short for a lock to expire with the `lan` preset.
    // Half of these pauses target the leader, which probably holds the lock because its own request arrives
    // first.
    if plan.kinds.contains(&Kind::Pauses) {
        let mut random = Random::of(plan.seed, Purpose::Requests, 1);
        let at = WARM_UP + Duration::from_millis(random.below(10_000));
        let lasts = Duration::from_secs(random.between(25, 35));
        let op = if random.chance(500_000) {
            Op::PauseLeader { lasts, release: pieces::release(&mut random), isolated: None }
        } else {
            Op::Pause { node: Index::new(random.position(plan.nodes as usize)) }
        };

        plan.acts.push(Act { at, op });
        plan.acts.sort_by_key(|act| act.at);
        plan.safety = plan.safety.max(at + lasts);
    }
}

/// The topic of the broadcasts that fill the caches. Applications do not receive them.
pub(crate) const FILLER_TOPIC: &str = "simulator-filler";

/// Fills the broadcast caches in half of the plans. Also adds a long pause of the leader to half of the
/// plans.
pub(crate) fn stress(plan: &mut Plan, config: &Config, may_pause: bool) {
    let mut random = Random::of(plan.seed, Purpose::Mixed, 1);
    let (setting, act) = pieces::full_cache(Index(0), FILLER_TOPIC, WARM_UP / 2, Duration::from_millis(30));
    let mut smaller = config.clone();
    setting.apply(&mut smaller);
    if random.chance(500_000) && smaller.validate().is_ok() {
        plan.settings.push(setting);
        plan.acts.push(act);
    }

    if random.chance(500_000) && may_pause {
        // The first leader begins to grant locks five lease durations after the start.
        let lease = config.election.lease;
        let at = lease * 6 + Duration::from_millis(random.below(10_000));
        let lasts = lease / 100 * u32::try_from(random.between(100, 600)).expect("the value is small");
        let op = Op::PauseLeader { lasts, release: pieces::release(&mut random), isolated: None };
        plan.acts.push(Act { at, op });
        plan.safety = plan.safety.max(at + lasts + lease);
    }
    plan.acts.sort_by_key(|act| act.at);
}

/// The number of short-lived members before the wave of an aged plan, and again after it.
const CHURN_NAMES: u32 = 50;

/// Inserts churn before the faults of an `App`'s plan, and lowers the limits so that the churn passes them.
pub(crate) fn age(plan: &mut Plan, has_requests: bool) {
    let members_max = plan.nodes + WAVE_SIZE + CHURN_NAMES / 5;
    plan.settings.push(Setting { field: Field::MembersMax, value: members_max.into() });
    plan.settings.push(Setting { field: Field::TombstonesMax, value: 8 });

    // These requests are numbered above those of the initial members.
    let work = move |node: Index, _: &mut Random| {
        Vec::from_iter(has_requests.then_some(Op::Request { node, number: 100 + u64::from(node.0) }))
    };
    add_churn(Churn::new(plan.seed, plan.nodes, Box::new(work)), plan);
}

/// Inserts churn before the faults of a service's plan. No address is reused, because a host's name determines it.
#[cfg(feature = "tokio")]
pub(crate) fn age_service(plan: &mut Plan) {
    let mut churn = Churn::new(plan.seed, plan.nodes, Box::new(|_, _| Vec::new()));
    churn.reuse_ppm = 0;
    churn.leave_time = SHUTDOWN_GRACE_PERIOD;
    add_churn(churn, plan);
}

fn add_churn(mut churn: Churn, plan: &mut Plan) {
    churn.turn_over(CHURN_NAMES);
    churn.wave();
    churn.turn_over(CHURN_NAMES);
    churn.now += SETTLE_TIME.max(SHUTDOWN_GRACE_PERIOD);
    churn.prepend_to(plan);
}

/// Adds 1 to 40 client requests. Each request's number selects its own random stream.
fn add_requests(builder: &mut PlanBuilder) {
    let count = builder.random.between(1, 40);
    let window_ms = u64::try_from((builder.safety - WARM_UP).as_millis()).expect("a plan lasts minutes");
    for number in 1..=count {
        let at = WARM_UP + Duration::from_millis(builder.random.below(window_ms));
        let node = Index::new(builder.random.position(builder.nodes as usize));
        builder.acts.push(Act { at, op: Op::Request { node, number } });
    }
}
