//! Plans for a long life. Churn passes small limits several times. The aged cluster must then heal and repair
//! as a new one does, and finally gets the faults of a basic plan.

use core::time::Duration;

use bruit_core::broadcast::History;
use bruit_core::{Config, Estimate};
use serde_json::{Value, json};

use super::basic::{self, Size};
use super::churn::{Churn, SETTLE_TIME, WAVE_SIZE};
use super::{Act, DELAY, Kind, Plan, pieces};
use crate::base::{Index, Random};
use crate::kernel::{Assertion, Op};
use crate::network::{InFlight, Link, NetworkConfig, Partition};
use crate::process::Epochs;

const FOUNDERS: u32 = 3;
/// The room in the member table for jobs, including those whose crashes are not detected yet.
const SPARE_MEMBERS: u32 = 10;
/// The smallest cache that a member accepts with the default payload limit.
const CACHE_BYTES: u32 = 256 << 10;
const MESSAGE_BYTES: u32 = 4_000;
/// The time in which a calm cluster spreads a join or a broadcast, with any settings of a basic plan.
const SPREAD_TIME: Duration = Duration::from_secs(15);
/// Both sides of a partition have marked each other Down after this time.
const PARTITION_TIME: Duration = Duration::from_secs(45);

pub(super) fn plan(seed: u64) -> Plan {
    // A duplicate or a moved member needs the first seeds, which may have departed.
    let (mut plan, _) = basic::plan(seed, Size::Small, |kind| !matches!(kind, Kind::Twins | Kind::Moves));
    plan.zones = 1;
    let has_leases = seed % 5 < 2;
    let mut churn = Churn::new(seed, FOUNDERS, Box::new(move |node, random| work(node, has_leases, random)));
    if churn.random.chance(500_000) {
        plan.broadcast = plan.preset.config("sim").broadcast;
    }
    if churn.random.chance(800_000) {
        plan.epochs = Epochs::Clock;
    }

    at_start(&mut churn, Op::HealQuorumFirst);
    if has_leases {
        enable_leases(&mut churn);
    }
    age(&mut churn);

    // The voters stay, because the roster's addresses are seeds too.
    if !has_leases {
        replace_residents(&mut churn);
    }
    expect_healing(&mut churn, &plan.config());
    if plan.broadcast.history == History::SinceJoin {
        expect_repair(&mut churn, &plan.config());
    }

    hand_over_to(churn, &mut plan);
    plan
}

/// Generates a job's broadcast and writes. Every member opens the shard set by itself.
fn work(node: Index, has_leases: bool, random: &mut Random) -> Vec<Op> {
    let mut ttl = || random.chance(500_000).then(|| Duration::from_secs(random.between(2, 60)));
    let mut ops = vec![
        Op::Write { node, key: 0, count: 2, bytes: 40, ttl: ttl() },
        Op::Kv { node, key: 100 + node.0, count: 1, bytes: 40, ttl: ttl(), if_absent: false },
        broadcast(node, if random.chance(500_000) { 4 } else { 1 }),
    ];

    if random.chance(500_000) {
        ops.push(Op::Kv { node, key: 95 + node.0, count: 1, bytes: 0, ttl: None, if_absent: false });
    }
    if has_leases && random.chance(400_000) {
        let name = if random.chance(500_000) { "shared".to_owned() } else { format!("of-{node}") };
        ops.push(Op::ToggleLock { node, name, ttl: None });
    }
    ops
}

const fn broadcast(node: Index, count: u32) -> Op {
    Op::Broadcast { node, topic: String::new(), text: None, bytes: MESSAGE_BYTES, count, report: None }
}

fn isolation(node: Index, lasts: Duration) -> Op {
    let cut = Partition::Isolate { nodes: vec![node] };
    Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None }
}

/// Returns the time for three healing rounds with their jitter, and for the refutations (rule B8).
fn healing_time(config: &Config) -> Duration {
    let estimate = Estimate::new(config, FOUNDERS);
    config.membership.heal_interval * 33 / 10 + estimate.suspicion_min + estimate.spread * 2
}

fn at_start(churn: &mut Churn, op: Op) {
    churn.acts.push(Act { at: Duration::ZERO, op });
}

fn set(churn: &mut Churn, setting: &str, value: Value) {
    at_start(churn, Op::Set { setting: setting.to_owned(), value });
}

fn expect(churn: &mut Churn, that: Assertion, within: Duration) {
    churn.act(Op::Expect { that, within });
    churn.now += within;
}

fn enable_leases(churn: &mut Churn) {
    set(churn, "election.mode", json!("lease"));
    at_start(churn, Op::NameVoters { voters: FOUNDERS });
    at_start(churn, Op::NewCluster);
    if churn.random.chance(600_000) {
        churn.act(Op::OpenShards { name: "jobs".to_owned(), count: 8, min_members: 1, ttl: None });
    }
}

/// Sets small limits, and passes at least three times as many names as the member table holds.
fn age(churn: &mut Churn) {
    let has_wave = churn.random.chance(400_000);
    let members_max = SPARE_MEMBERS + if has_wave { WAVE_SIZE } else { FOUNDERS * 2 };
    let tombstones_max = 1 << churn.random.below(5);
    set(churn, "membership.members_max", json!(members_max));
    set(churn, "membership.tombstones_max", json!(tombstones_max));
    set(churn, "broadcast.cache_bytes_max", json!(CACHE_BYTES));
    set(churn, "broadcast.pending_bytes_max", json!(CACHE_BYTES / 2));

    // Each retention time exceeds the longest absence of a member, as the manual requires.
    for setting in ["membership.forget_after", "store.grace", "store.kv_grace"] {
        if churn.random.chance(400_000) {
            let seconds = churn.random.between(200, 300);
            set(churn, setting, json!(format!("{seconds}s")));
        }
    }

    let entries = members_max + tombstones_max;
    churn.turn_over(entries);
    if has_wave {
        churn.wave();
    }
    if churn.random.chance(600_000) {
        absence(churn, entries);
    } else {
        churn.turn_over(entries);
    }
    churn.turn_over(entries);
    expect(churn, Assertion::AllKnowAll, SETTLE_TIME);
}

/// Pauses or isolates a member while `names` others pass. It returns with an outdated table, to members
/// that may have evicted it.
fn absence(churn: &mut Churn, names: u32) {
    let node = churn.start_job();
    let witness = churn.start_job();
    churn.now += SPREAD_TIME;

    let at = churn.now;
    churn.now += Op::PERIOD_MIN;
    churn.end_job(witness);
    churn.turn_over(names);
    if churn.random.chance(500_000) {
        churn.acts.push(Act { at, op: isolation(node, churn.now - at) });
    } else {
        let release = pieces::release(&mut churn.random);
        churn.acts.push(Act { at, op: Op::Pause { node } });
        churn.act(Op::Resume { node, release });
    }

    expect(churn, Assertion::AllKnowAll, SETTLE_TIME);
    churn.act(broadcast(node, 1));
    churn.now += SPREAD_TIME;
    churn.end_job(node);
}

/// Replaces the long-lived members. Their addresses stay unused, so the successors have only dead seeds.
fn replace_residents(churn: &mut Churn) {
    let successors = (0..FOUNDERS).map(|_| churn.start_job()).collect();
    expect(churn, Assertion::AllKnowAll, SPREAD_TIME);

    for node in core::mem::replace(&mut churn.residents, successors) {
        churn.act(Op::Depart { node, within: churn.leave_time });
        churn.now += churn.leave_time;
    }
}

fn expect_healing(churn: &mut Churn, config: &Config) {
    let node = churn.residents[churn.random.position(churn.residents.len())];
    churn.act(isolation(node, PARTITION_TIME));
    churn.now += PARTITION_TIME;
    expect(churn, Assertion::AllKnowAll, healing_time(config));
}

/// Lets an isolated member miss a third of a cache. The sender departs, so only the caches can repair that.
fn expect_repair(churn: &mut Churn, config: &Config) {
    let node = churn.arrive();
    let sender = churn.arrive();
    expect(churn, Assertion::AllKnowAll, SPREAD_TIME);

    let count = CACHE_BYTES / 3 / MESSAGE_BYTES;
    churn.act(isolation(node, PARTITION_TIME));

    // One message per second, because a burst can exceed `pending_bytes_max`.
    for second in 0..count {
        let at = churn.now + Duration::from_secs(second.into());
        churn.acts.push(Act { at, op: broadcast(sender, 1) });
    }
    churn.now += PARTITION_TIME - SPREAD_TIME;
    churn.end_job(sender);

    churn.now += SPREAD_TIME;
    expect(churn, Assertion::Delivered { node, count: count.into() }, healing_time(config) + SPREAD_TIME);
    churn.end_job(node);
    churn.now += SPREAD_TIME;
}

/// Gives the faults and the load of a basic plan to the members that remain.
fn hand_over_to(mut churn: Churn, plan: &mut Plan) {
    while churn.residents.len() < plan.nodes as usize {
        let node = churn.arrive();
        churn.residents.push(node);
    }
    expect(&mut churn, Assertion::AllKnowAll, SPREAD_TIME);

    let mut renumber = |node: &mut Index| {
        *node = churn.residents[node.get()];
        true
    };
    plan.stay_down.retain_mut(&mut renumber);
    plan.acts.retain_mut(|act| act.op.retain_members(&mut renumber));
    plan.nodes = FOUNDERS;

    let network = core::mem::replace(&mut plan.network, NetworkConfig::uniform(Link::with_delay(DELAY)));
    churn.act(Op::Network { network });
    churn.prepend_to(plan);
}
