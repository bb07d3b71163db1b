//! Joining through a multicast group, for members on one network that have no seeds (rule B15).
//!
//! A multicast Join reaches every listener. Each listener decides at random whether to respond, so that only
//! a few do, regardless of the cluster size. The joiner then uses the first responders as seeds.

use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;

use super::join_targets::TRIES_MIN;
use crate::api::boot::Phase;
use crate::base::id::{MemberState, NodeId};
use crate::base::time::Time;
use crate::membership::swim::{Members, Membership};
use crate::transport::context::Ctx;
use crate::wire::{Datagram, Header, Join, Message, Swim};

/// The average number of responses to a multicast Join. Up to this cluster size, every member responds.
const EXPECTED_RESPONSES: usize = 8;
/// The average number of members that contact the multicast group per `heal_interval`.
const EXPECTED_HEALERS: usize = 3;
/// The maximum number of responders to join through per multicast Join. Each of them sends a large
/// JoinAnswer.
const RESPONDERS_MAX: usize = 3;
/// The maximum number of accepted responses to a multicast Join before this node has claimed its id. The
/// limit is high because the first responders may not have claimed their ids either, and because these
/// responses cause no further traffic.
const RESPONDERS_WAITING_MAX: usize = 32;

/// The number of unknown senders whose multicast Joins arrived recently. When a whole network starts at the
/// same time, no listener knows any member yet, so this is its only estimate of the number of other
/// listeners.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct JoinerCount {
    /// The start of the current interval.
    since: Time,
    joins: usize,
    /// The number of Joins in the previous interval.
    before: usize,
}

impl JoinerCount {
    /// Counts a Join. Returns the count of the current or the previous interval, whichever is greater.
    fn count(&mut self, interval: Duration, now: Time) -> usize {
        let age = now.since(self.since);
        if age >= interval {
            self.before = if age < interval * 2 { self.joins } else { 0 };
            self.since = now;
            self.joins = 0;
        }
        self.joins = self.joins.saturating_add(1);
        self.joins.max(self.before)
    }
}

/// Returns whether a datagram is a multicast Join.
pub(in crate::membership::swim) fn is_multicast_join(datagram: &Datagram<'_>) -> bool {
    let mut messages = datagram.messages;
    datagram.header.receiver == NodeId::NOBODY
        && matches!(messages.next(), Some(Ok(Message::Swim(Swim::Join(Join { cookie: Join::TO_GROUP, .. })))))
}

impl Members {
    /// Returns whether this node contacts the multicast group in this healing round. A few members on each
    /// side of a partition are enough.
    pub(in crate::membership::swim) fn draw_multicast_healing(&mut self) -> bool {
        let members = self.table.live();
        members <= EXPECTED_HEALERS || self.rng.below(members) < EXPECTED_HEALERS
    }

    /// Returns whether the header and source address match an Alive member's entry.
    fn is_known_sender(&self, header: &Header, from: SocketAddr) -> bool {
        self.table.get(header.sender).is_some_and(|entry| {
            entry.state() == MemberState::Alive
                && entry.incarnation() == header.incarnation
                && entry.is_only_known_boot(header.boot)
                && entry.addr() == Some(from)
        })
    }
}

impl Membership {
    /// Sends a multicast Join, and a unicast retry to each earlier responder whose JoinAnswer may have been
    /// lost. Such a responder already knows this node, so it ignores the multicast Join.
    pub(in crate::membership::swim) fn send_multicast_join(&mut self, group: SocketAddr, cx: &mut Ctx<'_>) {
        let is_joining = self.members.phase == Phase::Running && !self.join_targets.joined;
        let found = &mut self.join_targets.found;
        found
            .join_targets
            .retain(|join_target| is_joining && join_target.awaits_answer && join_target.tries < TRIES_MIN);
        let limit =
            if self.members.phase == Phase::Waiting { RESPONDERS_WAITING_MAX } else { RESPONDERS_MAX };
        found.remaining = limit.saturating_sub(found.join_targets.len());

        let retries = found.join_targets.clone();
        self.write_join(group, Join::TO_GROUP, cx);
        for join_target in &retries {
            self.send_join(join_target.addr, join_target.cookie, cx);
        }
    }

    /// Returns whether a datagram is a multicast Join that this node ignores. The node ignores its own Joins,
    /// Joins that known members send to heal partitions, and Joins that it randomly decides not to answer.
    pub(crate) fn ignores_multicast_join(
        &mut self,
        datagram: &Datagram<'_>,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> bool {
        if !is_multicast_join(datagram) {
            return false;
        }

        let header = &datagram.header;
        let is_own = (header.sender, header.boot) == (self.members.local.id, self.members.local.boot())
            && header.incarnation <= self.members.local.incarnation();
        is_own || self.members.is_known_sender(header, from) || !self.draw_response(cx)
    }

    /// Decides at random whether to respond to a multicast Join, so that about [`EXPECTED_RESPONSES`]
    /// listeners respond.
    fn draw_response(&mut self, cx: &Ctx<'_>) -> bool {
        let joins = self.joiner_count.count(cx.config.membership.join_interval, cx.now);
        let listeners = joins.max(self.members.table.live());
        listeners <= EXPECTED_RESPONSES || self.members.rng.below(listeners) < EXPECTED_RESPONSES
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;
    use crate::api::command::Command;
    use crate::api::config::Config;
    use crate::api::event::Event;
    use crate::node::Node;
    use crate::tests::lan::{Lan, addr, boot};
    use crate::wire::Kind;

    const GROUP: &str = "239.1.2.3:7000";

    fn start(lan: &mut Lan, id: u64, config: &Config) {
        let node = Node::new(boot(id, 1), config.clone(), lan.now).expect("a valid configuration");
        lan.nodes.insert(id, node);
        lan.command(id, Command::Join { seeds: vec![GROUP.parse().expect("an address")] });
    }

    fn lan_of(members: u64) -> Lan {
        let mut lan = Lan::new(0);
        for id in 1..=members {
            start(&mut lan, id, &Config::lan("test"));
        }
        lan.run(5_000);
        lan
    }

    fn sent(lan: &Lan, kind: Kind) -> u64 {
        lan.kinds.get(&kind).copied().unwrap_or(0)
    }

    #[test]
    fn nodes_discover_each_other_through_multicast() {
        let mut lan = Lan::new(0);
        for id in 1..=5 {
            start(&mut lan, id, &Config::lan("test"));
        }
        lan.run(2_000);
        assert!(lan.nodes.values().all(|node| node.member_count() == 5), "{:?}", lan.states(1));
    }

    // Rule B15.
    #[test]
    #[ignore = "long"]
    fn responses_to_multicast_join_are_bounded_in_large_cluster() {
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
    fn node_joins_through_limited_number_of_responders() {
        let mut lan = lan_of(8);
        let before = sent(&lan, Kind::JoinAnswer);
        start(&mut lan, 9, &Config::lan("test"));
        lan.run(2_000);
        assert_eq!(sent(&lan, Kind::JoinAnswer) - before, RESPONDERS_MAX as u64);
        assert_eq!(lan.nodes[&9].member_count(), 9);
    }

    #[test]
    fn multicast_join_from_known_member_is_ignored() {
        let mut lan = lan_of(8);
        let before = [Kind::Join, Kind::JoinEcho].map(|kind| sent(&lan, kind));
        lan.run(60_000);
        let [joins, echoes] = [Kind::Join, Kind::JoinEcho].map(|kind| sent(&lan, kind));
        assert!((6..40).contains(&(joins - before[0])), "{} Joins in six rounds", joins - before[0]);
        assert_eq!(echoes, before[1]);
    }

    #[test]
    #[ignore = "long"]
    fn id_in_use_is_detected_through_multicast() {
        // Rule A2a.
        for members in [2, 100] {
            let mut lan = lan_of(members);
            let other = crate::api::boot::Boot { addr: addr(200), seed: [77; 32], ..boot(2, 7) };
            let other = Node::new(other, Config::lan("test"), lan.now).expect("a valid configuration");
            lan.nodes.insert(200, other);
            lan.command(200, Command::Join { seeds: vec![GROUP.parse().expect("an address")] });
            lan.run(5_000);
            assert_eq!(lan.nodes[&200].phase(), Phase::Waiting, "{members} members");
        }
    }

    #[test]
    fn first_node_does_not_report_silent_multicast_group() {
        let mut lan = lan_of(1);
        assert!(lan.nodes[&1].phase() == Phase::Running && !lan.nodes[&1].is_joined());
        lan.command(1, Command::Broadcast(crate::api::command::Broadcast::new("news", "hello")));
        lan.run(60_000);
        let is_failure = |notice: &_| matches!(notice, crate::api::notice::Notice::SeedSilent { .. });
        assert!(!lan.notices.iter().any(|(_, notice)| is_failure(notice)), "{:?}", lan.notices);

        start(&mut lan, 2, &Config::lan("test"));
        lan.run(1_000);
        assert_eq!(lan.nodes[&1].member_count(), 2);
    }

    #[test]
    fn clusters_that_share_multicast_group_ignore_each_other() {
        let mut lan = lan_of(3);
        let before = sent(&lan, Kind::JoinEcho);
        start(&mut lan, 4, &Config::lan("another"));
        lan.run(5_000);
        assert_eq!(sent(&lan, Kind::JoinEcho), before);
        assert_eq!(lan.nodes[&4].member_count(), 1);
    }

    #[test]
    fn multicast_joins_are_remembered_for_two_intervals() {
        let mut joiner_count = JoinerCount::default();
        let second = Duration::from_secs(1);
        let at = |millis: u64| Time::from_millis(10_000 + millis);
        assert_eq!((1..=1_000).map(|_| joiner_count.count(second, at(0))).max(), Some(1_000));
        assert_eq!(joiner_count.count(second, at(1_500)), 1_000, "as many as in the interval before");
        assert_eq!(joiner_count.count(second, at(9_000)), 1);
    }

    // Rule B15.
    #[test]
    fn forged_multicast_responses_trigger_limited_number_of_joins() {
        // Rule F6: each echo has the spoofed source address of a different victim.
        let mut lan = lan_of(1);
        lan.in_flight.clear();
        let node = &lan.nodes[&1];
        let receiver = node.id();
        let seen = node.addr();
        let before = sent(&lan, Kind::Join);

        for victim in 10..100 {
            let echo = crate::wire::JoinEcho { cookie: 7, seen, name: crate::wire::NameState::Unknown };
            let incarnation = crate::base::id::Incarnation::first(1);
            let sender = victim;
            let receiver = receiver.0;
            let bytes = crate::membership::swim::tests::support::forged_datagram(
                sender,
                incarnation,
                9,
                receiver,
                &[echo.into()],
            );
            lan.event(1, Event::Datagram { from: addr(victim), bytes: &bytes });
        }

        assert_eq!(sent(&lan, Kind::Join) - before, RESPONDERS_MAX as u64);
        let victims: Vec<_> = lan.in_flight.values().map(|(_, to, _)| *to).collect();
        assert_eq!(victims.len(), RESPONDERS_MAX);
    }

    #[test]
    fn waiting_node_ignores_multicast_responses_above_limit() {
        let mut lan = Lan::new(0);
        start(&mut lan, 1, &Config::lan("test"));
        assert_eq!(lan.nodes[&1].phase(), Phase::Waiting);
        let mut join_targets = lan.nodes[&1].subsystems().membership.join_targets.clone();
        assert_eq!(
            (10..100).filter(|id| join_targets.accept_multicast_responder(addr(*id))).count(),
            RESPONDERS_WAITING_MAX
        );
    }
}
