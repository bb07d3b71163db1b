//! The additions that turn the plan of a seed into an extra run.
//!
//! Each addition has its own random stream, so it stays the same when another one is left out.

use core::time::Duration;

use super::basic::{PlanBuilder, WARM_UP};
use super::{Act, Kind, Plan};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;
use crate::process::RareResult;

/// The number of times at which rare results become due, for each member.
const RARE_TIMES_PER_MEMBER_MAX: u64 = 8;
/// The longest time for which a register request is held back.
const REQUEST_DELAY_MAX: Duration = Duration::from_millis(500);
/// An ordinary plan has up to 40 requests, apart from those during its long outages.
const MANY_REQUESTS_MAX: u64 = 400;
/// The requests of a group are at most this far apart, so that they overlap.
const GROUP_SPREAD: Duration = Duration::from_millis(5);
const GROUP_SIZE_MAX: usize = 3;
/// A new member gets requests during this time after its start, while its replicas may still be empty.
const NEWCOMER_TIMES: [Duration; 3] =
    [Duration::from_millis(1), Duration::from_millis(30), Duration::from_secs(1)];

/// The first request numbers of the additions. They are above those of every other plan.
const FIRST_OF_MANY_REQUESTS: u64 = 1_000;
const FIRST_NEWCOMER_REQUEST: u64 = 2_000;

fn time_in_faults(plan: &Plan, random: &mut Random) -> Duration {
    let window = u64::try_from((plan.safety - WARM_UP).as_millis()).expect("a plan lasts minutes");
    WARM_UP + Duration::from_millis(random.below(window))
}

/// Makes a random selection of rare results due on each member, several times.
pub(crate) fn add_rare_results(plan: &mut Plan) {
    let mut random = Random::of(plan.seed, Purpose::Requests, 6);
    for node in (0..plan.nodes).map(Index) {
        for _ in 0..random.between(1, RARE_TIMES_PER_MEMBER_MAX) {
            let at = time_in_faults(plan, &mut random);
            let results: Vec<_> =
                RareResult::ALL.iter().copied().filter(|_| random.chance(500_000)).collect();
            // Only the healing has an empty selection.
            if !results.is_empty() {
                plan.acts.push(Act { at, op: Op::RareResults { node, results } });
            }
        }
    }
}

/// Delays the register requests of each member, from the start of the faults.
pub(crate) fn add_request_delays(plan: &mut Plan) {
    let delay = |node| Act {
        at: Duration::ZERO,
        op: Op::DelayRequests { node: Index(node), max: REQUEST_DELAY_MAX },
    };
    plan.acts.splice(..0, (0..plan.nodes).map(delay));
}

/// Adds about ten times the requests of an ordinary plan, in small groups.
pub(crate) fn add_many_requests(plan: &mut Plan) {
    let mut random = Random::of(plan.seed, Purpose::Requests, 7);
    let mut numbers = FIRST_OF_MANY_REQUESTS..FIRST_OF_MANY_REQUESTS + random.between(40, MANY_REQUESTS_MAX);

    while !numbers.is_empty() {
        let start = time_in_faults(plan, &mut random);
        for number in numbers.by_ref().take(1 + random.position(GROUP_SIZE_MAX)) {
            let at =
                start + GROUP_SPREAD / 100 * u32::try_from(random.below(100)).expect("the value is small");
            let node = Index::new(random.position(plan.nodes as usize));
            plan.acts.push(Act { at: at.min(plan.safety), op: Op::Request { node, number } });
        }
    }
}

/// Adds about half of these faults of a deployment, and a late join if the cluster has room. It grows to at
/// most `nodes_max` members, because a test may rely on that bound.
pub(crate) fn add_deployment_faults(plan: &mut Plan, kinds: &[Kind], nodes_max: u32, has_requests: bool) {
    let mut builder = PlanBuilder {
        random: Random::of(plan.seed, Purpose::Requests, 8),
        nodes: plan.nodes,
        safety: plan.safety,
        stay_down: Vec::new(),
        acts: Vec::new(),
        reserved: Vec::new(),
    };
    let room = nodes_max.saturating_sub(plan.nodes);
    for kind in kinds {
        let is_chosen = if *kind == Kind::LateJoins { room > 0 } else { builder.random.chance(500_000) };
        if is_chosen {
            builder.add_application_acts(*kind);
            plan.kinds.push(*kind);
        }
    }

    for act in &mut builder.acts {
        if let Op::Spawn { count, .. } = &mut act.op {
            *count = room.min(*count);
        }
    }

    // A plan has at most one late join, so its first process follows the initial members.
    let joined_at = builder.acts.iter().find(|act| matches!(act.op, Op::Spawn { .. })).map(|act| act.at);
    // An early request can fill the replica, and so hide what the member does on its own.
    let gets_requests = has_requests && builder.random.chance(500_000);
    if let Some(joined_at) = joined_at.filter(|_| gets_requests) {
        for (delay, number) in NEWCOMER_TIMES.into_iter().zip(FIRST_NEWCOMER_REQUEST..) {
            let at = (joined_at + delay).min(plan.safety);
            builder.acts.push(Act { at, op: Op::Request { node: Index(plan.nodes), number } });
        }
    }
    plan.acts.append(&mut builder.acts);
}
