//! CK10: a new member is ready only with the cluster's data, and a member that leaves hands over its map (rules
//! D12 and D15).

use core::time::Duration;

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, Node, NodeId, Notice, Time, Version, Write};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::PartitionId;

/// A join or a leave is checked if no fault has occurred for this long.
const CALM_TIME: Duration = Duration::from_secs(5);
/// A new member must outwait a partition that begins with its start, and lasts at most this long.
const OUTAGE_MAX: Duration = Duration::from_secs(8);
/// A member waits this many probe intervals for the maps.
const MAP_WAIT_PERIODS: u32 = 10;

/// Checks the data of members that join or leave a calm cluster (CK10).
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals {
    disturbed_at: Time,
    cuts: SortedSet<PartitionId>,
    joiners: SortedMap<Index, Joiner>,
    /// The version of each leaving member's map.
    leavers: SortedMap<Index, Version>,
    /// The keys that each process's unanswered KV write deletes, or gives a TTL.
    removals: SortedMap<Index, Vec<String>>,
}

/// What all members had when a new one started.
#[derive(Clone, Debug)]
struct Joiner {
    since: Time,
    witness: Index,
    keys: Vec<(String, Version)>,
    maps: Vec<(NodeId, Version)>,
}

impl Arrivals {
    fn disturb(&mut self, now: Time) {
        self.disturbed_at = now;
        self.joiners.clear();
        self.leavers.clear();
    }

    /// Returns the ready members other than `node`, unless a fault is recent or their links lose datagrams.
    fn calm_members(&self, node: Index, cx: &CheckContext<'_>) -> Option<Vec<Index>> {
        let is_ready = |index: &Index| *index != node && cx.runs(*index) && cx.nodes.is_ready(*index);
        let members: Vec<Index> = cx.world.indices().filter(is_ready).collect();
        let is_linked = |member: &Index| cx.world.lossless(*member, members[0]).is_some();

        let is_calm = self.cuts.is_empty()
            && cx.at.since(self.disturbed_at) >= CALM_TIME
            && !cx.nodes.is_translated()
            && !cx.world.has_limits();
        (is_calm && members.len() > 1 && members[1..].iter().all(is_linked)).then_some(members)
    }

    fn on_join(&mut self, node: Index, seeds: &[core::net::SocketAddr], cx: &CheckContext<'_>) -> Option<()> {
        let members = self.calm_members(node, cx)?;
        let witness =
            seeds.iter().filter_map(|seed| cx.nodes.owner(*seed)).find(|seed| members.contains(seed))?;
        let nodes: Vec<&Node> = members.iter().filter_map(|member| cx.node(*member)).collect();

        let has_key =
            |node: &Node, key: &str, version| node.kv().entry(key).is_some_and(|it| it.version == version);
        let keys = cx.node(witness)?.kv().list("").map(|entry| (entry.key.into_owned(), entry.version));
        let keys = keys.filter(|(key, version)| nodes.iter().all(|node| has_key(node, key, *version)));

        let maps = nodes.iter().filter_map(|owner| Some((owner.id(), owner.store().version(owner.id())?)));
        let maps = maps.filter(|(owner, version)| {
            version.number > 0 && nodes.iter().all(|node| node.store().version(*owner) == Some(*version))
        });

        self.joiners
            .insert(node, Joiner { since: cx.at, witness, keys: keys.collect(), maps: maps.collect() });
        Some(())
    }

    fn on_kv_writes(&mut self, node: Index, writes: &[Write]) {
        let removals = writes.iter().filter(|write| write.value.is_none() || write.ttl.is_some());
        self.removals.insert(node, removals.map(|write| write.key.clone()).collect());
    }

    /// Stops expecting the keys that an accepted write removes. A joiner may learn of it before its witness.
    fn on_answer(&mut self, node: Index, is_accepted: bool) {
        let Some(removed) = self.removals.remove(&node).filter(|_| is_accepted) else { return };
        for joiner in self.joiners.values_mut() {
            joiner.keys.retain(|(key, _)| !removed.contains(key));
        }
    }

    fn on_ready(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(Joiner { since, witness, keys, maps }) = self.joiners.remove(&index) else { return Ok(()) };
        let (Some(node), Some(witness)) = (cx.node(index), cx.node(witness)) else { return Ok(()) };

        // A longer partition is a known limit (rule D16).
        if !self.cuts.is_empty() && cx.at.since(since) > OUTAGE_MAX {
            return Ok(());
        }
        cx.count_evaluation();

        // A key that has changed since may have been deleted.
        let version_on = |node: &Node, key: &str| node.kv().entry(key).map(|entry| entry.version);
        let is_missing = |(key, version): &&(String, Version)| {
            let is_permanent =
                witness.kv().entry(key).is_some_and(|it| it.version == *version && it.life.is_none());
            is_permanent && node.kv().is_kept() && version_on(node, key) < Some(*version)
        };
        if let Some((key, _)) = keys.iter().find(is_missing) {
            return cx.fail(
                index,
                format!("is ready without the key {key}, which all members had before its start"),
            );
        }

        let may_wait = cx.at.since(since) < cx.config.membership.probe_interval * MAP_WAIT_PERIODS;
        match maps.iter().find(|(owner, version)| node.store().version(*owner) < Some(*version)) {
            Some((owner, _)) if may_wait => cx.fail(
                index,
                format!("is ready without the map of {owner}, which all members had before its start"),
            ),
            Some(_) | None => Ok(()),
        }
    }

    fn on_leave(&mut self, node: Index, cx: &CheckContext<'_>) {
        let is_checked = cx.config.store.keep_left && self.calm_members(node, cx).is_some();
        let version = cx.node(node).and_then(|node| node.store().version(node.id()));

        self.disturb(cx.at);
        if let Some(version) = version.filter(|version| is_checked && version.number > 0) {
            self.leavers.insert(node, version);
        }
    }

    fn on_departed(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(version) = self.leavers.remove(&node) else { return Ok(()) };
        cx.count_evaluation();

        let mut others = cx.world.indices().filter(|other| *other != node).filter_map(|other| cx.node(other));
        if others.any(|other| other.store().version(cx.world.id(node)) >= Some(version)) {
            return Ok(());
        }
        cx.fail(
            node,
            format!("has left, and reports no loss, but no member has version {version} of its map"),
        )
    }
}

impl Check<CheckContext<'_>> for Arrivals {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command: Command::Join { seeds } } if !cx.nodes.has_begun(node) => {
                self.on_join(node, seeds, cx);
            }
            Happening::Handled { node } if self.joiners.contains_key(&node) && cx.nodes.is_ready(node) => {
                return self.on_ready(node, cx);
            }
            Happening::Command { node, command: Command::Kv(writes) | Command::KvIfChanged(writes) } => {
                self.on_kv_writes(node, writes);
            }
            Happening::Answered { node, answer } => self.on_answer(node, answer.is_ok()),
            Happening::Command { node, command: Command::Leave { .. } } => self.on_leave(node, cx),
            Happening::Notice { node, notice: Notice::MapNotHandedOver } => _ = self.leavers.remove(&node),
            Happening::Notice { node, notice: Notice::Departed { acknowledged: true, alone: false } } => {
                return self.on_departed(node, cx);
            }
            Happening::CutMade { id, .. } => {
                self.cuts.insert(id);
                self.disturbed_at = cx.at;
                self.leavers.clear();
                self.joiners.retain(|_, joiner| joiner.since == cx.at);
            }
            Happening::Healed { id } => {
                self.cuts.remove(&id);
                self.disturbed_at = cx.at;
                self.joiners.retain(|_, joiner| cx.at.since(joiner.since) <= OUTAGE_MAX);
            }
            Happening::Crashed { .. }
            | Happening::Restarted { .. }
            | Happening::Paused { .. }
            | Happening::Resumed { .. }
            | Happening::Moved { .. }
            | Happening::Cloned { .. }
            | Happening::NetworkChanged => self.disturb(cx.at),
            _ => {}
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Answer, Rejected};

    use super::*;
    use crate::checks::tests::fixture::{Fixture, config, kv_put, node};

    #[test]
    fn joiner_without_a_key_is_detected_unless_a_member_has_deleted_it() {
        let after_delete_of = |key: &str, answer| {
            let mut history = Fixture::new(2, "CK10");
            history.all_members_up().executes(0, kv_put("flag")).executes(1, kv_put("flag"));
            history.after_secs(10).starts(node(3, 1, config()));
            history.receives_command(1, &Command::Kv(vec![Write::delete(key)]));
            history.answers(1, answer).handles(2);
            history
        };

        after_delete_of("other", Ok(Answer::Done)).assert_violation("without the key flag");
        after_delete_of("flag", Err(Rejected::Stopped)).assert_violation("without the key flag");
        after_delete_of("flag", Ok(Answer::Done)).assert_passes();
    }

    #[test]
    fn leave_that_loses_a_map_write_silently_is_detected() {
        let history = |notices: &[Notice<'_>]| {
            let mut history = Fixture::configured(3, "CK10", |config| config.store.keep_left = true);
            history.all_members_up().after_secs(10);
            history.executes(0, Command::Write(vec![Write::put("position", "1")]));
            history.receives_command(0, &Command::Leave { within: Duration::from_secs(1) });

            for notice in notices {
                history.notices(0, notice);
            }
            history
        };
        let departed = Notice::Departed { acknowledged: true, alone: false };

        history(&[Notice::MapNotHandedOver, departed.clone()]).assert_passes();
        history(&[departed]).assert_violation("no member has version");
    }
}
