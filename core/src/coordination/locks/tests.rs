//! Lock tests with a few nodes on a lossless network.

#[cfg(any(clippy, not(debug_assertions)))]
mod model;
mod renewals;
mod restarts;
mod rounds;
mod succession;
mod waits;

use core::time::Duration;
use std::format;
use std::vec::Vec;

use super::counters::Reservation;
use super::coverage::Requester;
use super::table::{Availability, LockTable};
use super::{LockQueue, LockState};
use crate::api::command::Command;
use crate::api::config::{Config, ElectionMode};
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{Kind, LockEntry, LockOp, LockSummary};

fn lease_config() -> Config {
    let mut config = Config::lan("test");
    config.election.mode = ElectionMode::Lease;
    config
}

/// Returns three voters and one non-voter, after the leader's initial wait for unknown locks has passed.
fn cluster() -> Lan {
    cluster_with(&lease_config())
}

fn cluster_with(config: &Config) -> Lan {
    let mut lan = cluster_with_new_roster(config);
    lan.run(32_000);
    lan
}

fn cluster_with_new_roster(config: &Config) -> Lan {
    let mut lan = Lan::with(4, config);
    lan.run(4_000);
    let seat = |id: u64| (NodeId(id), Seat::voter(format!("node-{id}")));
    let roster = Roster { nodes: (1..=3).map(seat).collect(), ..Roster::default() };
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster)));
    lan
}

impl Lan {
    fn lock(&mut self, id: u64, name: &str) {
        self.command(id, Command::Lock(name.into()));
        self.run(20);
    }

    fn unlock(&mut self, id: u64, name: &str) {
        self.command(id, Command::Unlock(name.into()));
        self.run(20);
    }

    /// Returns the id and the token of a lock's holder.
    #[track_caller]
    fn holder(&self, name: &str) -> Option<(u64, u64)> {
        let token = |(id, node): (&u64, &Node)| Some((*id, node.locks().token(name, self.now)?));
        let holders: Vec<_> = self.nodes.iter().filter_map(token).collect();
        assert!(holders.len() <= 1, "{holders:?}");
        holders.first().copied()
    }

    fn lease_owner(&self) -> u64 {
        let leads = |(id, node): (&u64, &Node)| node.election().elected_token(self.now).map(|_| *id);
        self.nodes.iter().find_map(leads).expect("the cluster has a leader")
    }
}

// Rule E21.
#[test]
fn lock_is_granted_in_request_order_with_rising_tokens() {
    let mut lan = cluster();
    for id in [4, 2, 1, 3] {
        lan.lock(id, "x");
    }

    let mut order = Vec::new();
    let mut last = 0;
    while let Some((id, token)) = lan.holder("x") {
        assert!(token > last);
        order.push(id);
        last = token;
        lan.unlock(id, "x");
    }
    assert_eq!(order, [4, 2, 1, 3]);
}

// Rule E36.
#[test]
fn newest_standby_is_preferred_but_the_longest_waiter_gets_every_fourth_grant() {
    let mut lan = cluster();
    for id in [1, 2, 3, 4] {
        lan.command(id, Command::LockAsStandby("x".into()));
        lan.run(20);
    }

    // Each holder queues again, which makes it the newest standby.
    let mut order = Vec::new();
    for _ in 0..5 {
        let (id, _) = lan.holder("x").expect("a standby holds the lock");
        order.push(id);
        lan.unlock(id, "x");
        lan.command(id, Command::LockAsStandby("x".into()));
        lan.run(20);
    }
    assert_eq!(order, [1, 4, 1, 4, 2]);
}

// Rule E36.
#[test]
fn hidden_standby_gets_a_lock_only_if_nobody_else_waits() {
    let mut lan = cluster();
    lan.flag_link(4, true);
    for id in [1, 2, 4] {
        lan.command(id, Command::LockAsStandby("x".into()));
        lan.run(20);
    }

    lan.unlock(1, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(2));

    // A healthy member gets a moment to ask again.
    lan.unlock(2, "x");
    assert_eq!(lan.holder("x"), None);
    lan.run(5_000);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
}

// Rule E36.
#[test]
fn hidden_standby_is_asked_to_yield_once_a_healthy_member_waits() {
    let mut lan = cluster();
    lan.command(4, Command::LockAsStandby("x".into()));
    lan.lock(4, "ordinary");
    lan.flag_link(4, true);
    lan.run(5_000);
    let is_asked = |lan: &Lan, name| lan.nodes[&4].locks().asked_to_yield_at(name).is_some();
    assert!(!is_asked(&lan, "x"));

    let holder = lan.holder("x");
    lan.command(1, Command::LockAsStandby("x".into()));
    lan.lock(1, "ordinary");
    lan.run(60_000);
    assert_eq!((is_asked(&lan, "x"), is_asked(&lan, "ordinary")), (true, false));
    assert_eq!(lan.holder("x"), holder, "only the holder ends its lock");

    lan.command(4, Command::LockAsStandby("x".into()));
    lan.run(20);
    assert_eq!((lan.holder("x").map(|(id, _)| id), is_asked(&lan, "x")), (Some(1), false));
}

// Rule E36.
#[test]
fn hidden_member_keeps_its_place_in_the_queue_of_an_ordinary_lock() {
    let mut lan = cluster();
    lan.flag_link(4, true);
    for id in [1, 4, 2] {
        lan.lock(id, "x");
    }
    lan.unlock(1, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
}

// Rule E36.
#[test]
fn longest_waiter_follows_a_standby_that_has_crashed() {
    let mut lan = cluster();
    for id in [1, 2, 4] {
        lan.command(id, Command::LockAsStandby("x".into()));
        lan.run(20);
    }
    lan.unlock(1, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));

    lan.start(boot(4, lan.now.as_nanos()), &lease_config());
    lan.run(3_000);
    lan.command(4, Command::LockAsStandby("x".into()));

    // A withdrawn request is no release.
    lan.lock(3, "x");
    lan.unlock(3, "x");
    lan.run(19_000);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(2));
}

// Rule E36.
#[test]
fn standby_never_overtakes_an_ordinary_request() {
    let mut lan = cluster();
    lan.lock(1, "x");
    lan.lock(2, "x");
    lan.command(3, Command::LockAsStandby("x".into()));
    lan.run(20);

    lan.unlock(1, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(2));
}

// Rule E24.
#[test]
fn delayed_grant_of_a_replaced_generation_is_ignored() {
    let mut lan = Lan::with(2, &lease_config());
    lan.start_with_seeds(3, boot(3, 1), &lease_config(), &[]);
    lan.run(4_000);

    // The cluster of member 3 has more roster changes, so it wins when the two meet.
    for (id, closed) in [(1, false), (3, true), (3, false), (3, false)] {
        let nodes = [(NodeId(id), Seat::voter(format!("node-{id}")))].into();
        let change = RosterChange::Replace(Roster { nodes, closed, ..Roster::default() });
        lan.event(id, Event::Command(Command::ChangeRoster(change)));
        lan.run(32_000);
    }
    lan.lock(3, "x");

    // Hold back the grant of member 1.
    lan.command(2, Command::Lock("x".into()));
    let mut delayed = Vec::new();
    for _ in 0..20 {
        lan.in_flight.retain(|_, datagram| {
            let is_held_back = datagram.1 == addr(2);
            delayed.extend(is_held_back.then(|| datagram.clone()));
            !is_held_back
        });
        lan.run(1);
    }

    lan.set_broken_links([(1, 2)]);
    lan.command(2, Command::AddPeer(addr(3)));
    while lan.nodes[&2].quorum().generation() != lan.nodes[&3].quorum().generation() {
        assert!(lan.now < Time::from_secs(140), "the clusters do not merge");
        lan.run(1);
    }
    for (from, _, bytes) in &delayed {
        lan.event(2, Event::Datagram { from: *from, bytes });
    }
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(3));
}

// Rule E19.
#[test]
fn holder_keeps_its_lock_when_the_leader_crashes() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    let holder = if leader == 1 { 2 } else { 1 };
    lan.lock(holder, "x");
    lan.lock(4, "x");

    lan.nodes.remove(&leader);
    for _ in 0..400 {
        lan.run(100);
        assert_eq!(lan.holder("x").map(|(id, _)| id), Some(holder), "{:?}", lan.now);
    }

    let crashed = lan.now;
    lan.nodes.remove(&holder);
    // Both crashed voters restart, because the remaining voter has no majority.
    let epoch = lan.now.as_nanos();
    for id in [leader, holder] {
        lan.start(boot(id, epoch), &lease_config());
        let names = (1..=3).map(|id| (NodeId(id), format!("node-{id}")));
        lan.command(id, Command::NameVoters(crate::membership::quorum::Voters::with_ids(names)));
    }

    while lan.holder("x").is_none() && lan.now.since(crashed) < Duration::from_secs(60) {
        lan.run(100);
    }
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
    assert!(lan.now.since(crashed) < Duration::from_secs(60), "{:?}", lan.now.since(crashed));
}

#[test]
#[ignore = "long"]
fn member_keeps_thousand_locks_across_failover() {
    let mut lan = cluster();
    for number in 0..1_000 {
        lan.command(4, Command::Lock(format!("a-lock-of-20-bytes-{number}")));
    }
    lan.run(3_000);

    let held = |lan: &Lan| {
        let locks = lan.nodes[&4].locks();
        locks.own().filter(|(name, _)| locks.token(name, lan.now).is_some()).count()
    };
    assert_eq!(held(&lan), 1_000);

    let leader = lan.lease_owner();
    lan.nodes.remove(&leader);
    lan.notices.clear();
    lan.run(40_000);
    assert_eq!(held(&lan), 1_000);
    let is_lost = |(_, notice): &(u64, Notice<'_>)| {
        matches!(notice, Notice::Lock { state: LockState::Lost { .. }, .. })
    };
    assert!(!lan.notices.iter().any(is_lost));
}

/// Returns a cluster in which member 4 holds `x` and has started to leave, while member 1 waits for `x`.
fn cluster_with_leaving_holder(within_secs: u64) -> Lan {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.lock(1, "x");
    lan.notices.clear();

    lan.command(4, Command::Leave { within: Duration::from_secs(within_secs) });
    let is_lost = |(id, notice): &(u64, Notice<'_>)| {
        *id == 4 && matches!(notice, Notice::Lock { state: LockState::Lost { .. }, .. })
    };
    assert!(lan.notices.iter().any(is_lost));
    lan
}

fn has_departed(lan: &Lan) -> bool {
    lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Departed { .. }))
}

// Rule E19.
#[test]
fn leaving_member_releases_a_lock_when_the_application_unlocks_it() {
    let mut lan = cluster_with_leaving_holder(60);
    lan.run(2_000);
    assert_eq!((lan.holder("x"), has_departed(&lan)), (None, false));
    assert_eq!(lan.refused(4, Command::Lock("y".into())), Rejected::Leaving);

    lan.unlock(4, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(1));
    lan.run(1_000);
    assert!(has_departed(&lan));
}

// Rule E19.
#[test]
fn leave_timeout_does_not_shorten_lock_grace_period() {
    for within_secs in [0, 1, 60] {
        let mut lan = cluster_with_leaving_holder(within_secs);
        lan.run(1_001);
        assert_eq!(has_departed(&lan), within_secs <= 1);

        lan.run(3_990);
        assert_eq!(lan.holder("x"), None, "timeout {within_secs} s");
        lan.run(2_000);
        assert_eq!((lan.holder("x").map(|(id, _)| id), has_departed(&lan)), (Some(1), true));
    }
}

#[test]
fn leaving_leader_passes_its_own_locks_to_waiters_before_stepping_down() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    let other = if leader == 1 { 2 } else { 1 };
    lan.lock(leader, "x");
    lan.lock(other, "x");

    lan.command(leader, Command::Leave { within: Duration::from_secs(1) });
    lan.unlock(leader, "x");
    for _ in 0..60 {
        assert_eq!(lan.holder("x").map(|(id, _)| id), Some(other), "the lock survives the handover");
        lan.run(1_000);
    }
}

// Rule E19.
#[test]
fn leader_without_a_lock_summary_delays_granting_unknown_locks() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    lan.lock(leader, "x");
    let held = lan.holder("x");

    // Reseeding a voter's random number generator makes it drop its summary of held locks.
    for id in (1..=3).filter(|id| *id != leader) {
        lan.event(id, Event::Seed([u8::try_from(id).expect("the id is small"); 32]));
    }
    lan.command(leader, Command::Resign);
    lan.run(3_000);
    assert_eq!(lan.holder("x"), held);

    lan.lock(4, "y");
    lan.lock(4, "x");
    assert!(lan.nodes[&4].locks().is_answered("y"));

    lan.unlock(leader, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
    assert_eq!(lan.holder("y"), None);

    lan.run(21_000);
    assert_eq!(lan.holder("y").map(|(id, _)| id), Some(4));
}

#[test]
fn locks_require_lease_mode_only_on_the_voters() {
    let mut lan = cluster();
    lan.start(boot(9, 1), &Config::lan("test"));
    lan.run(2_000);
    lan.lock(9, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(9));

    let mut lan = Lan::new(2);
    lan.run(1_000);
    assert_eq!(lan.refused(1, Command::Lock("x".into())), Rejected::NoRoster);
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster::of_voters(["node-1", "node-2"]))));
    lan.run(1_000);
    assert_eq!(lan.refused(2, Command::Lock("x".into())), Rejected::NoLeases);
}

#[test]
#[ignore = "long"]
fn sixty_waiters_acquire_lock_in_turn_with_bounded_traffic() {
    let mut lan = cluster();
    for id in 5..=60 {
        lan.start(boot(id, 1), &lease_config());
    }
    lan.run(10_000);
    for id in 1..=60 {
        lan.command(id, Command::Lock("x".into()));
    }
    lan.run(100);

    let messages = lan.kinds[&Kind::Lock];
    lan.run(10_000);
    let messages = lan.kinds[&Kind::Lock] - messages;
    assert!(messages <= 60 * 2 * 5, "one exchange per member and half lease: {messages}");

    for _ in 0..60 {
        let (id, _) = lan.holder("x").expect("the next waiter holds the lock");
        lan.command(id, Command::Unlock("x".into()));
        lan.run(5);
    }
    assert_eq!(lan.holder("x"), None);
}

#[test]
fn any_member_can_page_through_lock_list() {
    let mut lan = cluster();
    for number in 0..100 {
        lan.lock(4, &format!("shard-{number:03}"));
    }
    lan.run(3_000);
    for id in [1, 2, 3] {
        lan.lock(id, "shard-007");
    }

    let other = if lan.lease_owner() == 1 { 2 } else { 1 };
    for requester in [other, lan.lease_owner()] {
        let mut all = Vec::<LockQueue>::new();
        let mut cursor = (std::string::String::new(), 0);
        loop {
            lan.notices.clear();
            lan.command(requester, Command::ListLocks { from: cursor.0.clone(), skip: cursor.1 });
            lan.run(20);
            let list = |(_, notice): &(u64, Notice<'static>)| {
                if let Notice::LockList { lines, .. } = notice { Some(lines.clone()) } else { None }
            };
            let lines = lan.notices.iter().find_map(list).expect("the leader responds");

            let Some(last) = lines.last().map(|line| line.name.clone()) else { break };
            all.extend(lines);
            let seen = all.iter().filter(|line| line.name == last).count();
            cursor = (last, u32::try_from(seen).expect("the queue is short"));
        }

        assert_eq!(all.len(), 103);
        let queue: Vec<_> = all.iter().filter(|line| line.name == "shard-007").collect();
        assert_eq!(queue.iter().map(|line| line.member.0).collect::<Vec<_>>(), [4, 1, 2, 3]);
        assert!(queue[0].token.is_some() && queue[1].token.is_none());
        assert!(queue[0].asked.as_secs() >= 3 && queue[1].asked.as_secs() < 3, "{queue:?}");
    }
}

#[test]
fn concurrent_lists_each_get_their_own_page() {
    let mut lan = cluster();
    for name in ["a", "b", "c"] {
        lan.lock(1, name);
    }
    lan.notices.clear();
    for from in ["c", "a", "b"] {
        lan.command(4, Command::ListLocks { from: from.into(), skip: 0 });
    }
    lan.run(20);

    let page = |(_, notice): &(u64, Notice<'static>)| {
        if let Notice::LockList { from, lines, .. } = notice {
            Some((from.clone(), lines.len()))
        } else {
            None
        }
    };
    let mut pages: Vec<_> = lan.notices.iter().filter_map(page).collect();
    pages.sort();
    assert_eq!(pages, [("a".into(), 3), ("b".into(), 2), ("c".into(), 1)]);
}

#[test]
fn paging_skips_no_entries_when_the_last_listed_lock_is_released() {
    let mut lan = cluster();
    lan.lock(4, "a");
    lan.lock(4, "b");
    lan.lock(1, "b");

    // The previous page ended with the only entry of "a".
    lan.unlock(4, "a");
    lan.run(60_000);
    lan.notices.clear();
    lan.command(4, Command::ListLocks { from: "a".into(), skip: 1 });
    lan.run(20);

    let [(4, Notice::LockList { lines, .. })] = &lan.notices[..] else { panic!("{:?}", lan.notices) };
    let entries: Vec<_> = lines.iter().map(|line| (line.name.as_str(), line.member.0)).collect();
    assert_eq!(entries, [("b", 4), ("b", 1)]);
}

#[test]
#[ignore = "long"]
fn renewals_of_ten_thousand_locks_are_batched() {
    let mut lan = cluster();
    for id in 5..=100 {
        lan.start(boot(id, 1), &lease_config());
    }
    lan.run(10_000);
    for id in 1..=100 {
        for number in 0..100 {
            lan.command(id, Command::Lock(format!("a-lock-of-{id:03}-{number:06}")));
        }
    }
    lan.run(5_000);

    let messages = lan.kinds[&Kind::Lock];
    lan.run(10_000);
    let messages = lan.kinds[&Kind::Lock] - messages;

    assert!(lan.nodes.values().all(|node| {
        node.locks().own().filter(|(name, _)| node.locks().token(name, lan.now).is_some()).count() == 100
    }));
    // A datagram holds 35 names of 20 bytes. The leader's own requests need no datagrams.
    assert!(messages <= 99 * 2 * 4 * 5, "{messages}");
}

/// Lets a majority grant a renewal that covers a request.
fn acknowledge(table: &mut LockTable, requester: Requester, now: Time) {
    table.await_round(requester, false);
    table.coverage.take_covered(table.counters.version(), now);
    table.counters.take_pending(table.counters.version());
}

// Rule E38.
#[test]
fn grant_counts_from_the_covered_request() {
    let mut table = LockTable::default();
    let reservation = Reservation::longest(&lease_config().election);
    table.begin(LOCK_TOKENS, Some(&LockSummary::default()), &lease_config().election, Time::ZERO);
    let [covered, later] = [9, 99].map(|sent| Requester { id: NodeId(1), boot: 1, sent });
    let entry = LockEntry { says: LockOp::Waits, wish: 9, number: 0, age: 0, name: "x" };
    let now = Time::from_nanos(99);

    table.on_request(covered, entry, reservation, now);
    table.grant("x", |_| Availability::Healthy, now);
    acknowledge(&mut table, covered, now);
    table.await_round(later, false);
    table.on_request(later, entry, reservation, now);

    assert_eq!(
        table.grant("x", |_| Availability::Healthy, now).map(|winner| winner.requester),
        Some(covered)
    );
    assert!(table.unclaimed_grants().map(|(requester, _)| requester).eq([covered]));
}

#[test]
fn unlock_of_earlier_request_does_not_release_lock() {
    let mut table = LockTable::default();
    let reservation = Reservation::longest(&lease_config().election);
    table.begin(LOCK_TOKENS, Some(&LockSummary::default()), &lease_config().election, Time::ZERO);
    let requester = Requester { id: NodeId(1), boot: 1, sent: 9 };
    let now = Time::from_nanos(9);
    let entry = |says, requested_at| LockEntry { says, wish: requested_at, number: 0, age: 0, name: "x" };

    assert!(table.on_request(requester, entry(LockOp::Waits, 5), reservation, now).is_some());
    assert_eq!(
        table.grant("x", |_| Availability::Healthy, now),
        None,
        "the voters must count the lock first"
    );
    acknowledge(&mut table, requester, now);
    assert!(table.grant("x", |_| Availability::Healthy, now).is_some());

    assert!(table.on_request(requester, entry(LockOp::Nothing, 4), reservation, now).is_none());
    assert_eq!(table.response(requester, entry(LockOp::Waits, 5)).says, LockOp::Holds);
}

#[test]
fn lock_table_scan_skips_a_held_lock_until_it_expires() {
    let mut table = LockTable::default();
    let reservation = Reservation::longest(&lease_config().election);
    let now = Time::from_nanos(9);
    table.begin(LOCK_TOKENS, None, &lease_config().election, now);

    for (name, says, number) in [("held", LockOp::Holds, 1), ("awaited", LockOp::Waits, 0)] {
        let entry = LockEntry { says, wish: 5, number, age: 0, name };
        table.on_request(Requester { id: NodeId(1), boot: 1, sent: 9 }, entry, reservation, now);
        table.grant(name, |_| Availability::Healthy, now);
    }

    assert_eq!(table.names_to_sweep(now), ["awaited"]);
    assert_eq!(table.names_to_sweep(now + reservation.duration), ["awaited", "held"]);
}

#[test]
fn new_leader_does_not_assume_a_lock_is_free_after_a_withdrawn_request() {
    let mut table = LockTable::default();
    let reservation = Reservation::longest(&lease_config().election);
    table.begin(LOCK_TOKENS, None, &lease_config().election, Time::ZERO);
    let now = Time::from_nanos(9);
    let on_request = |table: &mut LockTable, id, says| {
        let entry = LockEntry { says, wish: 5, number: 0, age: 0, name: "x" };
        table.on_request(Requester { id: NodeId(id), boot: 1, sent: 9 }, entry, reservation, now).is_some()
    };

    assert!(on_request(&mut table, 1, LockOp::Waits) && on_request(&mut table, 2, LockOp::Nothing));
    assert_eq!(
        table.grant("x", |_| Availability::Healthy, now),
        None,
        "a third member may still hold the lock"
    );

    let now = Time::ZERO + reservation.duration;
    table.grant("x", |_| Availability::Healthy, now);
    acknowledge(&mut table, Requester { id: NodeId(1), boot: 1, sent: 9 }, now);
    assert!(table.grant("x", |_| Availability::Healthy, now).is_some(), "all former locks have ended");
}

#[test]
fn frequent_requests_do_not_starve_renewal_of_held_lock() {
    let mut lan = cluster();
    lan.lock(4, "long");
    let held = lan.holder("long");

    for _ in 0..60 {
        lan.lock(4, "short");
        lan.unlock(4, "short");
        lan.run(400);
        assert_eq!(lan.holder("long"), held);
    }
}

// Rule E20.
#[test]
fn request_that_arrives_after_its_unlock_does_not_block_lock() {
    let mut lan = cluster();
    lan.command(4, Command::Lock("x".into()));
    let ((at, number), request) = lan.in_flight.pop_last().expect("the request is in flight");
    lan.in_flight.insert((at + Duration::from_millis(10), number), request);

    lan.unlock(4, "x");
    lan.lock(1, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(1));
}

/// Pauses a node for `millis`. The caller chooses the first event after the pause.
fn pause(lan: &mut Lan, id: u64, millis: u64) {
    let paused = lan.nodes.remove(&id).expect("the node runs");
    lan.run(millis);
    lan.nodes.insert(id, paused);
}

// Rule E19.
#[test]
fn leader_grants_no_locks_after_its_lease_expired_during_a_pause() {
    let leave = Command::Leave { within: Duration::from_secs(1) };
    for event in [Event::Tick, Event::Command(Command::Unlock("held".into())), Event::Command(leave)] {
        for millis in [13_000, 25_000] {
            let mut lan = cluster();
            let leader = lan.lease_owner();
            lan.lock(4, "wanted");
            lan.lock(leader, "wanted");
            lan.lock(leader, "held");
            lan.lock(leader, "kept");

            pause(&mut lan, leader, millis);
            lan.event(leader, event.clone());

            let locks = lan.nodes[&leader].locks();
            assert_eq!(locks.token("wanted", lan.now), None, "{event:?} after {millis} ms");
            let remaining = locks.left("kept", lan.now).unwrap_or_default();
            assert!(
                remaining <= Duration::from_secs(2),
                "{event:?} after {millis} ms renews for {remaining:?}"
            );
        }
    }
}

#[test]
fn lock_keeps_its_grace_period_after_expiring_during_a_pause() {
    let mut lan = cluster();
    lan.lock(4, "x");
    pause(&mut lan, 4, 15_500);
    let sent = lan.kinds[&Kind::Lock];
    lan.event(4, Event::Tick);
    assert_eq!(lan.kinds[&Kind::Lock], sent, "the grace period has not passed");
}

// Rule B24.
#[test]
fn member_can_use_locks_without_a_direct_link_to_the_leader() {
    for (is_outbound_broken, is_inbound_broken) in [(true, true), (true, false), (false, true)] {
        let mut lan = cluster();
        let leader = lan.lease_owner();
        lan.lock(4, "x");
        let held = lan.holder("x");

        if is_outbound_broken {
            lan.broken.push((4, leader));
        }
        if is_inbound_broken {
            lan.broken.push((leader, 4));
        }
        lan.lock(4, "y");
        lan.run(1_500);
        assert_eq!(lan.holder("y").map(|(id, _)| id), Some(4));

        lan.run(40_000);
        assert_eq!(lan.holder("x"), held);
    }
}

// Rule B24.
#[test]
fn lease_can_be_renewed_through_a_forwarding_non_voter() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    lan.broken.extend((1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))));
    for _ in 0..60 {
        lan.run(500);
        assert_eq!(lan.lease_owner(), leader);
    }

    lan.command(leader, Command::Resign);
    lan.run(15_000);
    assert_ne!(lan.lease_owner(), leader);
}

// Rule E23.
#[test]
fn member_that_receives_no_responses_does_not_block_lock() {
    let mut lan = cluster();
    let leader = lan.lease_owner();
    lan.broken.push((leader, 4));
    // Drop forwarded messages too, so that no response takes a detour.
    lan.dropped_kinds.push(Kind::Forwarded);

    lan.lock(4, "x");
    lan.lock(leader, "x");
    lan.run(20_000);
    assert_eq!(lan.holder("x"), None, "the member may have received one of the responses");

    lan.run(10_000);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(leader));

    lan.unlock(leader, "x");
    lan.lock(leader, "x");
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(leader), "the member is skipped");

    lan.unlock(leader, "x");
    lan.broken.clear();
    lan.run(22_000);
    assert_eq!(lan.holder("x").map(|(id, _)| id), Some(4));
}

// Rule B24.
#[test]
fn lock_request_is_not_forwarded_within_two_probed_timeouts() {
    let mut lan = cluster();
    for millis in [100, 200, 400] {
        lan.delay = Duration::from_millis(millis);
        lan.run(15_000);
    }
    lan.delay = Duration::from_millis(1);
    lan.run(1_000);

    lan.kinds.clear();
    lan.dropped_kinds = std::vec![Kind::Lock];
    lan.lock(4, "x");
    lan.run(1_500);
    assert!(lan.kinds[&Kind::Lock] > 1, "the request is repeated");
    assert_eq!(lan.kinds.get(&Kind::Forward), None);
}
