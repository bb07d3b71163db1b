//! Plans for a long life. Churn passes small limits several times. The aged cluster must then heal and repair
//! as a new one does, and finally gets the faults of a basic plan.

use core::time::Duration;

use bruit_core::broadcast::History;
use bruit_core::{Config, Estimate};
use serde_json::{Value, json};

use super::basic::{self, Size};
use super::churn::{Churn, SETTLE_TIME, WAVE_SIZE};
use super::{Act, DELAY, Kind, Plan, mixed};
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

    churn.at_start(Op::HealQuorumFirst);
    if has_leases {
        churn.enable_leases();
    }
    churn.age();

    // The voters stay, because the roster's addresses are seeds too.
    if !has_leases {
        churn.replace_residents();
    }
    churn.expect_healing(&plan.config());
    if plan.broadcast.history == History::SinceJoin {
        churn.expect_repair(&plan.config());
    }

    churn.hand_over_to(&mut plan);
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
    Op::Cut { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None }
}

/// Returns the time for three healing rounds with their jitter, and for the refutations (rule B8).
fn healing_time(config: &Config) -> Duration {
    let estimate = Estimate::new(config, FOUNDERS);
    config.membership.heal_interval * 33 / 10 + estimate.suspicion_min + estimate.spread * 2
}

impl Churn {
    fn at_start(&mut self, op: Op) {
        self.acts.push(Act { at: Duration::ZERO, op });
    }

    fn set(&mut self, setting: &str, value: Value) {
        self.at_start(Op::Set { setting: setting.to_owned(), value });
    }

    fn expect(&mut self, that: Assertion, within: Duration) {
        self.act(Op::Expect { that, within });
        self.now += within;
    }

    fn enable_leases(&mut self) {
        self.set("election.mode", json!("lease"));
        self.set("election.durable", json!(true));
        self.at_start(Op::NameVoters { voters: FOUNDERS });
        self.at_start(Op::NewCluster);
        if self.random.chance(600_000) {
            self.act(Op::OpenShards { name: "jobs".to_owned(), count: 8, min_members: 1, ttl: None });
        }
    }

    /// Sets small limits, and passes at least three times as many names as the member table holds.
    fn age(&mut self) {
        let has_wave = self.random.chance(400_000);
        let members_max = SPARE_MEMBERS + if has_wave { WAVE_SIZE } else { FOUNDERS * 2 };
        let tombstones_max = 1 << self.random.below(5);
        self.set("membership.members_max", json!(members_max));
        self.set("membership.tombstones_max", json!(tombstones_max));
        self.set("broadcast.cache_bytes_max", json!(CACHE_BYTES));
        self.set("broadcast.pending_bytes_max", json!(CACHE_BYTES / 2));

        // Each retention time exceeds the longest absence of a member, as the manual requires.
        for setting in ["membership.forget_after", "store.grace", "store.kv_grace"] {
            if self.random.chance(400_000) {
                let seconds = self.random.between(200, 300);
                self.set(setting, json!(format!("{seconds}s")));
            }
        }

        let entries = members_max + tombstones_max;
        self.turn_over(entries);
        if has_wave {
            self.wave();
        }
        if self.random.chance(600_000) {
            self.absence(entries);
        } else {
            self.turn_over(entries);
        }
        self.turn_over(entries);
        self.expect(Assertion::AllKnowAll, SETTLE_TIME);
    }

    /// Pauses or isolates a member while `names` others pass. It returns with an outdated table, to members
    /// that may have evicted it.
    fn absence(&mut self, names: u32) {
        let node = self.start_job();
        let witness = self.start_job();
        self.now += SPREAD_TIME;

        let at = self.now;
        self.now += Op::PERIOD_MIN;
        self.end_job(witness);
        self.turn_over(names);
        if self.random.chance(500_000) {
            self.acts.push(Act { at, op: isolation(node, self.now - at) });
        } else {
            let release = mixed::release(&mut self.random);
            self.acts.push(Act { at, op: Op::Pause { node } });
            self.act(Op::Resume { node, release });
        }

        self.expect(Assertion::AllKnowAll, SETTLE_TIME);
        self.act(broadcast(node, 1));
        self.now += SPREAD_TIME;
        self.end_job(node);
    }

    /// Replaces the long-lived members. Their addresses stay unused, so the successors have only dead seeds.
    fn replace_residents(&mut self) {
        let successors = (0..FOUNDERS).map(|_| self.start_job()).collect();
        self.expect(Assertion::AllKnowAll, SPREAD_TIME);

        for node in core::mem::replace(&mut self.residents, successors) {
            self.act(Op::Depart { node, within: self.leave_time });
            self.now += self.leave_time;
        }
    }

    fn expect_healing(&mut self, config: &Config) {
        let node = self.residents[self.random.position(self.residents.len())];
        self.act(isolation(node, PARTITION_TIME));
        self.now += PARTITION_TIME;
        self.expect(Assertion::AllKnowAll, healing_time(config));
    }

    /// Lets an isolated member miss a third of a cache. The sender departs, so only the caches can repair that.
    fn expect_repair(&mut self, config: &Config) {
        let node = self.arrive();
        let sender = self.arrive();
        self.expect(Assertion::AllKnowAll, SPREAD_TIME);

        let count = CACHE_BYTES / 3 / MESSAGE_BYTES;
        self.act(isolation(node, PARTITION_TIME));

        // One message per second, because a burst can exceed `pending_bytes_max`.
        for second in 0..count {
            let at = self.now + Duration::from_secs(second.into());
            self.acts.push(Act { at, op: broadcast(sender, 1) });
        }
        self.now += PARTITION_TIME - SPREAD_TIME;
        self.end_job(sender);

        self.now += SPREAD_TIME;
        self.expect(Assertion::Delivered { node, count: count.into() }, healing_time(config) + SPREAD_TIME);
        self.end_job(node);
        self.now += SPREAD_TIME;
    }

    /// Gives the faults and the load of a basic plan to the members that remain.
    fn hand_over_to(mut self, plan: &mut Plan) {
        while self.residents.len() < plan.nodes as usize {
            let node = self.arrive();
            self.residents.push(node);
        }
        self.expect(Assertion::AllKnowAll, SPREAD_TIME);

        let mut renumber = |node: &mut Index| {
            *node = self.residents[node.get()];
            true
        };
        plan.stay_down.retain_mut(&mut renumber);
        plan.acts.retain_mut(|act| act.op.retain_members(&mut renumber));
        plan.nodes = FOUNDERS;

        let network = core::mem::replace(&mut plan.network, NetworkConfig::uniform(Link::with_delay(DELAY)));
        self.act(Op::Network { network });
        self.prepend_to(plan);
    }
}
