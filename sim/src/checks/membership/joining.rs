//! CM10: within the bound every member knows a joiner and the joiner knows every member, provided that one of its seeds is
//! a member; and clusters of different names never merge. (That the sides of a healed cut merge is part of CM7.) A node
//! reports an address as silent, or as one of another cluster, only if that is so.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use bruit_core::{Command, MemberChange, MemberState, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// CM10: judges each join once the bound has passed without a new disturbance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joining {
    /// The joins that are not judged yet.
    waiting: BTreeMap<Index, Waiting>,
    /// When each process was last told of each member as up.
    told: BTreeMap<(Index, NodeId), Time>,
    /// The time at which the check looks at the waiting joins again.
    next: Option<Time>,
}

/// A join that is not judged yet.
#[derive(Clone, Debug)]
struct Waiting {
    since: Time,
    seeds: Vec<SocketAddr>,
    /// The time until which two sides that have just met tell each other of their members.
    meets: Time,
}

impl Joining {
    fn judge(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let again = scene.at + scene.bounds.period;
        let quiet =
            scene.world.calm().filter(|_| scene.world.indices().all(|node| self.is_reachable(node, scene)));
        let Some(calm) = quiet else {
            self.next = Some(again);
            return Ok(());
        };
        let due = |join: &Waiting| (join.since.max(calm) + scene.bounds.join).max(join.meets);
        let is_due = |(_, join): &(&Index, &Waiting)| due(join) <= scene.at;
        let joiners: Vec<Index> = self.waiting.iter().filter(is_due).map(|(node, _)| *node).collect();
        for node in joiners {
            let Some(Waiting { since, seeds, .. }) = self.waiting.remove(&node) else { continue };
            let is_seed = |other: &Index| {
                let addr = scene.node(*other).map(Node::addr);
                *other != node
                    && scene.nodes.is_member(*other)
                    && addr.is_some_and(|addr| seeds.contains(&addr))
            };
            if scene.world.indices().any(|other| is_seed(&other))
                && let Some(meets) = self.judge_one(node, scene)?
            {
                self.waiting.insert(node, Waiting { since, seeds, meets });
            }
        }
        self.next = self.waiting.values().map(|join| due(join).max(again)).min();
        Ok(())
    }

    /// Judges what a node reports of an address through which it cannot join.
    fn judge_failure(node: Index, notice: &Notice<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let (addr, silent) = match notice {
            Notice::SeedSilent { addr, .. } => (*addr, true),
            Notice::SeedOfOtherCluster { addr } => (*addr, false),
            _ => return Ok(()),
        };
        let Some(owner) = scene.nodes.owner(addr) else { return Ok(()) };
        let cluster = |index: Index| scene.node(index).map(|node| &node.config().cluster);
        let (Some(ours), Some(theirs)) = (cluster(node), cluster(owner)) else { return Ok(()) };
        scene.judges();
        if !silent && ours == theirs {
            let text =
                format!("reported {addr} as part of a different cluster, but {owner} is in the same cluster");
            return Err(scene.violation(node, text));
        }
        let both = [node, owner].map(|index| scene.world.joined(index));
        let (Some(calm), [Some(since), Some(theirs)]) = (scene.world.calm(), both) else { return Ok(()) };
        let due = calm.max(since).max(theirs) + scene.bounds.join;
        let reachable = scene.world.is_connected(node, owner) && scene.nodes.loss_ppm() == 0;
        if silent && reachable && scene.nodes.is_member(owner) && due <= scene.at {
            let text =
                format!("reported {addr} as silent, but {owner} has been reachable there since {since}");
            return Err(scene.violation(node, text));
        }
        Ok(())
    }

    fn is_reachable(&self, node: Index, scene: &CheckContext<'_>) -> bool {
        self.waiting.keys().all(|joiner| scene.world.is_connected(*joiner, node))
    }

    /// Judges a join. Returns the time at which it is judged again, if two sides have met just now.
    fn judge_one(&self, joiner: Index, scene: &CheckContext<'_>) -> Result<Option<Time>, Violation> {
        let (Some(_), Some(node)) = (scene.world.joined(joiner), scene.node(joiner)) else { return Ok(None) };
        let id = node.id();
        if scene.world.only(id).is_none() || !scene.nodes.is_member(joiner) {
            return Ok(None);
        }
        // A member that was cut off from all others after its join is a cluster of one: CM7 judges that it merges.
        if node.is_joined() && scene.nodes.live(joiner).len() < 2 {
            return Ok(None);
        }
        for other in
            scene.world.indices().filter(|other| *other != joiner && scene.world.joined(*other).is_some())
        {
            let Some(theirs) = scene.node(other) else { continue };
            if scene.world.only(theirs.id()).is_none() || theirs.config().cluster != node.config().cluster {
                continue;
            }
            let lives = |observer: Index, id: NodeId| {
                matches!(scene.nodes.view(observer, id), Some(MemberState::Alive | MemberState::Suspect))
            };
            let misses = |at: Index, whom: NodeId| !lives(at, whom) && !scene.world.has_vetoed(at, whom);
            scene.judges();
            if !misses(other, id) && !misses(joiner, theirs.id()) {
                continue;
            }
            // Where no member knows both, they are on two sides that have not met yet, as is a process that was started alone:
            // that sides merge is judged by CM7.
            let knows_both = |observer: Index| {
                // A former process of a member is none of those that run.
                let is_it = |of: &Node| {
                    scene.nodes.member(observer, of.id()).is_some_and(|member| member.boot == of.boot())
                };
                let knows =
                    |of: &Node| scene.world.id(observer) == of.id() || lives(observer, of.id()) && is_it(of);
                scene.nodes.is_member(observer) && knows(node) && knows(theirs)
            };
            if scene.nodes.live(other).len() < 2 {
                continue;
            }
            // Who has known both for a while has told others of them.
            let since = |observer: Index| {
                let told = [id, theirs.id()].map(|id| self.told.get(&(observer, id)).copied());
                told.into_iter().flatten().max().unwrap_or(Time::ZERO)
            };
            let Some(met) = scene.world.indices().filter(|at| knows_both(*at)).map(since).min() else {
                continue;
            };
            if met + scene.bounds.spread > scene.at {
                return Ok(Some(met + scene.bounds.spread));
            }
            let bound = scene.bounds.join;
            if misses(other, id) {
                let text = format!("does not know {id} {bound:.1?} after {id} joined");
                return Err(scene.violation(other, text));
            }
            let text = format!("does not know {} {bound:.1?} after its own join", theirs.id());
            return Err(scene.violation(joiner, text));
        }
        Ok(None)
    }
}

impl Check<CheckContext<'_>> for Joining {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { node, command: Command::Join { seeds } } = *happening {
            let (since, seeds) = (scene.at, seeds.clone());
            self.waiting.insert(node, Waiting { since, seeds, meets: Time::ZERO });
            self.next.get_or_insert(scene.at + scene.bounds.join);
        }
        if let Happening::Crashed { node } = *happening {
            self.waiting.remove(&node);
        }
        if let Happening::Notice { node, notice } = *happening {
            Self::judge_failure(node, notice, scene)?;
        }
        if let Some((observer, MemberChange::Up, member)) = change(happening) {
            self.told.insert((observer, member.id), scene.at);
            let cluster = |index: Index| scene.node(index).map(|node| &node.config().cluster);
            let theirs = scene.world.only(member.id).and_then(cluster);
            if let (Some(ours), Some(theirs)) = (cluster(observer), theirs)
                && ours != theirs
            {
                let text = format!("{} of cluster {theirs} is a member of its cluster {ours}", member.id);
                return Err(scene.violation(observer, text));
            }
        }
        if self.next.is_some_and(|next| next <= scene.at) { self.judge(scene) } else { Ok(()) }
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        self.judge(scene)
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::fixture::{Fixture, config, node};
    use bruit_core::{Config, MemberChange, Notice, virtual_addr};

    #[test]
    fn a_joiner_that_one_member_does_not_know_is_found() {
        let mut history = Fixture::new(3, "CM10");
        history.acquainted();
        let bound = history.bounds().join;
        history.after(bound).ends().is_silent();
        history.starts(node(4, 1, config())).acquainted().tells(1, MemberChange::Forgotten, 4, 0);
        let bound = history.bounds().join;
        history.after(bound).ends().fires("does not know n4");
    }

    #[test]
    fn a_joiner_that_does_not_know_all_members_is_found() {
        let mut history = Fixture::new(3, "CM10");
        history.acquainted().tells(2, MemberChange::Forgotten, 1, 0);
        let bound = history.bounds().join;
        history.after(bound).ends().fires("does not know n1");
    }

    #[test]
    fn clusters_of_different_names_that_merge_are_found() {
        let mut history = Fixture::new(2, "CM10");
        history.starts(node(3, 1, Config::lan("another"))).tells(0, MemberChange::Up, 2, 0).is_silent();
        history.tells(0, MemberChange::Up, 3, 0).fires("n3 of cluster another");
    }

    /// Two processes of one cluster, and a third of another one.
    fn two_clusters() -> Fixture {
        let mut history = Fixture::new(2, "CM10");
        history.starts(node(3, 1, Config::lan("another")));
        history
    }

    #[test]
    fn an_address_of_the_own_cluster_that_is_reported_as_one_of_another_is_found() {
        let of = |id| Notice::SeedOfOtherCluster { addr: virtual_addr(id) };
        two_clusters().notices(0, &of(3)).is_silent();
        two_clusters().notices(0, &of(2)).fires("as part of a different cluster");
    }

    #[test]
    fn an_address_in_reach_that_is_reported_as_silent_is_found() {
        let notice = Notice::SeedSilent { addr: virtual_addr(2), tries: 3 };
        let mut history = two_clusters();
        history.notices(0, &notice).is_silent();
        let bound = history.bounds().join;
        history.after(bound).notices(0, &notice).fires("as silent, but");
    }

    #[test]
    fn a_join_is_not_judged_before_the_bound_nor_across_a_cut() {
        let mut history = Fixture::new(3, "CM10");
        history.ends().cut(0, 1);
        let bound = history.bounds().join;
        history.after(bound).ends().is_silent();
    }
}
