//! Seed addresses from DNS, a file or a registry (rule D16).
//!
//! A node without an address to ask claims its id immediately and acts as the first member. While the first
//! lookup is in progress it therefore keeps waiting, and until all sources have answered it expects members.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::contacts::must_be_reachable;
use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::discovery::Discovery;
use crate::base::limits::SEEDS_MAX;
use crate::context::Ctx;
use crate::error::Rejected;
use crate::membership::{Membership, Timer};

/// A lookup that finds no other member is believed after this time. A member that has just started can be
/// missing from the result for some seconds.
const NOBODY_AFTER: Duration = Duration::from_secs(10);
/// If there are too many addresses, a node that is alone tries the next ones after this time.
const NEXT_PEERS_AFTER: Duration = Duration::from_secs(5);
/// A node that is not alone keeps its addresses, and checks again after this time.
const ALONE_CHECKED_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Lookup {
    #[default]
    Unused,
    Resolving,
    Failed,
    Complete,
}

/// The state of the lookups, and their result.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::membership) struct Lookups {
    state: Lookup,
    /// The addresses of the latest lookup, or `None` if the application has set the peers directly.
    pub(in crate::membership) found: Option<Vec<SocketAddr>>,
    /// If not all addresses fit among the contacts, the index of the first one of the next turn.
    next: Option<usize>,
}

impl Lookups {
    pub(in crate::membership) fn is_resolving(&self) -> bool {
        self.state == Lookup::Resolving
    }
}

impl Membership {
    pub(crate) fn on_discovery(&mut self, report: Discovery, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        match report {
            Discovery::Started => self.discovery.state = Lookup::Resolving,
            Discovery::Found(addrs) => {
                addrs.iter().try_for_each(|addr| must_be_reachable(*addr))?;
                self.discovery.found = Some(addrs);
                if matches!(self.members.phase, Phase::Waiting | Phase::Running) {
                    let new = self.take_found(cx);
                    self.contact_new(&new, cx);
                }
            }
            Discovery::Complete => self.end_lookup(Lookup::Complete, NOBODY_AFTER, cx),
            Discovery::Failed => self.end_lookup(Lookup::Failed, Duration::MAX, cx),
        }
        Ok(Answer::Done)
    }

    fn end_lookup(&mut self, state: Lookup, expects_for: Duration, cx: &mut Ctx<'_>) {
        let before = core::mem::replace(&mut self.discovery.state, state);
        if before != state {
            self.expect_members(expects_for, cx);
        }
        if before == Lookup::Resolving && self.members.phase == Phase::Waiting {
            self.name.waiting.iter_mut().for_each(|waiting| waiting.on_resolved(cx.now));
            self.go_on_waiting(None, cx);
        }
    }

    /// Applies what was reported before the node started.
    pub(in crate::membership) fn start_discovery(&mut self, cx: &mut Ctx<'_>) {
        if self.discovery.is_resolving() {
            self.expect_members(Duration::MAX, cx);
        }
        self.take_found(cx);
    }

    /// Tries the next addresses if this node is alone.
    pub(in crate::membership) fn on_peers_due(&mut self, cx: &mut Ctx<'_>) {
        if !self.contacts.joined || self.members.group_size() <= 1 {
            let new = self.take_found(cx);
            self.contact_new(&new, cx);
        } else {
            self.members.deadlines.arm(Timer::Peers, cx.now + ALONE_CHECKED_AFTER, cx.now);
        }
    }

    /// Makes as many of the addresses contacts as fit, and returns the new contacts.
    fn take_found(&mut self, cx: &mut Ctx<'_>) -> Vec<SocketAddr> {
        self.members.deadlines.cancel(Timer::Peers);
        let (start, room) = (self.discovery.next.take(), SEEDS_MAX - self.contacts.seeds.len());
        let Some(found) = &self.discovery.found else { return Vec::new() };
        let mut first = 0;
        if found.len() > room {
            first = start.unwrap_or(0) % found.len();
            self.discovery.next = Some(first + room);
            self.members.deadlines.arm(Timer::Peers, cx.now + NEXT_PEERS_AFTER, cx.now);
            if start.is_none() {
                cx.out.notify(Notice::PeersLeftOut { found: found.len(), kept: room });
            }
        }
        let peers: Vec<_> = found[first..].iter().chain(&found[..first]).take(room).copied().collect();
        self.contacts.set_peers(&peers).expect("the addresses are valid, and they fit")
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
    use crate::lan::{Lan, addr, boot};
    use crate::{Command, Config, Node, Readiness, Write};

    /// A cluster of one with a KV key, and node 2, which has joined while its lookup is in progress.
    fn resolving() -> Lan {
        let mut lan = Lan::new(1);
        lan.command(1, Command::Kv(vec![Write::put("limit", "1000")]));
        lan.run(20_000);
        lan.nodes.insert(2, Node::new(boot(2, 1), Config::lan("test"), lan.now).expect("a valid node"));
        lan.command(2, Command::Discovery(Discovery::Started));
        lan.command(2, Command::Join { seeds: vec![] });
        lan
    }

    fn report(lan: &mut Lan, reports: impl IntoIterator<Item = Discovery>) {
        reports.into_iter().for_each(|report| lan.command(2, Command::Discovery(report)));
    }

    fn readiness(lan: &Lan) -> Readiness {
        lan.nodes[&2].readiness(lan.now)
    }

    #[test]
    fn a_join_waits_for_the_lookup_and_then_uses_its_addresses() {
        let mut lan = resolving();
        lan.command(2, Command::SetMeta(b"early".to_vec()));
        lan.run(1_000);
        assert_eq!(lan.nodes[&2].phase(), Phase::Waiting);
        report(&mut lan, [Discovery::Found(vec![addr(2), addr(1)]), Discovery::Complete]);
        lan.run(100);
        assert_eq!(
            lan.nodes[&1].member(crate::NodeId(2)).map(|two| two.meta.to_vec()),
            Some(b"early".to_vec())
        );
    }

    #[test]
    fn a_node_whose_lookup_hangs_or_fails_runs_but_is_not_the_first_member() {
        for failure in [None, Some(Discovery::Failed)] {
            let mut lan = resolving();
            report(&mut lan, failure);
            lan.run(120_000);
            assert_eq!((lan.nodes[&2].phase(), readiness(&lan)), (Phase::Running, Readiness::MetNobody));
            let default = Command::Kv(vec![Write::put("limit", "1").expect(crate::Expect::Nothing)]);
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
    fn an_empty_result_is_believed_after_ten_seconds_even_if_it_is_repeated() {
        let mut lan = resolving();
        for _ in 0..9 {
            report(&mut lan, [Discovery::Found(vec![]), Discovery::Complete]);
            lan.run(1_000);
            assert_eq!(readiness(&lan), Readiness::MetNobody);
        }
        lan.run(12_000);
        assert_eq!(readiness(&lan), Readiness::Ready);
    }

    #[test]
    fn a_node_that_is_alone_tries_all_addresses_of_a_long_list_in_turn() {
        let mut lan = resolving();
        report(&mut lan, [Discovery::Found((3..=250).map(addr).collect()), Discovery::Complete]);
        let mut asked = BTreeSet::new();
        for _ in 0..4 {
            asked.extend(lan.nodes[&2].machines.membership.contacts.all().map(|contact| contact.addr));
            lan.run(5_000);
        }
        assert_eq!(asked.len(), 248);
        let is_report = |(_, notice): &&(u64, Notice<'_>)| matches!(notice, Notice::PeersLeftOut { .. });
        let reports: Vec<_> = lan.notices.iter().filter(is_report).collect();
        assert_eq!(reports, [&(2, Notice::PeersLeftOut { found: 248, kept: 64 })]);
    }

    #[test]
    fn a_leave_ends_a_delayed_join() {
        let mut lan = resolving();
        lan.command(2, Command::Leave { within: Duration::from_secs(1) });
        report(&mut lan, [Discovery::Found(vec![addr(1)]), Discovery::Complete]);
        lan.run(5_000);
        assert_eq!((lan.nodes[&2].phase(), lan.nodes[&1].member_count()), (Phase::Left, 1));
        lan.command(2, Command::Join { seeds: vec![] });
        lan.run(100);
        assert_eq!(lan.nodes[&1].member_count(), 2, "the addresses are kept for the next join");
    }
}
