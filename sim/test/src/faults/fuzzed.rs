//! Decodes a fuzzer's input as the plan of an application test.
//!
//! Each step starts with two bytes. The high half of the first selects a member, and its low half an operation:
//!
//! | Low half | Operation | The second byte is |
//! |---|---|---|
//! | 0 to 3 | a client request, whose random numbers are the bytes that follow | their number, modulo 16 |
//! | 4 | the same, with a long input | a quarter of their number |
//! | 5 to 7 | several client requests | their seed |
//! | 8 | a short wait | the time in milliseconds |
//! | 9 to 11 | a long wait | the time in 32nds of a lease |
//! | 12 to 14 | an isolation, a pause or a crash, if the test has that kind | its length in 32nds of a lease |
//! | 15 | any of the test's faults, which a third byte selects | its length and its seed |
//!
//! If the test may lose a member, the first crash of at least six leases is permanent.

use core::time::Duration;

use bruit_core::sorted::SortedMap;

use super::app::{self, FAULTS_NEEDING_THREE_NODES};
use super::basic::{PlanBuilder, WARM_UP};
use super::failovers::outage;
use super::{Act, Kind, Plan, lost_member};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;
use crate::network::NetworkConfig;

const STEPS_MAX: u64 = 48;
/// The total of all long waits. It allows a failover and a return, and keeps an input cheap.
const WAIT_LEASES_MAX: u32 = 14;
/// The shortest length of a crash, in 32nds of a lease, that makes it permanent.
const PERMANENT_CRASH_MIN: u8 = 191;
const BURST_REQUESTS: u64 = 6;
/// The time between two operations. The order of simultaneous ones would be random.
const GAP: Duration = Duration::from_micros(100);
/// The time over which a fault with several operations, such as a rolling restart, is spread.
const FAULT_WINDOW: Duration = Duration::from_secs(12);
const OUTAGES: [Kind; 3] = [Kind::Isolation, Kind::Pauses, Kind::Crashes];
const LINK_FAULTS: [Kind; 5] = [Kind::Loss, Kind::Bursts, Kind::Duplicates, Kind::Reordering, Kind::Damage];

/// The bytes that decide the random numbers of each client request, by the request's number.
pub(crate) type Scripts = SortedMap<u64, Vec<u8>>;

struct Decoder<'a> {
    rest: &'a [u8],
    faults: Vec<Kind>,
    /// The members that the input may still lose permanently.
    dispensable: Vec<Index>,
    lease: Duration,
    now: Duration,
    plan: Plan,
    scripts: Scripts,
}

/// Decodes any bytes. The plan has only the kinds of fault in `faults`, and loses at most one of the
/// `dispensable` members.
pub(crate) fn decode(
    data: &[u8],
    nodes: u32,
    faults: &[Kind],
    dispensable: Vec<Index>,
    lease: Duration,
) -> (Plan, Scripts) {
    let is_possible = |kind: &Kind| nodes >= 3 || !FAULTS_NEEDING_THREE_NODES.contains(kind);
    let faults = faults.iter().copied().filter(is_possible).collect();
    let plan = Plan { safety: Duration::ZERO, ..app::generate(0, &(nodes..=nodes), &[], false) };
    let mut decoder =
        Decoder { rest: data, faults, dispensable, lease, now: GAP, plan, scripts: Scripts::new() };
    for number in 1..=STEPS_MAX {
        let &[code, argument] = decoder.take(2) else { break };
        decoder.step(number, code, argument);
    }

    // The healing at the end of the plan replaces the repairs that would come later.
    let Decoder { mut plan, scripts, now, .. } = decoder;
    plan.safety = plan.safety.max(now);
    plan.acts.retain(|act| act.at <= plan.safety);
    plan.acts.sort_by_key(|act| act.at);
    (plan, scripts)
}

impl<'a> Decoder<'a> {
    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len.min(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn step(&mut self, number: u64, code: u8, argument: u8) {
        let node = Index(u32::from(code >> 4) % self.plan.nodes);
        match code & 15 {
            0..=3 => self.add_scripted_request(node, number, usize::from(argument % 16)),
            4 => self.add_scripted_request(node, number, usize::from(argument) * 4),
            5..=7 => {
                let first = (STEPS_MAX + u64::from(argument)) * BURST_REQUESTS;
                for number in first..first + BURST_REQUESTS {
                    self.add_request(node, number);
                }
            }
            8 => self.now += Duration::from_millis(argument.into()),
            9..=11 => {
                self.now += self.length(argument).min((self.lease * WAIT_LEASES_MAX).saturating_sub(self.now))
            }
            14 if argument >= PERMANENT_CRASH_MIN && self.dispensable.contains(&node) => {
                self.dispensable.clear();
                self.plan.acts.push(lost_member::act(node, self.now));
            }
            operation @ 12..=14 => self.add_fault(OUTAGES[usize::from(operation - 12)], node, argument),
            _ => {
                if let &[choice] = self.take(1)
                    && !self.faults.is_empty()
                {
                    self.add_fault(self.faults[usize::from(choice) % self.faults.len()], node, argument);
                }
            }
        }
        self.now += GAP;
    }

    fn length(&self, argument: u8) -> Duration {
        self.lease / 32 * (u32::from(argument) + 1)
    }

    fn add_scripted_request(&mut self, node: Index, number: u64, len: usize) {
        let script = self.take(len).to_vec();
        self.scripts.insert(number, script);
        self.add_request(node, number);
    }

    fn add_request(&mut self, node: Index, number: u64) {
        self.plan.acts.push(Act { at: self.now, op: Op::Request { node, number } });
        self.now += GAP;
    }

    fn add_fault(&mut self, kind: Kind, node: Index, argument: u8) {
        if !self.faults.contains(&kind) {
            return;
        }
        let is_first = !self.plan.kinds.contains(&kind);
        self.plan.kinds.extend(is_first.then_some(kind));

        let at = self.now;
        let length = self.length(argument);
        let mut builder = PlanBuilder {
            random: Random::of(argument.into(), Purpose::Plan, node.0.into()),
            nodes: self.plan.nodes,
            safety: WARM_UP + FAULT_WINDOW,
            stay_down: Vec::new(),
            acts: Vec::new(),
            reserved: Vec::new(),
        };

        if OUTAGES.contains(&kind) {
            self.plan.acts.extend(outage(kind, node, at, length, &mut builder.random));
        } else if LINK_FAULTS.contains(&kind) {
            let network = NetworkConfig::uniform(builder.link(&self.plan.kinds));
            self.plan.acts.push(Act { at, op: Op::Network { network } });
        } else if FAULTS_NEEDING_THREE_NODES.contains(&kind) {
            builder.add_partition(kind);
            if let Some(Act { op: Op::Partition { lasts, .. }, .. }) = builder.acts.last_mut() {
                *lasts = Some(length);
            }
            self.add_from_now(builder.acts);
        } else if is_first {
            // As in a seeded plan, these faults occur once, so that they cannot wipe every disk, for example.
            builder.add_application_acts(kind);
            self.add_from_now(builder.acts);
        }
    }

    /// Adds generated operations, with the first one at the current time.
    fn add_from_now(&mut self, acts: Vec<Act>) {
        let first = acts.iter().map(|act| act.at).min().unwrap_or_default();
        for Act { at, op } in acts {
            let at = self.now + (at - first);
            self.plan.safety = self.plan.safety.max(at + GAP);
            self.plan.acts.push(Act { at, op });
        }
    }
}
