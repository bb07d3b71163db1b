//! What is simpler than a setting or an operation. Each function returns the next simpler forms, none if there is nothing to
//! leave out.

use core::time::Duration;

use bruit_core::BroadcastConfig;

use crate::faults::{BroadcastPreset, DELAY, Plan, Preset};
use crate::kernel::{Memory, Op, Release};
use crate::network::{Delay, InFlight, Link, Loss, NetworkConfig, Partition, Reorder};
use crate::process::Epochs;
use crate::scenario::Scenario;

/// The length of the shortest made-up payload.
const SHORTEST: u32 = 24;

/// Network settings without loss, damage and the like.
pub(super) fn without_trouble(config: &NetworkConfig) -> NetworkConfig {
    NetworkConfig::uniform(Link::with_delay(config.link.delay))
}

/// Network settings with one trouble less, for each that there is.
pub(super) fn network(config: &NetworkConfig) -> Vec<NetworkConfig> {
    let link = &config.link;
    let usual = Link::with_delay(link.delay);
    let mut links = vec![
        Link { loss: Loss::None, ..link.clone() },
        Link { duplicate_ppm: 0, ..link.clone() },
        Link { reorder: Reorder::default(), ..link.clone() },
        Link { corrupt_ppm: 0, ..link.clone() },
        Link { mtu: usual.mtu, ..link.clone() },
        Link { fifo: false, ..link.clone() },
        Link { pair_offset: Duration::ZERO, ..link.clone() },
    ];
    if !matches!(link.delay, Delay::Constant(_)) && link.delay != DELAY {
        links.push(Link { delay: DELAY, ..link.clone() });
    }
    let links = links.into_iter().filter(|simpler| simpler != link);
    let mut all: Vec<_> = links.map(|link| NetworkConfig { link, ..config.clone() }).collect();
    all.extend((0..config.zones.len()).map(|place| {
        let mut fewer = config.clone();
        fewer.zones.remove(place);
        fewer
    }));
    all.extend((0..config.links.len()).map(|place| {
        let mut fewer = config.clone();
        fewer.links.remove(place);
        fewer
    }));
    all
}

/// A plan with one setting of its members less, for each that differs from the defaults.
pub(super) fn plan(plan: &Plan) -> Vec<Plan> {
    let usual = Preset::Lan.config("sim").broadcast;
    let simple = BroadcastConfig { first: usual.first, ..plan.broadcast.clone() };
    let mut all = vec![
        Plan { preset: Preset::Lan, ..plan.clone() },
        Plan { broadcast: usual, ..plan.clone() },
        Plan { epochs: Epochs::default(), ..plan.clone() },
        Plan { zones: 1, ..plan.clone() },
    ];
    // Its first phase alone may be what matters.
    if all[1] != *plan {
        all.push(Plan { broadcast: simple, ..plan.clone() });
    }
    all.extend((0..plan.settings.len()).map(|place| {
        let mut fewer = plan.clone();
        fewer.settings.remove(place);
        fewer
    }));
    all.retain(|simpler| simpler != plan);
    all
}

/// A scenario with one setting or one expectation less.
pub(super) fn scenario(scenario: &Scenario) -> Vec<Scenario> {
    let mut all = vec![
        Scenario { preset: Preset::Lan, ..scenario.clone() },
        Scenario { broadcast: BroadcastPreset::AsConfigured, ..scenario.clone() },
        Scenario { history: None, ..scenario.clone() },
        Scenario { false_downs_max: None, ..scenario.clone() },
    ];
    all.extend((0..scenario.expectations.len()).map(|place| {
        let mut fewer = scenario.clone();
        fewer.expectations.remove(place);
        fewer
    }));
    all.retain(|simpler| simpler != scenario);
    all
}

/// The next simpler forms of an operation.
#[expect(clippy::wildcard_enum_match_arm, reason = "most operations are as simple as they can be")]
pub(super) fn op(op: &Op) -> Vec<Op> {
    let mut all = Vec::new();
    match op {
        Op::Cut { cut, in_flight, flap, lasts, gray } => {
            let make = |cut: &Partition, in_flight: InFlight, flap, gray| {
                let cut = cut.clone();
                Op::Cut { cut, in_flight, flap, lasts: *lasts, gray }
            };
            all.push(make(cut, *in_flight, None, *gray));
            all.push(make(cut, *in_flight, *flap, None));
            all.push(make(cut, InFlight::Drop, *flap, *gray));
            all.extend(smaller_cuts(cut).iter().map(|cut| make(cut, *in_flight, *flap, *gray)));
        }
        Op::Every { period, until, ops } if *period < Duration::from_secs(10) => {
            all.push(Op::Every { period: *period * 4, until: *until, ops: ops.clone() });
        }
        Op::AwaitLeader { then, .. } => all.push(Op::clone(then)),
        Op::CrashLoop { node, count, down, up } => {
            all.push(Op::CrashLoop { node: *node, count: count.div_ceil(2), down: *down, up: *up });
        }
        Op::Restart { node, memory } if *memory != Memory::Disk => {
            all.push(Op::Restart { node: *node, memory: Memory::Disk });
        }
        Op::Resume { node, .. } => all.push(Op::Resume { node: *node, release: Release::InboxFirst }),
        Op::Broadcast { node, topic, text, bytes, count, report } => {
            let make = |topic: &str, bytes, count, report| {
                let (topic, text) = (topic.to_owned(), text.clone());
                Op::Broadcast { node: *node, topic, text, bytes, count, report }
            };
            all.push(make(topic, *bytes, 1, *report));
            all.push(make(topic, *bytes, (*count).div_ceil(2), *report));
            all.push(make(topic, (*bytes).min(SHORTEST), *count, *report));
            all.push(make(topic, *bytes, *count, None));
            all.push(make("", *bytes, *count, *report));
        }
        Op::Write { node, key, count, bytes, ttl } => {
            let make = |count, bytes, ttl| Op::Write { node: *node, key: *key, count, bytes, ttl };
            all.push(make(1, *bytes, *ttl));
            all.push(make((*count).div_ceil(2), *bytes, *ttl));
            all.push(make(*count, (*bytes).min(SHORTEST), *ttl));
            all.push(make(*count, *bytes, None));
        }
        Op::Kv { node, key, count, bytes, ttl, if_absent } => {
            let make = |count, bytes, ttl, if_absent| Op::Kv {
                node: *node,
                key: *key,
                count,
                bytes,
                ttl,
                if_absent,
            };
            all.push(make(1, *bytes, *ttl, *if_absent));
            all.push(make((*count).div_ceil(2), *bytes, *ttl, *if_absent));
            all.push(make(*count, (*bytes).min(SHORTEST), *ttl, *if_absent));
            all.push(make(*count, *bytes, None, *if_absent));
            all.push(make(*count, *bytes, *ttl, false));
        }
        _ => {}
    }
    all.retain(|simpler| simpler != op);
    all
}

/// A cut with one process less in one of its groups. No group gets empty.
fn smaller_cuts(cut: &Partition) -> Vec<Partition> {
    let fewer = |nodes: &Vec<crate::Index>| {
        let places = 0..if nodes.len() > 1 { nodes.len() } else { 0 };
        let without = |place| {
            let mut fewer = nodes.clone();
            fewer.remove(place);
            fewer
        };
        places.map(without).collect::<Vec<_>>()
    };
    match cut {
        Partition::Isolate { nodes } => {
            fewer(nodes).into_iter().map(|nodes| Partition::Isolate { nodes }).collect()
        }
        Partition::Egress { nodes } => {
            fewer(nodes).into_iter().map(|nodes| Partition::Egress { nodes }).collect()
        }
        Partition::Ingress { nodes } => {
            fewer(nodes).into_iter().map(|nodes| Partition::Ingress { nodes }).collect()
        }
        Partition::OneWay { from, to } => {
            let senders = fewer(from).into_iter().map(|from| Partition::OneWay { from, to: to.clone() });
            senders
                .chain(fewer(to).into_iter().map(|to| Partition::OneWay { from: from.clone(), to }))
                .collect()
        }
        Partition::Bridge { left, right } => {
            let lefts = fewer(left).into_iter().map(|left| Partition::Bridge { left, right: right.clone() });
            lefts
                .chain(fewer(right).into_iter().map(|right| Partition::Bridge { left: left.clone(), right }))
                .collect()
        }
        Partition::Split { .. } | Partition::Pair { .. } | Partition::Zone { .. } => Vec::new(),
    }
}

/// The operation with half of its length.
#[expect(clippy::wildcard_enum_match_arm, reason = "few operations have a length")]
pub(super) fn faster(op: &Op) -> Op {
    let mut op = op.clone();
    match &mut op {
        Op::Cut { lasts: Some(lasts), .. }
        | Op::Leader { lasts, .. }
        | Op::HandOver { lasts, .. }
        | Op::PauseLeader { lasts, .. }
        | Op::Thief { lasts, .. } => *lasts /= 2,
        Op::AwaitLeader { within, then } => {
            *within /= 2;
            **then = faster(then);
        }
        _ => {}
    }
    op
}
