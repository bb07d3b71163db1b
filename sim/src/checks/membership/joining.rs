//! CM10: if one of a joiner's seeds is a member, the joiner and all members know each other within the bound.
//! Clusters with different names never merge. A node reports an address as silent, or as part of another
//! cluster, only if that is true. CM7 checks that the sides of a healed partition merge.

use core::net::SocketAddr;

use bruit_core::sorted::SortedMap;
use bruit_core::{Command, MemberChange, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that every join completes in time (CM10). Each join is checked when its time limit has passed. A
/// new fault restarts that wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joining {
    /// The joins that have not been checked yet.
    pending: SortedMap<Index, PendingJoin>,
    /// When each process last reported each member as Up.
    reported_up: SortedMap<(Index, NodeId), Time>,
    /// When the pending joins are next examined.
    next_poll: Option<Time>,
}

/// A join that has not been checked yet.
#[derive(Clone, Debug)]
struct PendingJoin {
    since: Time,
    seeds: Vec<SocketAddr>,
    /// The deadline by which two newly connected sides must have exchanged their member lists.
    merged_by: Time,
}

impl Joining {
    fn check_due_joins(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let retry_at = cx.at + cx.bounds.period;
        let all_reachable = || cx.world.indices().all(|node| self.is_reachable(node, cx));
        let stable_since = match cx.world.stable_since() {
            Some(stable_since) if all_reachable() => stable_since,
            _ => {
                self.next_poll = Some(retry_at);
                return Ok(());
            }
        };

        let due = |join: &PendingJoin| (join.since.max(stable_since) + cx.bounds.join).max(join.merged_by);
        let is_due = |(_, join): &(&Index, &PendingJoin)| due(join) <= cx.at;
        let joiners: Vec<Index> = self.pending.iter().filter(is_due).map(|(node, _)| *node).collect();
        for node in joiners {
            let Some(PendingJoin { since, seeds, .. }) = self.pending.remove(&node) else { continue };
            let is_seed = |other: &Index| {
                let addr = cx.node(*other).map(Node::addr);
                *other != node && cx.nodes.is_member(*other) && addr.is_some_and(|addr| seeds.contains(&addr))
            };
            if cx.world.indices().any(|other| is_seed(&other))
                && let Some(merged_by) = self.check_join(node, cx)?
            {
                self.pending.insert(node, PendingJoin { since, seeds, merged_by });
            }
        }

        self.next_poll = self.pending.values().map(|join| due(join).max(retry_at)).min();
        Ok(())
    }

    /// Checks a notice that a seed is silent or belongs to another cluster.
    fn check_seed_notice(node: Index, notice: &Notice<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let (addr, silent) = match notice {
            Notice::SeedSilent { addr, .. } => (*addr, true),
            Notice::SeedOfOtherCluster { addr } => (*addr, false),
            _ => return Ok(()),
        };
        let Some(owner) = cx.nodes.owner(addr) else { return Ok(()) };
        let cluster = |index: Index| cx.node(index).map(|node| &node.config().cluster);
        let (Some(ours), Some(theirs)) = (cluster(node), cluster(owner)) else { return Ok(()) };

        cx.count_evaluation();
        if !silent && ours == theirs {
            let text =
                format!("reported {addr} as part of a different cluster, but {owner} is in the same cluster");
            return cx.fail(node, text);
        }

        let both = [node, owner].map(|index| cx.world.joined(index));
        let (Some(stable_since), [Some(since), Some(theirs)]) = (cx.world.stable_since(), both) else {
            return Ok(());
        };
        let due = stable_since.max(since).max(theirs) + cx.bounds.join;
        let reachable =
            cx.world.is_connected(node, owner) && cx.nodes.has_route(node, addr) && cx.nodes.loss_ppm() == 0;
        if silent && reachable && cx.nodes.is_member(owner) && due <= cx.at {
            let text =
                format!("reported {addr} as silent, but {owner} has been reachable there since {since}");
            return cx.fail(node, text);
        }
        Ok(())
    }

    fn is_reachable(&self, node: Index, cx: &CheckContext<'_>) -> bool {
        self.pending.keys().all(|joiner| cx.world.is_connected(*joiner, node))
    }

    /// Checks one join. Returns a time to check it again if two groups of members are still merging.
    fn check_join(&self, joiner: Index, cx: &CheckContext<'_>) -> Result<Option<Time>, Violation> {
        let (Some(_), Some(node)) = (cx.world.joined(joiner), cx.node(joiner)) else { return Ok(None) };
        let id = node.id();
        if cx.world.sole_process(id).is_none() || !cx.nodes.is_member(joiner) {
            return Ok(None);
        }

        for other in cx.world.indices().filter(|other| *other != joiner && cx.world.joined(*other).is_some())
        {
            let Some(theirs) = cx.node(other) else { continue };
            if cx.world.sole_process(theirs.id()).is_none()
                || theirs.config().cluster != node.config().cluster
            {
                continue;
            }

            let misses = |observer: Index, subject: NodeId| {
                !cx.considers_live(observer, subject)
                    && !cx.is_excused(Exemption::Veto.when(cx.world.admissions.has_vetoed(observer, subject)))
            };
            cx.count_evaluation();
            if !misses(other, id) && !misses(joiner, theirs.id()) {
                continue;
            }

            let knows_both = |observer: Index| {
                // A record of the member's previous process does not count.
                let is_same_boot = |peer: &Node| {
                    cx.nodes.member(observer, peer.id()).is_some_and(|member| member.boot == peer.boot())
                };
                let knows = |peer: &Node| {
                    cx.world.id(observer) == peer.id()
                        || cx.considers_live(observer, peer.id()) && is_same_boot(peer)
                };
                cx.nodes.is_member(observer) && knows(node) && knows(theirs)
            };

            // Once any observer knows both members, gossip must introduce them to each other within
            // `bounds.spread`.
            let since = |observer: Index| {
                let reported_up = [id, theirs.id()].map(|id| self.reported_up.get(&(observer, id)).copied());
                reported_up.into_iter().flatten().max().unwrap_or(Time::ZERO)
            };
            let met = cx.world.indices().filter(|observer| knows_both(*observer)).map(since).min();
            if cx.is_excused(Exemption::UnmetGroups.when(met.is_none())) {
                continue;
            }

            let merged_by = met.map(|met| met + cx.bounds.spread).filter(|due| *due > cx.at);
            if cx.is_excused(merged_by.and(Some(Exemption::MergingGroups))) {
                return Ok(merged_by);
            }

            let bound = cx.bounds.join;
            if misses(other, id) {
                let text = format!("does not know {id} {bound:.1?} after {id} joined");
                return cx.fail(other, text);
            }
            let text = format!("does not know {} {bound:.1?} after its own join", theirs.id());
            return cx.fail(joiner, text);
        }
        Ok(None)
    }
}

impl Check<CheckContext<'_>> for Joining {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { node, command: Command::Join { seeds } } = *event {
            self.pending
                .insert(node, PendingJoin { since: cx.at, seeds: seeds.clone(), merged_by: Time::ZERO });
            self.next_poll.get_or_insert(cx.at + cx.bounds.join);
        }
        if let Happening::Crashed { node } = *event {
            self.pending.remove(&node);
        }

        if let Happening::Notice { node, notice } = *event {
            Self::check_seed_notice(node, notice, cx)?;
        }

        if let Some((observer, MemberChange::Up, member)) = change(event) {
            self.reported_up.insert((observer, member.id), cx.at);
            let cluster = |index: Index| cx.node(index).map(|node| &node.config().cluster);
            let theirs = cx.world.sole_process(member.id).and_then(cluster);
            if let (Some(ours), Some(theirs)) = (cluster(observer), theirs)
                && ours != theirs
            {
                let text = format!("{} of cluster {theirs} is a member of its cluster {ours}", member.id);
                return cx.fail(observer, text);
            }
        }

        if self.next_poll.is_some_and(|next_poll| next_poll <= cx.at) {
            self.check_due_joins(cx)
        } else {
            Ok(())
        }
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.check_due_joins(cx)
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, config, node};
    use bruit_core::MemberChange::{Forgotten, Up};
    use bruit_core::{Config, Notice, virtual_addr};

    #[test]
    fn joiner_unknown_to_one_member_is_detected() {
        let mut history = Fixture::new(3, "CM10");
        history.all_members_up();
        let bound = history.bounds().join;
        history.after(bound).ends().assert_passes();
        history.starts(node(4, 1, config())).all_members_up().reports(1, Forgotten, 4);
        let bound = history.bounds().join;
        history.after(bound).ends().assert_violation("does not know n4");
    }

    #[test]
    fn joiner_with_an_incomplete_view_is_detected() {
        let mut history = Fixture::new(3, "CM10");
        history.all_members_up().reports(2, Forgotten, 1);
        let bound = history.bounds().join;
        history.after(bound).ends().assert_violation("does not know n1");
    }

    #[test]
    fn merge_of_differently_named_clusters_is_detected() {
        let mut history = Fixture::new(2, "CM10");
        history.starts(node(3, 1, Config::lan("another"))).reports(0, Up, 2).assert_passes();
        history.reports(0, Up, 3).assert_violation("n3 of cluster another");
    }

    /// Returns a history with two processes in one cluster, and a third process in another cluster.
    fn two_clusters() -> Fixture {
        let mut history = Fixture::new(2, "CM10");
        history.starts(node(3, 1, Config::lan("another")));
        history
    }

    #[test]
    fn seed_wrongly_reported_as_part_of_another_cluster_is_detected() {
        let notice = |id| Notice::SeedOfOtherCluster { addr: virtual_addr(id) };
        two_clusters().notices(0, &notice(3)).assert_passes();
        two_clusters().notices(0, &notice(2)).assert_violation("as part of a different cluster");
    }

    #[test]
    fn reachable_seed_reported_as_silent_is_detected() {
        let notice = Notice::SeedSilent { addr: virtual_addr(2), tries: 3 };
        let mut history = two_clusters();
        history.notices(0, &notice).assert_passes();
        let bound = history.bounds().join;
        history.after(bound).notices(0, &notice).assert_violation("as silent, but");
    }

    #[test]
    fn join_may_be_incomplete_before_its_deadline_or_during_a_partition() {
        let mut history = Fixture::new(3, "CM10");
        history.ends().partitions(0, 1);
        let bound = history.bounds().join;
        history.after(bound).ends().assert_passes();
    }
}
