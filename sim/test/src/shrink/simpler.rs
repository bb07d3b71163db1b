//! Simplifications of settings and operations. Most functions return all candidates that are one step simpler
//! than their argument.

use core::time::Duration;

use crate::faults::{DELAY, Plan, Preset};
use crate::kernel::{Memory, Op, Release};
use crate::network::{Delay, InFlight, Link, Loss, NetworkConfig, Partition, Reorder};
use crate::process::Epochs;

/// The minimum length of a generated payload.
const PAYLOAD_BYTES_MIN: u32 = 24;

/// Returns network settings that keep only the default link's delay.
pub(super) fn without_faults(config: &NetworkConfig) -> NetworkConfig {
    NetworkConfig::uniform(Link::with_delay(config.link.delay))
}

/// Returns one candidate for each network fault, with that fault removed.
pub(super) fn network(config: &NetworkConfig) -> Vec<NetworkConfig> {
    let link = &config.link;
    let defaults = Link::with_delay(link.delay);
    let mut links = vec![
        Link { loss: Loss::None, ..link.clone() },
        Link { duplicate_ppm: 0, ..link.clone() },
        Link { reorder: Reorder::default(), ..link.clone() },
        Link { corrupt_ppm: 0, ..link.clone() },
        Link { mtu: defaults.mtu, ..link.clone() },
        Link { fifo: false, ..link.clone() },
        Link { pair_offset: Duration::ZERO, ..link.clone() },
    ];
    if !matches!(link.delay, Delay::Constant(_)) && link.delay != DELAY {
        links.push(Link { delay: DELAY, ..link.clone() });
    }

    let links = links.into_iter().filter(|simpler| simpler != link);
    let mut candidates: Vec<_> = links.map(|link| NetworkConfig { link, ..config.clone() }).collect();
    candidates.extend((0..config.zones.len()).map(|position| {
        let mut reduced = config.clone();
        reduced.zones.remove(position);
        reduced
    }));
    candidates.extend((0..config.links.len()).map(|position| {
        let mut reduced = config.clone();
        reduced.links.remove(position);
        reduced
    }));
    candidates
}

/// Returns one candidate for each non-default member setting, with that setting reset.
pub(super) fn plan(plan: &Plan) -> Vec<Plan> {
    let defaults = Preset::Lan.config("sim").broadcast;
    let mut simple = plan.broadcast.clone();
    simple.first = defaults.first;
    let mut candidates = vec![
        Plan { preset: Preset::Lan, ..plan.clone() },
        Plan { broadcast: defaults, ..plan.clone() },
        Plan { epochs: Epochs::default(), ..plan.clone() },
        Plan { zones: 1, ..plan.clone() },
    ];

    // Also try resetting only the broadcast's initial dissemination method.
    if candidates[1] != *plan {
        candidates.push(Plan { broadcast: simple, ..plan.clone() });
    }
    candidates.extend((0..plan.settings.len()).map(|position| {
        let mut reduced = plan.clone();
        reduced.settings.remove(position);
        reduced
    }));

    candidates.retain(|simpler| simpler != plan);
    candidates
}

/// Returns the simpler variants of an operation.
#[expect(clippy::wildcard_enum_match_arm, reason = "most operations are as simple as they can be")]
pub(super) fn op(op: &Op) -> Vec<Op> {
    let mut candidates = Vec::new();
    match op {
        Op::Partition { cut, in_flight, flap, lasts, gray } => {
            let make = |cut: &Partition, in_flight: InFlight, flap, gray| {
                let cut = cut.clone();
                Op::Partition { cut, in_flight, flap, lasts: *lasts, gray }
            };
            candidates.push(make(cut, *in_flight, None, *gray));
            candidates.push(make(cut, *in_flight, *flap, None));
            candidates.push(make(cut, InFlight::Drop, *flap, *gray));
            candidates.extend(smaller_partitions(cut).iter().map(|cut| make(cut, *in_flight, *flap, *gray)));
        }
        Op::Every { period, until, ops } if *period < Duration::from_secs(10) => {
            candidates.push(Op::Every { period: *period * 4, until: *until, ops: ops.clone() });
        }
        Op::RareResults { node, results } if results.len() > 1 => {
            let halves = results.chunks(results.len().div_ceil(2));
            candidates.extend(halves.map(|half| Op::RareResults { node: *node, results: half.to_vec() }));
        }
        Op::AwaitLeader { then, .. } => candidates.push(Op::clone(then)),
        Op::CrashLoop { node, count, down, up } => {
            candidates.push(Op::CrashLoop { node: *node, count: count.div_ceil(2), down: *down, up: *up });
        }
        Op::Restart { node, memory } if *memory != Memory::Disk => {
            candidates.push(Op::Restart { node: *node, memory: Memory::Disk });
        }
        Op::Resume { node, .. } => candidates.push(Op::Resume { node: *node, release: Release::InboxFirst }),
        Op::Broadcast { node, topic, text, bytes, count, report } => {
            let make = |topic: &str, bytes, count, report| {
                let topic = topic.to_owned();
                let text = text.clone();
                Op::Broadcast { node: *node, topic, text, bytes, count, report }
            };
            candidates.push(make(topic, *bytes, 1, *report));
            candidates.push(make(topic, *bytes, (*count).div_ceil(2), *report));
            candidates.push(make(topic, (*bytes).min(PAYLOAD_BYTES_MIN), *count, *report));
            candidates.push(make(topic, *bytes, *count, None));
            candidates.push(make("", *bytes, *count, *report));
        }
        Op::Write { node, key, count, bytes, ttl } => {
            let make = |count, bytes, ttl| Op::Write { node: *node, key: *key, count, bytes, ttl };
            candidates.push(make(1, *bytes, *ttl));
            candidates.push(make((*count).div_ceil(2), *bytes, *ttl));
            candidates.push(make(*count, (*bytes).min(PAYLOAD_BYTES_MIN), *ttl));
            candidates.push(make(*count, *bytes, None));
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
            candidates.push(make(1, *bytes, *ttl, *if_absent));
            candidates.push(make((*count).div_ceil(2), *bytes, *ttl, *if_absent));
            candidates.push(make(*count, (*bytes).min(PAYLOAD_BYTES_MIN), *ttl, *if_absent));
            candidates.push(make(*count, *bytes, None, *if_absent));
            candidates.push(make(*count, *bytes, *ttl, false));
        }
        Op::Register { node, action, key, bytes, if_unchanged, fence } => {
            let make = |bytes, if_unchanged, fence| Op::Register {
                node: *node,
                action: *action,
                key: key.clone(),
                bytes,
                if_unchanged,
                fence,
            };
            candidates.push(make((*bytes).min(PAYLOAD_BYTES_MIN), *if_unchanged, fence.clone()));
            candidates.push(make(*bytes, false, fence.clone()));
            candidates.push(make(*bytes, *if_unchanged, None));
        }
        Op::RecoverRegisters { force: true } => candidates.push(Op::RecoverRegisters { force: false }),
        _ => {}
    }

    candidates.retain(|simpler| simpler != op);
    candidates
}

/// Returns every partition that results from removing one process from one group. No group becomes empty.
fn smaller_partitions(cut: &Partition) -> Vec<Partition> {
    let reduced = |nodes: &Vec<crate::Index>| {
        let positions = 0..if nodes.len() > 1 { nodes.len() } else { 0 };
        let without = |position| {
            let mut reduced = nodes.clone();
            reduced.remove(position);
            reduced
        };
        positions.map(without).collect::<Vec<_>>()
    };

    match cut {
        Partition::Isolate { nodes } => {
            reduced(nodes).into_iter().map(|nodes| Partition::Isolate { nodes }).collect()
        }
        Partition::Egress { nodes } => {
            reduced(nodes).into_iter().map(|nodes| Partition::Egress { nodes }).collect()
        }
        Partition::Ingress { nodes } => {
            reduced(nodes).into_iter().map(|nodes| Partition::Ingress { nodes }).collect()
        }
        Partition::OneWay { from, to } => {
            let senders = reduced(from).into_iter().map(|from| Partition::OneWay { from, to: to.clone() });
            senders
                .chain(reduced(to).into_iter().map(|to| Partition::OneWay { from: from.clone(), to }))
                .collect()
        }
        Partition::Bridge { left, right } => {
            let lefts =
                reduced(left).into_iter().map(|left| Partition::Bridge { left, right: right.clone() });
            lefts
                .chain(
                    reduced(right).into_iter().map(|right| Partition::Bridge { left: left.clone(), right }),
                )
                .collect()
        }
        Partition::Split { .. } | Partition::Pair { .. } | Partition::Zone { .. } => Vec::new(),
    }
}

/// Returns the operation with its duration halved.
#[expect(clippy::wildcard_enum_match_arm, reason = "few operations have a length")]
pub(super) fn faster(op: &Op) -> Op {
    let mut op = op.clone();
    match &mut op {
        Op::Partition { lasts: Some(lasts), .. }
        | Op::Leader { lasts, .. }
        | Op::HandOver { lasts, .. }
        | Op::PauseLeader { lasts, .. }
        | Op::Spoof { lasts, .. } => *lasts /= 2,
        Op::AwaitLeader { within, then } => {
            *within /= 2;
            **then = faster(then);
        }
        _ => {}
    }
    op
}
