//! Joining through a multicast group: members of one network that were given no address of each other (rule B15).
//!
//! A Join to a group reaches every process that listens there. Each listener decides by itself whether it answers, so that a
//! few do, however many there are. The joiner then joins through the first members that have answered, as through seeds.

use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::contacts::TRIES_MIN;
use crate::api::boot::Phase;
use crate::base::id::{MemberState, NodeId};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::membership::{Members, Membership};
use crate::wire::{Datagram, Header, Join, Message, Swim};

/// The average number of members that answer a Join to a group. In a group of no more members all of them answer.
const ANSWERS: usize = 8;
/// The average number of members of a group that contact their multicast group in one `heal_interval`.
const CALLERS: usize = 3;
/// The most members that a node joins through after one Join to a group. Each of them sends a long answer.
const FOUND_MAX: usize = 3;
/// The most answers that a process uses while it waits for its id. They cost no datagram, and the first ones may come from
/// processes that wait as well.
const FOUND_WAITING_MAX: usize = 32;

/// The number of unknown senders whose multicast Joins arrived recently. When a whole network starts at the
/// same time, no listener knows any member yet, so this is its only estimate of the number of other
/// listeners.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::membership) struct JoinerCount {
    /// The start of the present interval.
    since: Time,
    joins: usize,
    /// The number of Joins in the interval before.
    before: usize,
}

impl JoinerCount {
    /// Counts a Join. Returns the number of Joins in this interval or in the one before, whichever is greater.
    fn count(&mut self, interval: Duration, now: Time) -> usize {
        let age = now.since(self.since);
        if age >= interval {
            self.before = if age < interval * 2 { self.joins } else { 0 };
            (self.since, self.joins) = (now, 0);
        }
        self.joins = self.joins.saturating_add(1);
        self.joins.max(self.before)
    }
}

/// Whether this datagram is a Join that was sent to a group.
pub(in crate::membership) fn is_join_to_group(datagram: &Datagram<'_>) -> bool {
    let mut messages = datagram.messages;
    datagram.header.receiver == NodeId::NOBODY
        && matches!(messages.next(), Some(Ok(Message::Swim(Swim::Join(Join { cookie: Join::TO_GROUP, .. })))))
}

impl Members {
    /// Returns whether this node contacts the multicast group in this healing round. A few members on each
    /// side of a partition are enough.
    pub(in crate::membership) fn is_caller(&mut self) -> bool {
        let members = self.table.live();
        members <= CALLERS || self.rng.below(members) < CALLERS
    }

    /// Whether this header is that of a member as this node holds it.
    fn knows(&self, header: &Header, from: SocketAddr) -> bool {
        self.table.get(header.sender).is_some_and(|entry| {
            entry.state() == MemberState::Alive
                && entry.incarnation() == header.incarnation
                && entry.is_alone(header.boot)
                && entry.addr() == Some(from)
        })
    }
}

impl Membership {
    /// Sends a Join to a group, and another one to each member that was found there and whose answer may be lost: it knows this
    /// node by now, so it does not answer through the group.
    pub(in crate::membership) fn call_group(&mut self, group: SocketAddr, cx: &mut Ctx<'_>) {
        let joins = self.members.phase == Phase::Running && !self.contacts.joined;
        let found = &mut self.contacts.found;
        found.contacts.retain(|contact| joins && contact.echoed && contact.tries < TRIES_MIN);
        let most = if self.members.phase == Phase::Waiting { FOUND_WAITING_MAX } else { FOUND_MAX };
        found.room = most.saturating_sub(found.contacts.len());
        let again = found.contacts.clone();
        self.write_join(group, Join::TO_GROUP, cx);
        again.iter().for_each(|contact| self.send_join(contact.addr, contact.cookie, cx));
    }

    /// Whether this node ignores a datagram because it is a Join to a group that others answer, or that needs no answer: the
    /// sender is this node itself, or a member that this node knows, which looks for members that it has lost.
    pub(crate) fn leaves_to_others(
        &mut self,
        datagram: &Datagram<'_>,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> bool {
        if !is_join_to_group(datagram) {
            return false;
        }
        let header = &datagram.header;
        let is_own = (header.sender, header.boot) == (self.members.own.id, self.members.own.boot())
            && header.incarnation <= self.members.own.incarnation();
        is_own || self.members.knows(header, from) || !self.is_chosen(cx)
    }

    /// Draws whether this node answers a Join to a group, so that [`ANSWERS`] of all listeners do.
    fn is_chosen(&mut self, cx: &Ctx<'_>) -> bool {
        let joins = self.strangers.count(cx.config.membership.join_interval, cx.now);
        let listeners = joins.max(self.members.table.live());
        listeners <= ANSWERS || self.members.rng.below(listeners) < ANSWERS
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;
    use crate::api::command::Command;
    use crate::api::event::Event;
    use crate::config::Config;
    use crate::lan::{Lan, addr, boot};
    use crate::node::Node;
    use crate::wire::Kind;

    const GROUP: &str = "239.1.2.3:7000";

    fn start(lan: &mut Lan, id: u64, config: &Config) {
        let node = Node::new(boot(id, 1), config.clone(), lan.now).expect("a good configuration");
        lan.nodes.insert(id, node);
        lan.command(id, Command::Join { seeds: vec![GROUP.parse().expect("an address")] });
    }

    fn lan_of(members: u64) -> Lan {
        let mut lan = Lan::new(0);
        (1..=members).for_each(|id| start(&mut lan, id, &Config::lan("test")));
        lan.run(5_000);
        lan
    }

    fn sent(lan: &Lan, kind: Kind) -> u64 {
        lan.kinds.get(&kind).copied().unwrap_or(0)
    }

    #[test]
    fn nodes_that_know_only_a_group_find_each_other() {
        let mut lan = Lan::new(0);
        (1..=5).for_each(|id| start(&mut lan, id, &Config::lan("test")));
        lan.run(2_000);
        assert!(lan.nodes.values().all(|node| node.member_count() == 5), "{:?}", lan.states(1));
    }

    // Rule B15.
    #[test]
    #[ignore = "long"]
    fn in_a_small_group_all_answer_and_in_a_large_one_a_few() {
        for (members, answers) in [(2, 2..=2), (8, 8..=8), (100, 1..=20)] {
            let mut lan = lan_of(members);
            let before = sent(&lan, Kind::JoinEcho);
            start(&mut lan, 200, &Config::lan("test"));
            lan.run(10);
            let echoes = sent(&lan, Kind::JoinEcho) - before;
            assert!(answers.contains(&echoes), "{echoes} of {members} answer");
        }
    }

    #[test]
    fn a_node_joins_through_a_few_of_those_that_answer() {
        let mut lan = lan_of(8);
        let before = sent(&lan, Kind::JoinAnswer);
        start(&mut lan, 9, &Config::lan("test"));
        lan.run(2_000);
        assert_eq!(sent(&lan, Kind::JoinAnswer) - before, FOUND_MAX as u64);
        assert_eq!(lan.nodes[&9].member_count(), 9);
    }

    #[test]
    fn a_member_that_looks_for_lost_ones_is_not_answered_by_those_that_know_it() {
        let mut lan = lan_of(8);
        let before = [Kind::Join, Kind::JoinEcho].map(|kind| sent(&lan, kind));
        lan.run(60_000);
        let [joins, echoes] = [Kind::Join, Kind::JoinEcho].map(|kind| sent(&lan, kind));
        assert!((6..40).contains(&(joins - before[0])), "{} Joins in six rounds", joins - before[0]);
        assert_eq!(echoes, before[1]);
    }

    #[test]
    #[ignore = "long"]
    fn an_id_in_use_is_noticed_through_a_group() {
        // Rule A2a.
        for members in [2, 100] {
            let mut lan = lan_of(members);
            let other = crate::Boot { addr: addr(200), seed: [77; 32], ..boot(2, 7) };
            let other = Node::new(other, Config::lan("test"), lan.now).expect("a good configuration");
            lan.nodes.insert(200, other);
            lan.command(200, Command::Join { seeds: vec![GROUP.parse().expect("an address")] });
            lan.run(5_000);
            assert_eq!(lan.nodes[&200].phase(), Phase::Waiting, "{members} members");
        }
    }

    #[test]
    fn the_first_node_of_a_network_is_alone_and_reports_no_failure() {
        let mut lan = lan_of(1);
        assert!(lan.nodes[&1].phase() == Phase::Running && !lan.nodes[&1].is_joined());
        lan.command(1, Command::Broadcast(crate::Broadcast::new("news", "hello")));
        lan.run(60_000);
        let is_failure = |notice: &_| matches!(notice, crate::Notice::SeedSilent { .. });
        assert!(!lan.notices.iter().any(|(_, notice)| is_failure(notice)), "{:?}", lan.notices);
        start(&mut lan, 2, &Config::lan("test"));
        lan.run(1_000);
        assert_eq!(lan.nodes[&1].member_count(), 2);
    }

    #[test]
    fn clusters_that_share_a_group_do_not_answer_each_other() {
        let mut lan = lan_of(3);
        let before = sent(&lan, Kind::JoinEcho);
        start(&mut lan, 4, &Config::lan("another"));
        lan.run(5_000);
        assert_eq!(sent(&lan, Kind::JoinEcho), before);
        assert_eq!(lan.nodes[&4].member_count(), 1);
    }

    #[test]
    fn of_a_flood_of_strangers_a_listener_answers_few() {
        let mut strangers = JoinerCount::default();
        let second = Duration::from_secs(1);
        let at = |millis: u64| Time::from_millis(10_000 + millis);
        assert_eq!((1..=1_000).map(|_| strangers.count(second, at(0))).max(), Some(1_000));
        assert_eq!(strangers.count(second, at(1_500)), 1_000, "as many as in the interval before");
        assert_eq!(strangers.count(second, at(9_000)), 1);
    }

    // Rule B15.
    #[test]
    fn forged_answers_to_a_join_to_a_group_draw_a_few_joins() {
        // Rule F6: the sources are forged, and each is another victim.
        let mut lan = lan_of(1);
        lan.wires.clear();
        let node = &lan.nodes[&1];
        let (receiver, seen) = (node.id(), node.addr());
        let before = sent(&lan, Kind::Join);
        for victim in 10..100 {
            let echo = crate::wire::JoinEcho { cookie: 7, seen, name: crate::wire::NameState::Unknown };
            let incarnation = crate::base::id::Incarnation::first(1);
            let (sender, receiver) = (victim, receiver.0);
            let bytes =
                crate::membership::tests::support::letter(sender, incarnation, 9, receiver, &[echo.into()]);
            lan.event(1, Event::Datagram { from: addr(victim), bytes: &bytes });
        }
        assert_eq!(sent(&lan, Kind::Join) - before, FOUND_MAX as u64);
        let victims: Vec<_> = lan.wires.values().map(|(_, to, _)| *to).collect();
        assert_eq!(victims.len(), FOUND_MAX);
    }

    #[test]
    fn a_node_that_waits_for_its_id_ignores_answers_above_the_limit() {
        let mut lan = Lan::new(0);
        start(&mut lan, 1, &Config::lan("test"));
        assert_eq!(lan.nodes[&1].phase(), Phase::Waiting);
        let mut contacts = lan.nodes[&1].machines().membership.contacts.clone();
        assert_eq!((10..100).filter(|id| contacts.take_found(addr(*id))).count(), FOUND_WAITING_MAX);
    }
}
