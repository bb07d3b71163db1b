//! The ledger of KV writes: a write that an agent has must stay there, and must reach the other agents.
//!
//! The load writes to a key again only after all agents have the previous write, so the writes to a key
//! have one order. A *witness* of a write is an agent that confirmed or listed it, and cannot have lost it
//! since. A write without a witness may disappear.

use std::collections::BTreeMap;
use std::ops::Range;

use super::report::Excuse;
use super::world::World;
use super::{AgentId, Check, Report, Table, Time, WriteKind};

#[derive(Debug)]
struct Write {
    number: u64,
    kind: WriteKind,
    confirmed: Option<(AgentId, Time)>,
    /// The agents that are known to have the write, each with the time at which that was first observed.
    observed_on: BTreeMap<AgentId, Time>,
    /// Whether the write has already been reported in a finding.
    reported: bool,
}

impl Write {
    /// Decides whether `agent` must have this write at time `at`. If so, returns the check that a missing
    /// write violates, and the evidence.
    fn violation_if_missing(&self, world: &World, agent: AgentId, at: Time) -> Option<(Check, String)> {
        if let Some(&seen) = self.observed_on.get(&agent) {
            return (seen < at).then(|| (Check::WriteLost, format!("it had the write at {seen:.2?}")));
        }

        let is_source = |&(&witness, &seen): &(&AgentId, &Time)| {
            world.is_overdue(seen, at) && world.are_connected(witness, agent)
        };
        let (witness, seen) = self.observed_on.iter().find(is_source)?;
        Some((
            Check::WriteNotReplicated,
            format!("{witness} has had it since {seen:.2?}; {}", world.describe()),
        ))
    }
}

/// Infers how many of a key's `writes` an agent has applied from the agent's current `value`. Returns `None`
/// if no write set that value.
fn applied(writes: &[Write], value: Option<u64>) -> Option<usize> {
    match value {
        Some(number) => writes.iter().position(|write| write.number == number).map(|index| index + 1),
        None => Some(
            writes.iter().rposition(|write| write.kind == WriteKind::Delete).map_or(0, |index| index + 1),
        ),
    }
}

/// Records that `agent` has the last of `writes`, as its KV listing shows.
fn record_observation(writes: &mut [Write], agent: AgentId, at: Time) {
    let Some((last, earlier)) = writes.split_last_mut() else { return };
    // A missing key can also mean that the agent never received the key. It therefore proves a delete only if
    // the agent is known to have had the key.
    if last.kind == WriteKind::Put || earlier.iter().any(|write| write.observed_on.contains_key(&agent)) {
        last.observed_on.entry(agent).or_insert(at);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    keys: BTreeMap<u64, Vec<Write>>,
    /// For each agent, when its KV contents were last requested, and those contents.
    tables: BTreeMap<AgentId, (Time, Table)>,
}

impl Ledger {
    /// Returns the keys whose last write is a put that all `agents` have, oldest first.
    pub(crate) fn replicated_keys(&self, agents: usize) -> impl Iterator<Item = u64> {
        let is_replicated =
            move |write: &Write| write.kind == WriteKind::Put && write.observed_on.len() == agents;
        self.keys
            .iter()
            .filter(move |(_, writes)| writes.last().is_some_and(is_replicated))
            .map(|(&key, _)| key)
    }

    pub(super) fn on_start(&mut self, key: u64, number: u64, kind: WriteKind) {
        let write = Write { number, kind, confirmed: None, observed_on: BTreeMap::new(), reported: false };
        self.keys.entry(key).or_default().push(write);
    }

    pub(super) fn on_confirm(
        &mut self,
        world: &World,
        agent: AgentId,
        key: u64,
        number: u64,
        period: Range<Time>,
    ) {
        let write = self.keys.entry(key).or_default().iter_mut().find(|write| write.number == number);
        let write = write.expect("the load records a write before it sends it");
        write.confirmed = Some((agent, period.end));

        if !world.has_lost_state_since(agent, period.start) {
            write.observed_on.entry(agent).or_insert(period.end);
        }
    }

    pub(super) fn on_list(
        &mut self,
        world: &World,
        report: &mut Report,
        agent: AgentId,
        table: Table,
        period: Range<Time>,
    ) {
        if world.has_lost_state_since(agent, period.start) {
            return;
        }

        report.count("KV listings");
        for key in table.keys().filter(|key| !self.keys.contains_key(key)) {
            report.add_finding(
                period.end,
                Check::CorruptData,
                format!("{agent} lists key {key}, which was never written"),
            );
        }

        for (key, writes) in &mut self.keys {
            let Some(applied) = applied(writes, table.get(key).copied()) else {
                report.add_finding(
                    period.end,
                    Check::CorruptData,
                    format!("{agent} has a foreign value for key {key}"),
                );
                continue;
            };

            record_observation(&mut writes[..applied], agent, period.end);
            for write in writes[applied..].iter_mut().filter(|write| !write.reported) {
                let Some((check, reason)) = write.violation_if_missing(world, agent, period.start) else {
                    continue;
                };
                let missing = format!("write {} ({:?} of key {key})", write.number, write.kind);
                report.add_finding(period.end, check, format!("{agent} is missing {missing}, but {reason}"));
                write.reported = true;
            }
        }

        self.tables.insert(agent, (period.start, table));
    }

    /// Stops assuming that `agent` has the writes that were first observed there after `time`.
    pub(super) fn forget_after(&mut self, agent: AgentId, time: Time) {
        for write in self.keys.values_mut().flatten() {
            write.observed_on.retain(|&witness, &mut seen| witness != agent || seen <= time);
        }
    }

    /// Returns whether all agents have reported identical KV contents after the time `since`.
    pub(super) fn has_converged(&self, world: &World, since: Time) -> bool {
        let is_recent = |agent| self.tables.get(&agent).is_some_and(|&(requested, _)| requested > since);
        world.agents().all(is_recent) && self.difference().is_none()
    }

    fn difference(&self) -> Option<String> {
        let (first, (_, expected)) = self.tables.first_key_value()?;
        self.tables.iter().find_map(|(agent, (_, table))| {
            let key = expected.keys().chain(table.keys()).find(|key| expected.get(key) != table.get(key))?;
            Some(format!("{first} and {agent} disagree on key {key}"))
        })
    }

    /// Compares the agents' final KV tables. A confirmed write that is missing from all tables is reported,
    /// unless a documented limit explains the loss.
    pub(super) fn finish(&self, report: &mut Report, now: Time) {
        if let Some(difference) = self.difference() {
            report.add_finding(now, Check::TablesDiffer, difference);
        }

        for (key, writes) in &self.keys {
            let applied =
                self.tables.values().filter_map(|(_, table)| applied(writes, table.get(key).copied()));
            for write in writes[applied.max().unwrap_or(0)..].iter().filter(|write| !write.reported) {
                let Some((writer, at)) = write.confirmed else { continue };
                if write.observed_on.is_empty() {
                    report.excuse(Excuse::UnreplicatedWrite);
                } else {
                    let evidence =
                        format!("no agent has the write to key {key} that {writer} confirmed at {at:.2?}");
                    report.add_finding(now, Check::WriteLost, evidence);
                }
            }
        }
    }
}
