//! Single steps of a join, for members that have moved, are behind a NAT or were cloned (rules A2c and B18).

use super::support::{converged, deliver, forged_datagram, membership_mut, table, undelivered};
use crate::api::command::Command;
use crate::api::event::Event;
use crate::base::id::Incarnation;
use crate::membership::swim::sender::UNANSWERED_INTRODUCTIONS_MAX;
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, boot, with_ctx};
use crate::wire::{Holder, Join, JoinEcho, Kind, NameState, Trust};

const COOKIE: u64 = 77;

fn echo(name: NameState) -> Message<'static> {
    JoinEcho { cookie: COOKIE, seen: addr(1), name }.into()
}

/// Returns node 1 as another member describes it in a JoinEcho.
fn holder(lan: &Lan) -> Holder {
    let node = &lan.nodes[&1];
    Holder {
        state: MemberState::Alive,
        incarnation: node.incarnation(),
        boot: node.boot(),
        seniority: 0,
        addr: addr(1),
    }
}

/// Returns the cookies of the Joins that node 1 has sent to an address without a process.
fn cookies_sent(lan: &Lan, to: SocketAddr) -> Vec<u64> {
    let cookie =
        |message| if let Message::Swim(Swim::Join(join)) = message { Some(join.cookie) } else { None };
    undelivered(lan, to).filter_map(cookie).collect()
}

/// Gives node 1 a seed, from which it then expects a JoinEcho.
fn contact_seed(lan: &mut Lan, seed: SocketAddr) {
    lan.command(1, Command::Join { seeds: vec![seed] });
    with_ctx(lan.now, |cx| membership_mut(lan, 1).send_join(seed, 0, cx));
}

/// Returns two members. Member 1 has marked member 2 as Down, and has just sent a Join to `seed`.
fn partitioned_with_seed(seed: SocketAddr) -> Lan {
    let mut lan = converged(2);
    lan.set_broken_links([(1, 2)]);
    lan.run(60_000);
    assert_eq!(lan.member_state(1, 2), Some(MemberState::Down));

    contact_seed(&mut lan, seed);
    lan
}

// Rule B13.
#[test]
fn first_joins_are_repeated_quickly_only_to_few_seeds() {
    for (seed_count, joins) in [(1, 4), (8, 4), (9, 1), (24, 1)] {
        let seeds: Vec<u64> = (10..10 + seed_count).collect();
        let mut lan = Lan::new(0);
        lan.start_with_seeds(1, boot(1, 1), &Config::lan("test"), &seeds);

        // The first regular retry is due after 500 ms.
        lan.run(400);
        assert_eq!(cookies_sent(&lan, addr(10)).len(), joins, "{seed_count} seeds");
    }
}

#[test]
fn joiner_drops_a_cookie_that_gets_no_response() {
    let mut lan = converged(2);
    contact_seed(&mut lan, addr(72));
    deliver(&mut lan, 2, addr(72), echo(NameState::Unknown));
    assert_eq!(cookies_sent(&lan, addr(72)).last(), Some(&COOKIE));

    lan.run(100_000);
    assert_eq!(cookies_sent(&lan, addr(72)).last(), Some(&0));
}

#[test]
fn unanswered_introductions_omit_a_configured_address() {
    let mut lan = converged(2);
    lan.kinds.clear();

    for _ in 0..=UNANSWERED_INTRODUCTIONS_MAX {
        deliver(&mut lan, 2, addr(2), Ack { seq: 0, roots: None, kv: None }.into());
    }
    assert_eq!(lan.kinds.get(&Kind::Join), Some(&1), "a Join without an address replaces the record");
}

#[test]
fn cookie_returns_to_the_seed_if_its_echo_revives_a_moved_member() {
    let mut lan = partitioned_with_seed(addr(72));
    let moved = &lan.nodes[&2];
    let bytes =
        forged_datagram(2, moved.incarnation().refuted(), moved.boot(), 1, &[echo(NameState::Unknown)]);

    lan.event(1, Event::Datagram { from: addr(73), bytes: &bytes });
    assert_eq!(cookies_sent(&lan, addr(72)).last(), Some(&COOKIE));
}

#[test]
fn join_answer_reveals_the_path_of_a_down_member() {
    let mut lan = partitioned_with_seed(addr(72));
    let source = Source {
        from: addr(72),
        sender: NodeId(2),
        boot: lan.nodes[&2].boot(),
        trust: Trust::Unknown,
        delta: false,
        answers_join: true,
        is_revived: false,
    };

    let membership = membership_mut(&mut lan, 1);
    membership.join_targets.update(addr(72), |join_target| join_target.member = NodeId(2));
    membership.learn_path_from_join_answer(&source);
    assert_eq!(table(&lan, 1).get(NodeId(2)).and_then(|entry| entry.reach().path), Some(addr(72)));
}

#[test]
fn forgotten_member_adopts_its_new_nat_port() {
    let mut lan = converged(2);
    let local = &mut membership_mut(&mut lan, 1).members.local;
    local.has_learned_addr = true;
    local.unanswered_introductions = UNANSWERED_INTRODUCTIONS_MAX + 1;

    let seen = SocketAddr::new(addr(1).ip(), 4_000);
    deliver(&mut lan, 2, addr(2), JoinEcho { cookie: COOKIE, seen, name: NameState::Unknown }.into());
    assert_eq!(lan.nodes[&1].addr(), seen);
}

#[test]
fn clone_reseeds_when_a_join_echo_shows_its_original() {
    let mut lan = converged(2);
    let clone = holder(&lan);
    let original =
        Holder { incarnation: Incarnation::first(clone.incarnation.epoch + 1), addr: addr(9), ..clone };

    contact_seed(&mut lan, addr(72));
    deliver(&mut lan, 2, addr(72), echo(NameState::Held(original)));
    assert_ne!(lan.nodes[&1].boot(), clone.boot);
}

#[test]
fn known_member_does_not_validate_a_temporary_port() {
    for is_known in [false, true] {
        let mut lan = converged(2);
        lan.maps_new_ports = true;
        contact_seed(&mut lan, addr(72));
        membership_mut(&mut lan, 1).join_targets.update(addr(72), |target| target.uses_new_port = true);

        let name = if is_known { NameState::Held(holder(&lan)) } else { NameState::Unknown };
        deliver(&mut lan, 2, addr(72), echo(name));
        assert_eq!(cookies_sent(&lan, addr(72)).contains(&COOKIE), !is_known, "known: {is_known}");
    }
}

#[test]
fn lone_node_admits_a_member_behind_a_symmetric_nat() {
    let mut lan = converged(1);
    lan.start_with_seeds(2, boot(2, 1), &Config::lan("test"), &[]);
    let bytes = membership_mut(&mut lan, 2).members.local.record();
    let record = Record::trusted(&bytes);
    let mapped = SocketAddr::new(addr(2).ip(), 4_000);

    deliver(&mut lan, 2, mapped, Alive(record).into());
    let Some(Message::Swim(Swim::JoinEcho(JoinEcho { cookie, .. }))) = undelivered(&lan, mapped).next()
    else {
        panic!("the challenge must go to the source port");
    };

    deliver(&mut lan, 2, mapped, Join { cookie, cluster: "test", record }.into());
    assert_eq!(lan.member_state(1, 2), Some(MemberState::Alive));
}
