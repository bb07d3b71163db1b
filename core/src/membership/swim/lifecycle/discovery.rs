//! Seed addresses from DNS, a file or a registry (rule D16).
//!
//! A node without an address to ask claims its id immediately and acts as the first member. While the first
//! lookup is in progress it therefore keeps waiting, and until all sources have replied it expects members.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;

use super::join_targets::ensure_reachable;
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::discovery::Discovery;
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::limits::SEEDS_MAX;
use crate::membership::swim::{Membership, Timer};
use crate::transport::context::Ctx;

/// The time that a node waits before it trusts a lookup that finds no other members. A member that has just
/// started can be missing from the result for a few seconds.
const EMPTY_RESULT_GRACE: Duration = Duration::from_secs(10);
/// How often an isolated node moves on to the next batch of discovered addresses, if there are too many to
/// try at once.
const PEER_ROTATION_INTERVAL: Duration = Duration::from_secs(5);
/// How often a connected node checks whether it has become isolated, in which case it tries other discovered
/// addresses.
const ISOLATION_CHECK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Lookup {
    #[default]
    Unused,
    Resolving,
    Failed,
    Complete,
}

/// The state of the lookups, and their result.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Lookups {
    state: Lookup,
    /// The addresses of the latest lookup, or `None` if the application has set the peers directly.
    pub(in crate::membership::swim) found: Option<Vec<SocketAddr>>,
    /// The start index of the next batch, if the addresses exceed the join target limit.
    next: Option<usize>,
}

impl Lookups {
    pub(in crate::membership::swim) fn is_used(&self) -> bool {
        self.state != Lookup::Unused
    }

    pub(in crate::membership::swim) fn is_resolving(&self) -> bool {
        self.state == Lookup::Resolving
    }

    /// Returns whether a source may still report addresses that are missing from the seeds.
    pub(super) const fn is_incomplete(&self) -> bool {
        matches!(self.state, Lookup::Resolving | Lookup::Failed)
    }
}

impl Membership {
    pub(crate) fn on_discovery(&mut self, report: Discovery, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        match report {
            Discovery::Started => self.discovery.state = Lookup::Resolving,
            Discovery::Found(addrs) => {
                addrs.iter().try_for_each(|addr| ensure_reachable(*addr))?;
                self.discovery.found = Some(addrs);
                if matches!(self.members.phase, Phase::Waiting | Phase::Running) {
                    let new = self.install_next_peers(cx);
                    self.contact_new_addrs(&new, cx);
                }
            }
            Discovery::Complete => self.end_lookup(Lookup::Complete, EMPTY_RESULT_GRACE, cx),
            Discovery::Failed => self.end_lookup(Lookup::Failed, Duration::MAX, cx),
        }

        Ok(Answer::Done)
    }

    fn end_lookup(&mut self, state: Lookup, expects_for: Duration, cx: &mut Ctx<'_>) {
        let before = core::mem::replace(&mut self.discovery.state, state);
        if before != state {
            self.expect_members(expects_for, cx);
        }
        self.adopt_own_seed_if_alone(cx);

        if before == Lookup::Resolving && self.members.phase == Phase::Waiting {
            if let Some(waiting) = &mut self.id_claim.waiting {
                waiting.on_resolved(cx.now);
            }
            self.advance_id_wait(None, cx);
        }
    }

    /// Applies the lookup results that were reported before the node started.
    pub(in crate::membership::swim) fn start_discovery(&mut self, cx: &mut Ctx<'_>) {
        if self.discovery.is_resolving() {
            self.expect_members(Duration::MAX, cx);
        }
        self.install_next_peers(cx);
    }

    /// Tries the next addresses if this node is alone.
    pub(in crate::membership::swim) fn on_peers_due(&mut self, cx: &mut Ctx<'_>) {
        if !self.join_targets.joined || self.members.cluster_size() <= 1 {
            let new = self.install_next_peers(cx);
            self.contact_new_addrs(&new, cx);
        } else {
            self.members.deadlines.arm(Timer::Peers, cx.now + ISOLATION_CHECK_INTERVAL, cx.now);
        }
    }

    /// Installs the next batch of discovered addresses as join targets, and returns the new ones.
    fn install_next_peers(&mut self, cx: &mut Ctx<'_>) -> Vec<SocketAddr> {
        self.members.deadlines.cancel(Timer::Peers);
        let start = self.discovery.next.take();
        let capacity = SEEDS_MAX - self.join_targets.seeds.len();
        let Some(found) = &self.discovery.found else { return Vec::new() };

        let mut first = 0;
        if found.len() > capacity {
            first = start.unwrap_or(0) % found.len();
            self.discovery.next = Some(first + capacity);
            self.members.deadlines.arm(Timer::Peers, cx.now + PEER_ROTATION_INTERVAL, cx.now);
            if start.is_none() {
                cx.out.notify(Notice::PeersLeftOut { found: found.len(), kept: capacity });
            }
        }

        let peers: Vec<_> = found[first..].iter().chain(&found[..first]).take(capacity).copied().collect();
        self.join_targets.set_peers(&peers).expect("the addresses are valid, and they fit")
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::api::command::{Command, Write};
    use crate::api::config::Config;
    use crate::base::sorted::SortedSet;
    use crate::node::Node;
    use crate::node::readiness::Readiness;
    use crate::tests::lan::{Lan, addr, boot};

    /// Returns a network with a one-member cluster that has a KV key. Node 2 has been asked to join, but its
    /// seed lookup is still in progress.
    fn lan_with_pending_lookup() -> Lan {
        let mut lan = Lan::new(1);
        lan.command(1, Command::Kv(vec![Write::put("limit", "1000")]));
        lan.run(20_000);
        lan.nodes.insert(2, Node::new(boot(2, 1), Config::lan("test"), lan.now).expect("a valid node"));
        lan.command(2, Command::Discovery(Discovery::Started));
        lan.command(2, Command::Join { seeds: vec![] });
        lan
    }

    fn report(lan: &mut Lan, reports: impl IntoIterator<Item = Discovery>) {
        for report in reports {
            lan.command(2, Command::Discovery(report));
        }
    }

    fn readiness(lan: &Lan) -> Readiness {
        lan.nodes[&2].readiness(lan.now)
    }

    #[test]
    fn joining_node_waits_for_the_addresses_from_its_seed_lookup() {
        let mut lan = lan_with_pending_lookup();
        lan.command(2, Command::SetMeta(b"early".to_vec()));
        lan.run(1_000);
        assert_eq!(lan.nodes[&2].phase(), Phase::Waiting);

        report(&mut lan, [Discovery::Found(vec![addr(2), addr(1)]), Discovery::Complete]);
        lan.run(100);
        assert_eq!(
            lan.nodes[&1].member(crate::base::id::NodeId(2)).map(|two| two.meta.to_vec()),
            Some(b"early".to_vec())
        );
    }

    #[test]
    fn node_is_not_ready_if_its_seed_lookup_hangs_or_fails() {
        for failure in [None, Some(Discovery::Failed)] {
            let mut lan = lan_with_pending_lookup();
            report(&mut lan, failure);
            lan.run(120_000);
            assert_eq!((lan.nodes[&2].phase(), readiness(&lan)), (Phase::Running, Readiness::MetNobody));

            let default =
                Command::Kv(vec![Write::put("limit", "1").expect(crate::api::command::Expect::Nothing)]);
            assert_eq!(lan.refused(2, default), Rejected::Incomplete);

            report(&mut lan, [Discovery::Found(vec![addr(1)]), Discovery::Complete]);
            lan.run(20_000);
            assert_eq!(
                (lan.nodes[&2].kv().get("limit"), readiness(&lan)),
                (Some(&b"1000"[..]), Readiness::Ready)
            );
        }
    }

    #[test]
    fn empty_seed_lookup_is_trusted_after_ten_seconds() {
        let mut lan = lan_with_pending_lookup();
        for _ in 0..9 {
            report(&mut lan, [Discovery::Found(vec![]), Discovery::Complete]);
            lan.run(1_000);
            assert_eq!(readiness(&lan), Readiness::MetNobody);
        }

        lan.run(12_000);
        assert_eq!(readiness(&lan), Readiness::Ready);
    }

    #[test]
    fn isolated_node_rotates_through_long_address_list() {
        let mut lan = lan_with_pending_lookup();
        report(&mut lan, [Discovery::Found((3..=250).map(addr).collect()), Discovery::Complete]);

        let mut contacted = SortedSet::new();
        for _ in 0..4 {
            contacted.extend(
                lan.nodes[&2].subsystems.membership.join_targets.all().map(|join_target| join_target.addr),
            );
            lan.run(5_000);
        }
        assert_eq!(contacted.len(), 248);

        let is_report = |(_, notice): &&(u64, Notice<'_>)| matches!(notice, Notice::PeersLeftOut { .. });
        let reports: Vec<_> = lan.notices.iter().filter(is_report).collect();
        assert_eq!(reports, [&(2, Notice::PeersLeftOut { found: 248, kept: 64 })]);
    }

    #[test]
    fn leaving_cancels_a_join_that_is_waiting_for_a_seed_lookup() {
        let mut lan = lan_with_pending_lookup();
        lan.command(2, Command::Leave { within: Duration::from_secs(1) });
        report(&mut lan, [Discovery::Found(vec![addr(1)]), Discovery::Complete]);
        lan.run(5_000);
        assert_eq!((lan.nodes[&2].phase(), lan.nodes[&1].member_count()), (Phase::Left, 1));

        lan.command(2, Command::Join { seeds: vec![] });
        lan.run(100);
        assert_eq!(lan.nodes[&1].member_count(), 2, "the addresses are kept for the next join");
    }
}
