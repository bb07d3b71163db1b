//! Members that are unreachable at their advertised address (rules A6, B16, B17 and B18).

use super::support::{table, verdict};
use crate::api::command::Command;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::api::route::Route;
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, with_ctx};
use crate::transport::reconcile::Peer;
use crate::wire::{self, Join};

const UNKNOWN_ADDR: SocketAddr = own_addr::UNKNOWN_ADDR;

/// Starts processes 1 to `n`, with process 1 as the seed. The processes in `learn` have no configured
/// address.
fn cluster(n: u64, learn: &[u64]) -> Lan {
    let mut lan = Lan::with_hosts();
    let config = Config::lan("test");
    for key in 1..=n {
        let advertised = if learn.contains(&key) { UNKNOWN_ADDR } else { addr(key) };
        lan.spawn(key, advertised, if key == 1 { vec![] } else { vec![addr(1)] }, &config);
    }
    lan.run(5_000);
    assert!(lan.nodes.values().all(|node| node.member_count() as u64 == n), "the views have converged");
    lan
}

fn alive(lan: &Lan, observer: u64, id: u64) -> bool {
    lan.nodes[&observer].member(NodeId(id)).is_some_and(|member| member.state == MemberState::Alive)
}

/// Returns whether no member was ever reported as Down.
fn nobody_went_down(lan: &Lan) -> bool {
    !lan.notices.iter().any(|(_, notice)| {
        matches!(notice, Notice::Member { change: crate::api::member::MemberChange::Down, .. })
    })
}

// Rule A6.
#[test]
fn member_publishes_its_new_address_after_it_moves() {
    let mut lan = cluster(6, &[2]);
    lan.moved.insert(2, addr(77));
    lan.run(20_000);
    assert_eq!(lan.nodes[&2].addr(), addr(77), "member 2 has adopted its observed address");

    lan.run(40_000);
    assert!(nobody_went_down(&lan));
    for observer in [1, 3, 4, 5, 6] {
        let member = lan.nodes[&observer].member(NodeId(2)).expect("the member is known");
        assert_eq!((member.addr, member.route), (addr(77), Route::Direct), "at {observer}");
    }
}

#[test]
fn members_that_swap_addresses_reach_each_other() {
    let mut lan = cluster(3, &[2, 3]);
    lan.moved.extend([(2, addr(3)), (3, addr(2))]);
    lan.run(30_000);
    assert_eq!([2, 3].map(|key| lan.nodes[&key].addr()), [addr(3), addr(2)]);
    assert_eq!(lan.nodes[&2].member(NodeId(3)).map(|member| member.route), Some(Route::Direct));
}

// Rule B18.
#[test]
fn one_known_address_is_enough_to_reconnect_two_moved_members() {
    for learn in [&[][..], &[1], &[2], &[1, 2]] {
        let mut lan = cluster(2, learn);
        lan.moved.extend([(1, addr(71)), (2, addr(72))]);
        lan.run(60_000);
        assert_eq!([lan.member_state(1, 2), lan.member_state(2, 1)], [Some(MemberState::Down); 2]);

        lan.event(2, Event::Command(Command::Join { seeds: vec![addr(71)] }));
        lan.notices.clear();
        lan.run(120_000);
        assert!(alive(&lan, 1, 2) && alive(&lan, 2, 1), "{learn:?} learn their addresses");
        assert!(nobody_went_down(&lan), "{learn:?} learn their addresses");
    }
}

// Rule B16.
#[test]
fn member_stays_reachable_after_moving_away_from_its_configured_address() {
    let mut lan = cluster(6, &[]);
    lan.moved.insert(2, addr(77));
    lan.run(60_000);
    assert!(nobody_went_down(&lan));

    let is_notice = |notice: &Notice<'_>| matches!(notice, Notice::Elsewhere { seen } if *seen == addr(77));
    assert!(lan.notices.iter().any(|(key, notice)| *key == 2 && is_notice(notice)), "member 2 is notified");
    for observer in [1, 3, 4, 5, 6] {
        let member = lan.nodes[&observer].member(NodeId(2)).expect("the member is known");
        assert_eq!((member.addr, member.route), (addr(2), Route::At(addr(77))), "at {observer}");
    }
}

// Rule B17.
#[test]
fn members_with_broken_direct_link_do_not_suspect_each_other() {
    let mut lan = cluster(5, &[]);
    lan.set_broken_links([(1, 2)]);
    lan.run(20_000);

    let before = lan.nodes.values().map(|node| node.stats().suspicions).sum::<u64>();
    lan.run(120_000);
    let after = lan.nodes.values().map(|node| node.stats().suspicions).sum::<u64>();
    assert!(alive(&lan, 1, 2) && alive(&lan, 2, 1) && nobody_went_down(&lan));
    assert_eq!(after - before, 0, "nobody is suspected any more");

    assert_eq!(lan.nodes[&1].member(NodeId(2)).map(|member| member.route), Some(Route::ThroughOthers));
    let is_notice =
        |notice: &Notice<'_>| matches!(notice, Notice::Unreached { id: NodeId(2), path: None, .. });
    assert_eq!(lan.notices.iter().filter(|(key, notice)| *key == 1 && is_notice(notice)).count(), 1);

    lan.broken.clear();
    lan.run(20_000);
    assert_eq!(lan.nodes[&1].member(NodeId(2)).map(|member| member.route), Some(Route::Direct));
}

/// Counts the `Suspected` notices about a member on all nodes.
fn suspicions_of(lan: &Lan, id: u64) -> usize {
    let changes_at = |observer: &u64| lan.changes(*observer, id).into_iter();
    lan.nodes
        .keys()
        .flat_map(changes_at)
        .filter(|change| *change == crate::api::member::MemberChange::Suspected)
        .count()
}

// Rule B17.
#[test]
#[ignore = "long"]
fn member_reachable_only_by_ring_neighbours_is_not_suspected() {
    let mut lan = cluster(12, &[]);
    let others = (1..=12).filter(|other| ![5, 6, 7].contains(other));
    lan.set_broken_links(others.map(|other| (6, other)));
    lan.run(120_000);
    assert_eq!(suspicions_of(&lan, 6), 0);
}

/// Starts five members and breaks the link between members 1 and 2. The probe interval and timeout are in
/// milliseconds.
fn cluster_with_broken_link(interval: u64, timeout: u64, helpers: u8) -> Lan {
    let mut lan = Lan::with_hosts();
    let mut config = Config::lan("test");
    config.membership.probe_interval = Duration::from_millis(interval);
    config.membership.probe_timeout = Duration::from_millis(timeout);
    config.membership.indirect_probes = helpers;
    config.membership.health_max = 1;

    for key in 1..=5 {
        lan.spawn(key, addr(key), if key == 1 { vec![] } else { vec![addr(1)] }, &config);
    }
    lan.run(5_000);
    lan.set_broken_links([(1, 2)]);
    lan
}

// Rule B17.
#[test]
fn indirect_probes_have_enough_time_even_if_the_probe_timeout_is_long() {
    let mut lan = cluster_with_broken_link(303, 300, 3);
    lan.run(60_000);
    assert_eq!((suspicions_of(&lan, 1), suspicions_of(&lan, 2)), (0, 0));
}

// Rule B17.
#[test]
#[ignore = "long"]
fn member_that_relays_a_late_ack_is_preferred_for_indirect_probes() {
    let mut lan = cluster_with_broken_link(10, 9, 3);
    lan.run(5_000);
    let before = suspicions_of(&lan, 2);
    lan.run(20_000);
    assert_eq!(suspicions_of(&lan, 2) - before, 0);
}

// Rule B17.
#[test]
fn unresponsive_member_is_probed_indirectly_even_if_indirect_probes_is_zero() {
    let mut lan = cluster_with_broken_link(303, 100, 0);
    lan.run(20_000);
    let before = suspicions_of(&lan, 1) + suspicions_of(&lan, 2);
    lan.run(60_000);
    assert_eq!(suspicions_of(&lan, 1) + suspicions_of(&lan, 2) - before, 0);
    assert!(alive(&lan, 1, 2) && alive(&lan, 2, 1));
}

// Rule A4.
#[test]
fn accusation_is_deferred_if_the_response_has_no_room() {
    let mut lan = cluster(3, &[]);
    let member = Spoofer::new(&lan, 2, addr(66));
    lan.nodes.remove(&2);
    lan.run(30_000);
    assert_eq!(lan.member_state(1, 2), Some(MemberState::Down));

    lan.undeliverable.clear();
    member.send(&mut lan, 1, Ack { seq: 1, roots: None, kv: None }.into());
    member.send(&mut lan, 1, Ping { seq: 9, roots: [0; 3], kv: None }.into());
    lan.run(5);

    let is_accusation = |(_, to, bytes): &(u64, SocketAddr, Vec<u8>)| {
        let datagram = wire::describe(bytes).expect("nodes send valid datagrams");
        *to == addr(66) && datagram.kinds().any(|kind| kind == wire::Kind::Accused)
    };
    assert!(lan.undeliverable.iter().any(is_accusation), "the Down member is sent an accusation");
}

/// Impersonates a member from another address, and responds to all datagrams that arrive there.
struct Spoofer {
    header: wire::Header,
    record: Vec<u8>,
    at: SocketAddr,
    answered: usize,
}

impl Spoofer {
    fn new(lan: &Lan, id: u64, at: SocketAddr) -> Self {
        let node = &lan.nodes[&id];
        let header = wire::Header {
            cluster: wire::cluster_tag("test"),
            sender: NodeId(id),
            incarnation: node.incarnation(),
            boot: node.boot(),
            receiver: NodeId::NOBODY,
            sequence: 1,
        };
        let record = node.subsystems().membership.members.local.record();
        Self { header, record, at, answered: 0 }
    }

    fn send(&self, lan: &mut Lan, to: u64, message: Message<'_>) {
        let mut encoded = Vec::new();
        message.encode(&mut encoded);
        let bytes = wire::compose(&self.header, &encoded);
        lan.event(to, Event::Datagram { from: self.at, bytes: &bytes });
    }

    fn respond(&mut self, lan: &mut Lan) {
        for (victim, to, bytes) in core::mem::take(&mut lan.undeliverable) {
            if to != self.at {
                continue;
            }

            self.answered += 1;
            let datagram = wire::open(&bytes, self.header.cluster).expect("nodes send valid datagrams");
            for message in datagram.messages.flatten() {
                let record = Record::trusted(&self.record);
                match message {
                    Message::Swim(Swim::Ack(Ack { roots: None, .. })) => {
                        self.send(lan, victim, Alive(record).into());
                    }
                    Message::Swim(Swim::JoinEcho(echo)) => {
                        self.send(lan, victim, Join { cookie: echo.cookie, cluster: "test", record }.into());
                    }
                    Message::Swim(Swim::Ping(ping)) => {
                        self.send(
                            lan,
                            victim,
                            Ack { seq: ping.seq, roots: Some(ping.roots), kv: None }.into(),
                        );
                    }
                    Message::Swim(_)
                    | Message::Reconcile(_)
                    | Message::Gossip(_)
                    | Message::Feedback(_)
                    | Message::Application(_)
                    | Message::Scuttle(_) => {}
                    Message::Queries(_)
                    | Message::Quorum(_)
                    | Message::Election(_)
                    | Message::WithSummary(..)
                    | Message::Locks(_)
                    | Message::Forwarding(_)
                    | Message::Registers(_)
                    | Message::Requests(_)
                    | Message::Unknown { .. } => {}
                }
            }
        }
    }
}

// Rule B16.
#[test]
fn spoofer_cannot_hijack_responsive_member() {
    let mut lan = cluster(4, &[]);
    let mut spoofer = Spoofer::new(&lan, 2, addr(66));

    for _ in 0..600 {
        spoofer.send(&mut lan, 1, Ping { seq: 9, roots: [0; 3], kv: None }.into());
        for _ in 0..20 {
            lan.run(5);
            spoofer.respond(&mut lan);
        }
    }

    assert!(spoofer.answered > 2, "the spoofer has validated its address");
    assert_eq!(lan.nodes[&1].member(NodeId(2)).map(|member| member.route), Some(Route::Direct));
    assert!(nobody_went_down(&lan));

    lan.moved.insert(2, addr(77));
    for _ in 0..600 {
        lan.run(50);
        spoofer.respond(&mut lan);
    }
    assert_eq!(lan.nodes[&3].member(NodeId(2)).map(|member| member.route), Some(Route::At(addr(77))));
}

// Rule B18.
#[test]
fn join_succeeds_if_seed_responds_from_different_address() {
    let mut lan = Lan::with_hosts();
    let config = Config::lan("test");
    lan.nat.insert(1, addr(91));
    lan.spawn(1, addr(1), vec![], &config);
    for key in 2..=4 {
        lan.spawn(key, addr(key), vec![addr(1)], &config);
    }

    lan.run(10_000);
    assert!(lan.nodes.values().all(|node| node.member_count() == 4), "the views have converged");
    lan.run(60_000);
    assert!(nobody_went_down(&lan));
}

#[test]
fn joiner_uses_the_address_from_which_its_seed_responded() {
    let mut lan = Lan::with_hosts();
    let config = Config::lan("test");
    // Member 1 advertises an unreachable address.
    lan.spawn(1, addr(61), vec![], &config);
    lan.spawn(2, addr(2), vec![addr(1)], &config);

    let route_to_seed = |lan: &Lan| lan.nodes[&2].member(NodeId(1)).map(|member| member.route);
    while route_to_seed(&lan).is_none() {
        lan.run(1);
        assert!(lan.now.as_millis() < 5_000, "member 2 joins in time");
    }

    assert_eq!(route_to_seed(&lan), Some(Route::At(addr(1))), "at once, and not after a failed probe");
    lan.run(10_000);
    assert!(nobody_went_down(&lan));
}

// Rule B18.
#[test]
fn learned_address_is_replaced_if_seed_cannot_reach_it() {
    let mut lan = Lan::with_hosts();
    let config = Config::lan("test");
    // Member 2 learns an address in a network that the seed cannot reach.
    lan.spawn(1, addr(1), vec![], &config);
    lan.spawn(3, addr(3), vec![], &config);
    lan.nat.insert(2, addr(92));
    lan.spawn(2, UNKNOWN_ADDR, vec![addr(3)], &config);
    lan.run(3_000);
    assert_eq!(lan.nodes[&2].addr(), addr(92));

    lan.nodes.remove(&3);
    lan.nat.remove(&2);
    lan.moved.insert(2, addr(82));
    lan.event(2, Event::Command(Command::Leave { within: Duration::ZERO }));
    lan.event(2, Event::Command(Command::Join { seeds: vec![addr(1)] }));
    lan.run(20_000);

    assert_eq!(lan.nodes[&2].addr(), addr(82));
    assert_eq!(lan.nodes[&1].member(NodeId(2)).map(|member| member.state), Some(MemberState::Alive));
}

// Rule B18.
#[test]
fn member_with_unreachable_configured_address_joins_from_source_address() {
    let mut lan = Lan::with_hosts();
    let config = Config::lan("test");
    lan.spawn(1, addr(1), vec![], &config);
    lan.spawn(2, addr(62), vec![addr(1)], &config);
    lan.run(60_000);

    let stored = lan.nodes[&1].member(NodeId(2)).expect("member 2 has joined");
    assert_eq!((stored.addr, stored.route), (addr(62), Route::At(addr(2))), "the configured address stays");
    assert!(alive(&lan, 1, 2) && alive(&lan, 2, 1) && nobody_went_down(&lan));
    assert!(lan.notices.iter().any(|(_, notice)| *notice == Notice::Elsewhere { seen: addr(2) }));
}

// Rule B16: the seed admits the joiner at its old address, and cannot introduce itself afterwards.
#[test]
fn joiner_that_moves_joins_a_seed_whose_advertised_address_is_unreachable() {
    let config = Config::lan("test");
    for moves_after in 0..6 {
        let mut lan = Lan::with_hosts();
        lan.spawn(1, addr(101), vec![], &config);
        lan.run(1_000 + moves_after * 170);

        lan.spawn(2, addr(2), vec![addr(1)], &config);
        lan.run(moves_after);
        lan.moved.insert(2, addr(77));
        lan.run(10_000);
        assert!(alive(&lan, 1, 2) && alive(&lan, 2, 1), "the joiner has moved after {moves_after} ms");
    }
}

// Rule B17.
#[test]
fn helper_that_bridges_a_broken_link_becomes_the_intermediary() {
    let mut lan = Lan::new(3);
    lan.run(5_000);
    lan.set_broken_links([(1, 2)]);
    lan.run(10_000);

    let prober = &lan.nodes[&1].subsystems().membership.detector.prober;
    assert_eq!(prober.intermediary, Some((NodeId(3), NodeId(2))));
}

#[test]
fn first_attempt_is_forwarded_in_a_ring_of_one_way_links() {
    let mut lan = Lan::new(3);
    lan.run(5_000);
    lan.broken = vec![(1, 3), (3, 2), (2, 1)];
    let have_probes_failed = (0..300).any(|_| {
        lan.run(100);
        [2, 3]
            .iter()
            .all(|id| table(&lan, 1).get(NodeId(*id)).is_some_and(|entry| entry.reach().failed_probes >= 2))
    });
    assert!(have_probes_failed, "{:?}", lan.states(1));

    let peers = lan.nodes[&1].subsystems().membership.peers();
    assert_eq!(peers.intermediary_for(NodeId(3)), None, "no member acknowledges probes");

    let to = Peer { id: NodeId(3), addr: addr(3) };
    let message = verdict(9, MemberState::Down).into();
    let (destinations, _) = with_ctx(lan.now, |cx| {
        peers.send(to, &message, Attempt::First, &mut lan.rng, cx);
        cx.out.finish();
        cx.out.datagrams().map(|(destination, _)| destination).collect::<Vec<_>>()
    });
    assert_eq!(destinations, [addr(3), addr(2)]);
}
