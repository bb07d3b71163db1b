//! Claiming and keeping an id, with forged datagrams from other processes that use it.

use core::time::Duration;

use super::support::{converged, forged_datagram, table};
use crate::api::command::{Answer as CommandResult, Command};
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, Rank};
use crate::membership::swim::updates::accusation_of;
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Ask, Claim, Join, Kind, Ping, Record, RecordFields, Swim, Verdict};

/// The rank of a duplicate of member 2 at address 9. It wins against every real process.
const DUPLICATE: Rank = Rank { seniority: 0, draws: 0, boot: 8 };

fn count(lan: &Lan, kind: Kind) -> u64 {
    lan.kinds.get(&kind).copied().unwrap_or(0)
}

// Rule A2b.
#[test]
fn leaving_node_ignores_challenges() {
    let mut lan = Lan::new(3);
    lan.run(2_000);

    let ask = Ask { id: NodeId(2), nonce: 77, rank: DUPLICATE };
    let challenge = forged_datagram(2, Incarnation::default(), DUPLICATE.boot, 2, &[ask.into()]);
    let answered = |lan: &mut Lan| {
        let before = count(lan, Kind::Claim);
        lan.event(2, Event::Datagram { from: addr(9), bytes: &challenge });
        count(lan, Kind::Claim) - before
    };
    assert_eq!(answered(&mut lan), 1);

    lan.inbound_blocked = vec![1, 3];
    lan.command(2, Command::Leave { within: Duration::from_secs(5) });
    assert_eq!((lan.nodes[&2].phase(), answered(&mut lan)), (Phase::Leaving, 0));
}

// Rule A1.
#[test]
fn accusation_omits_the_boot_number_for_an_incarnation_known_only_second_hand() {
    let mut lan = Lan::new(3);
    lan.run(2_000);
    let before = lan.nodes[&2].incarnation();
    let original_boot = lan.nodes[&2].boot();
    let accused_boot =
        |lan: &Lan| accusation_of(table(lan, 1).get(NodeId(2)).expect("the member is known")).boot;
    assert_eq!(accused_boot(&lan), original_boot, "by its record");

    let ping = Ping { seq: 1, roots: lan.nodes[&2].roots(), kv: None };
    let from_duplicate = forged_datagram(2, before.next(), DUPLICATE.boot, 1, &[ping.into()]);
    lan.event(1, Event::Datagram { from: addr(9), bytes: &from_duplicate });
    assert_eq!(accused_boot(&lan), DUPLICATE.boot, "by its header");

    let alive = Verdict {
        id: NodeId(2),
        incarnation: before.next().next(),
        state: MemberState::Alive,
        removed: false,
        age: 0,
        author: NodeId::NOBODY,
    };
    let gossip = forged_datagram(3, lan.nodes[&3].incarnation(), lan.nodes[&3].boot(), 1, &[alive.into()]);
    lan.event(1, Event::Datagram { from: addr(3), bytes: &gossip });
    assert_eq!(accused_boot(&lan), 0, "the incarnation is known only second-hand");

    lan.run(2_000);
    assert_eq!(lan.nodes[&2].boot(), original_boot, "member 2 does not reseed");
    assert!(lan.nodes[&2].incarnation() > before && lan.has_converged());
}

// Rule A2c.
#[test]
fn member_periodically_checks_for_a_clone_of_itself() {
    let mut lan = Lan::new(3);
    lan.run(30_000);
    let before = count(&lan, Kind::Ask);
    lan.run(60_000);
    let challenges = count(&lan, Kind::Ask) - before;
    // Each challenge counts twice, because a member relays it.
    assert!(
        (3 * 10..=3 * 14).contains(&challenges),
        "{challenges} challenges from three members in six intervals"
    );
}

/// Returns the cookie that is in flight to address 9.
fn cookie_in_flight(lan: &Lan) -> Option<u64> {
    let (_, _, bytes) = lan.in_flight.values().find(|(_, to, _)| *to == addr(9))?;
    let mut datagram = wire::open(bytes, wire::cluster_tag("test")).expect("a valid datagram");
    match datagram.messages.next()? {
        Ok(Message::Swim(Swim::JoinEcho(echo))) => Some(echo.cookie),
        _ => None,
    }
}

/// Runs until a member relays node 2's challenge to address 9. Returns that member and the nonce.
fn relayed_challenge(lan: &mut Lan) -> Option<(u64, u64)> {
    for _ in 0..2_000 {
        lan.run(1);
        for (from, to, bytes) in lan.in_flight.values().filter(|(_, to, _)| *to == addr(9)) {
            let member = [1, 3].into_iter().find(|id| addr(*id) == *from);
            let datagram = wire::open(bytes, wire::cluster_tag("test")).expect("a valid datagram");
            for message in datagram.messages {
                if let (Some(member), Ok(Message::Swim(Swim::Ask(ask)))) = (member, message) {
                    assert_eq!((ask.id, *to), (NodeId(2), addr(9)));
                    return Some((member, ask.nonce));
                }
            }
        }
    }
    None
}

#[test]
fn challenge_is_not_relayed_after_late_wake_up() {
    // Rules A2b and B7: the challenger may have exited during the pause, and a successor may have its id and
    // address.
    let mut lan = Lan::new(3);
    lan.run(2_000);
    let incarnation = lan.nodes[&2].incarnation();
    let boot = lan.nodes[&2].boot();
    let ask = Ask { id: NodeId(2), nonce: 77, rank: Rank { boot, ..DUPLICATE } };
    let challenge = forged_datagram(2, incarnation, boot, 3, &[ask.into()]);

    let relayed_challenge = |lan: &mut Lan| {
        lan.in_flight.clear();
        lan.event(3, Event::Datagram { from: addr(2), bytes: &challenge });
        let messages = lan.in_flight.values().filter(|(from, to, _)| (*from, *to) == (addr(3), addr(2)));
        let is_match = |bytes: &[u8]| {
            let datagram = wire::open(bytes, wire::cluster_tag("test")).expect("a valid datagram");
            let mut messages = datagram.messages;
            messages.any(|message| matches!(message, Ok(Message::Swim(Swim::Ask(Ask { nonce: 77, .. })))))
        };
        messages.filter(|(_, _, bytes)| is_match(bytes)).count()
    };

    assert_eq!(relayed_challenge(&mut lan), 1);

    lan.now = lan.now + Duration::from_secs(10);
    assert_eq!(relayed_challenge(&mut lan), 0, "member 3 was paused");
    lan.event(3, Event::Tick);
    assert_eq!(relayed_challenge(&mut lan), 0, "queued datagrams may still be stale");

    lan.run(1_500);
    assert_eq!(relayed_challenge(&mut lan), 1, "relaying resumes after a second");
}

// Rule A2b.
#[test]
fn duplicate_is_challenged_through_member_that_reported_it() {
    let mut lan = Lan::new(3);
    lan.run(2_000);

    let incarnation = Incarnation::first(lan.nodes[&2].incarnation().epoch + 50);
    let fields = RecordFields {
        rank: DUPLICATE,
        shared: Config::lan("test").shared_digest(),
        name: "twin",
        ..RecordFields::new(NodeId(2), incarnation, addr(9))
    };
    let record = fields.encode();

    let update =
        forged_datagram(2, incarnation, DUPLICATE.boot, 3, &[Alive(Record::trusted(&record)).into()]);
    lan.event(3, Event::Datagram { from: addr(9), bytes: &update });
    let cookie = cookie_in_flight(&lan).expect("a new address is sent a cookie first");

    let join = Join { cookie, cluster: "test", record: Record::trusted(&record) };
    let join = forged_datagram(2, incarnation, DUPLICATE.boot, 3, &[join.into()]);
    lan.event(3, Event::Datagram { from: addr(9), bytes: &join });

    let (member, nonce) = relayed_challenge(&mut lan).expect("a member has relayed the challenge");
    let claim = Claim { id: NodeId(2), nonce, rank: DUPLICATE };
    let answer = forged_datagram(2, incarnation, DUPLICATE.boot, member, &[claim.into()]);
    lan.event(member, Event::Datagram { from: addr(9), bytes: &answer });
    lan.run(2);

    assert_eq!(lan.nodes[&2].phase(), Phase::Ended);
    assert!(lan.notices.contains(&(2, Notice::IdentityConflict { other: DUPLICATE.boot, stopped: true })));
}

// Rule A2a.
#[test]
fn node_waiting_for_its_id_admits_no_joiners() {
    let mut lan = Lan::new(0);
    let config = Config::lan("test");
    lan.start(boot(2, 1), &config);
    lan.run(10);
    lan.start(boot(1, 1), &config);
    lan.command(1, Command::AddPeer(addr(2)));

    // Member 2 waits until it repeats its first Join.
    lan.run(10);
    assert_eq!(lan.nodes[&2].phase(), Phase::Waiting);
    assert!(count(&lan, Kind::JoinEcho) > 0 && count(&lan, Kind::JoinAnswer) == 0);
    assert!(table(&lan, 2).get(NodeId(1)).is_none());

    lan.run(5_000);
    assert_eq!(lan.states(2).len(), 2, "member 2 has joined");
}

// Rule A2c.
#[test]
fn reseed_changes_random_numbers() {
    let next_random = |seed| {
        let mut lan = Lan::new(2);
        lan.run(2_000);
        lan.event(2, Event::Seed([seed; 32]));
        lan.nodes[&2].subsystems().membership.members.rng.clone().next_u64()
    };
    assert_ne!(next_random(1), next_random(2));
}

#[test]
fn cluster_converges_after_a_restored_node_publishes_a_conflicting_record() {
    let mut lan = Lan::new(3);
    lan.run(3_000);
    let saved = lan.nodes[&2].clone();
    lan.command(2, Command::SetMeta(vec![9; 9]));
    lan.run(2_000);

    lan.nodes.insert(2, saved);
    // Of two records with the same incarnation, the other members keep the one with the greater bytes.
    lan.command(2, Command::SetMeta(vec![2; 9]));
    lan.run(30_000);

    assert!(lan.has_converged());
    let seen = |id| lan.nodes[&id].member(NodeId(2)).expect("the member is known").meta.to_vec();
    assert_eq!([seen(1), seen(2), seen(3)], [vec![2; 9], vec![2; 9], vec![2; 9]]);
}

// Rule A2c.
#[test]
fn duplicate_process_notices_are_limited_per_minute() {
    let mut lan = Lan::new(2);
    lan.run(3_000);

    let mut conflicts = |boots: core::ops::Range<u64>| {
        let before = lan.notices.len();
        for boot in boots {
            let ask = Ask { id: NodeId(1), nonce: boot, rank: Rank { boot, ..DUPLICATE } };
            let bytes = forged_datagram(50, Incarnation::first(1), 99, 1, &[ask.into()]);
            lan.event(1, Event::Datagram { from: addr(200), bytes: &bytes });
        }

        let is_conflict = |(_, notice): &&(u64, Notice<'_>)| {
            matches!(notice, Notice::IdentityConflict { stopped: false, .. })
        };
        let conflicts = lan.notices[before..].iter().filter(is_conflict).count();
        lan.run(60_000);
        conflicts
    };

    assert_eq!([1_000..1_100, 2_000..2_100].map(&mut conflicts), [8, 8]);
}

#[test]
fn node_seen_at_an_unexpected_address_checks_for_a_clone() {
    // Rule A2c: member 2's echo reports the address at which it observed member 1.
    let challenges = |seen| {
        let mut lan = Lan::new(3);
        lan.run(5_000);
        let before = count(&lan, Kind::Ask);
        let echo = wire::JoinEcho { cookie: 7, seen, name: wire::NameState::Unknown };
        let two = &lan.nodes[&2];
        let bytes = forged_datagram(2, two.incarnation(), two.boot(), 1, &[echo.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        count(&lan, Kind::Ask) - before
    };

    assert_eq!([addr(1), addr(9)].map(challenges), [0, 1]);
}

#[test]
fn node_raises_its_epoch_above_that_of_a_reported_predecessor() {
    // Rule A1: the verdict concerns a predecessor with a higher epoch, which this process does not know of.
    let mut lan = Lan::new(3);
    lan.run(3_000);

    let id = NodeId(1);
    let author = NodeId(3);
    for state in [MemberState::Down, MemberState::Alive] {
        let reported = Incarnation::first(lan.nodes[&1].incarnation().epoch + 5);
        let verdict = Verdict { id, incarnation: reported, state, removed: false, age: 0, author };
        let two = &lan.nodes[&2];
        let bytes = forged_datagram(2, two.incarnation(), two.boot(), 1, &[verdict.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        // A process that is reported as Alive is first challenged for one second.
        lan.run(if state == MemberState::Alive { 1_000 } else { 0 });
        let moved = lan.nodes[&1].incarnation();
        assert!(moved > reported, "{moved}");
    }

    lan.run(3_000);
    assert!(lan.has_converged());
    assert_eq!(lan.states(2), lan.states(3));
}

#[test]
fn broadcast_sequence_restarts_at_1_in_new_epoch() {
    let mut lan = Lan::new(3);
    lan.run(3_000);
    let broadcast = |lan: &mut Lan| {
        lan.command(1, Command::Broadcast(crate::api::command::Broadcast::new("a", vec![1])));
        lan.run(1_000);
        let Some((_, Ok(CommandResult::Sent(id)))) = lan.answers.pop() else {
            panic!("the broadcast is accepted")
        };
        (id.epoch, id.seq)
    };

    let first = lan.nodes[&1].incarnation();
    assert_eq!([broadcast(&mut lan), broadcast(&mut lan)], [(first.epoch, 1), (first.epoch, 2)]);

    let incarnation = Incarnation::first(first.epoch + 5);
    let id = NodeId(1);
    let verdict = Verdict { id, incarnation, state: MemberState::Alive, removed: false, age: 0, author: id };
    let two = &lan.nodes[&2];
    let bytes = forged_datagram(2, two.incarnation(), two.boot(), 1, &[verdict.into()]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    lan.run(1_000);

    let moved = lan.nodes[&1].incarnation().epoch;
    assert!(moved > incarnation.epoch);
    assert_eq!([broadcast(&mut lan), broadcast(&mut lan)], [(moved, 1), (moved, 2)]);
    let is_delivery =
        |(id, notice): &&(u64, Notice<'_>)| *id == 3 && matches!(notice, Notice::Delivered { .. });
    assert_eq!(lan.notices.iter().filter(is_delivery).count(), 4);
}

/// Returns a suspicion that names node 1's process.
fn suspicion_of_first(lan: &Lan) -> Message<'static> {
    let entry = table(lan, 1).get(NodeId(1)).expect("a node lists itself");
    wire::Accused { state: MemberState::Suspect, ..accusation_of(entry) }.into()
}

#[test]
fn accusation_before_the_first_contact_raises_the_epoch() {
    let mut lan = converged(1);
    let before = lan.nodes[&1].incarnation();

    let bytes = forged_datagram(2, Incarnation::first(1), 7, 1, &[suspicion_of_first(&lan)]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    assert!(lan.nodes[&1].incarnation().epoch > before.epoch);
}

// Rule A4: two restarted members may each know the other at a higher epoch.
#[test]
fn accusation_from_an_outdated_epoch_is_refuted() {
    let mut lan = converged(2);
    let before = lan.nodes[&1].incarnation();
    let outdated = Incarnation::first(lan.nodes[&2].incarnation().epoch - 1);

    let bytes = forged_datagram(2, outdated, 7, 1, &[suspicion_of_first(&lan)]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    assert!(lan.nodes[&1].incarnation() > before);
}

// Rule F5.
#[test]
fn unsolicited_claim_does_not_advance_the_wait_for_the_id() {
    let mut lan = Lan::new(0);
    lan.start(boot(2, 1), &Config::lan("test"));
    lan.now = lan.nodes[&2].next_wake().expect("the node waits for its seed");
    let sent = lan.sent;

    let claim = Claim { id: NodeId(2), nonce: 77, rank: Rank { seniority: 1, draws: 0, boot: 7 } };
    let bytes = forged_datagram(1, Incarnation::first(1), 8, 2, &[claim.into()]);
    lan.event(2, Event::Datagram { from: addr(1), bytes: &bytes });
    assert_eq!((lan.nodes[&2].phase(), lan.sent), (Phase::Waiting, sent));
}
