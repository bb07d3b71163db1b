//! Membership in a small cluster on a lossless network, with at most one fault. The simulator tests loss,
//! partitions and load.

use core::time::Duration;

use crate::api::command::{Admission, Command};
use crate::api::config::AdmissionPolicy;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::Incarnation;
use crate::membership::swim::*;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Header, Kind, Want};

#[test]
fn nodes_with_one_seed_converge_within_a_second() {
    let mut lan = Lan::new(20);
    lan.run(1_000);

    let all: Vec<_> = (1..=20).map(|id| (id, MemberState::Alive)).collect();
    for id in 1..=20 {
        assert_eq!(lan.states(id), all, "at {id}");
    }
    assert!(lan.has_converged());
    assert_eq!(lan.changes(3, 17), [MemberChange::Up]);
}

#[test]
fn idle_cluster_needs_one_probe_per_member_in_each_period() {
    let mut lan = Lan::new(8);
    lan.run(30_000);

    let count = |lan: &Lan, kind| lan.kinds.get(&kind).copied().unwrap_or(0);
    let before = lan.sent;
    let challenges = count(&lan, Kind::Ask);
    lan.run(90_000);
    let challenges = count(&lan, Kind::Ask) - challenges;
    assert!(challenges <= 8 * 20, "{challenges}: each member sends one relayed self-challenge per 10 s");
    let periods = 90_000 / 850 + 1;
    assert_eq!((lan.sent - before - challenges).div_ceil(periods * 8), 2, "a ping, and an ack, each 850 ms");
    assert!(lan.nodes.values().all(|node| node.stats().suspicions == 0));
}

#[test]
fn crash_is_detected_by_every_member() {
    let mut lan = Lan::new(5);
    lan.run(2_000);

    lan.nodes.remove(&3);
    lan.run(15_000);

    for id in [1, 2, 4, 5] {
        assert_eq!(
            lan.changes(id, 3),
            [MemberChange::Up, MemberChange::Suspected, MemberChange::Down],
            "at {id}"
        );
        let report = lan.nodes[&id].why_down(NodeId(3)).expect("a Down member has a failure report");
        assert!(report.suspected.is_some() && !report.suspected_by.is_empty());
    }
}

// Rule B21.
#[test]
fn survivors_detect_mass_failure_within_a_minute() {
    let mut lan = Lan::new(40);
    lan.run(5_000);
    lan.nodes.retain(|id, _| *id <= 2);
    lan.run(60_000);

    for id in [1, 2] {
        assert_eq!(lan.nodes[&id].member_count(), 2, "at {id}");
        assert_eq!(
            lan.nodes[&id].member(NodeId(3 - id)).expect("the member is known").state,
            MemberState::Alive
        );
    }
}

#[test]
fn lookup_by_name_prefers_live_member_then_smallest_id() {
    let config = Config::lan("test");
    let mut lan = Lan::new(2);
    for id in [3, 4] {
        let named = Boot { name: "db".into(), ..boot(id, 1_000_000) };
        lan.start(named, &config);
        lan.run(2_000);
    }

    let found = |lan: &Lan| lan.nodes[&1].member_by_name("db").map(|member| (member.id.0, member.state));
    assert_eq!(found(&lan), Some((3, MemberState::Alive)), "the smaller id of two");

    lan.nodes.remove(&3);
    lan.run(20_000);
    assert_eq!(found(&lan), Some((4, MemberState::Alive)), "the live one of two");

    lan.nodes.remove(&4);
    lan.run(20_000);
    assert_eq!(found(&lan), Some((3, MemberState::Down)));

    let node = &lan.nodes[&1];
    assert_eq!(node.member_by_name("nobody"), None);
    assert_eq!(node.me(), node.member(NodeId(1)));
    let live: Vec<u64> = node.live_members().map(|member| member.id.0).collect();
    assert_eq!((live, node.members().count(), node.member_count()), (vec![1, 2], 4, 2));
}

#[test]
fn leave_is_not_reported_as_failure() {
    let mut lan = Lan::new(5);
    lan.run(2_000);

    lan.command(3, Command::Leave { within: Duration::from_secs(2) });
    lan.run(2_000);
    assert!(lan.notices.contains(&(3, Notice::Departed { acknowledged: true, alone: false })));
    for id in [1, 2, 4, 5] {
        assert_eq!(lan.changes(id, 3), [MemberChange::Up, MemberChange::Left], "at {id}");
    }

    lan.command(3, Command::Join { seeds: vec![] });
    lan.run(2_000);
    assert_eq!(lan.changes(1, 3), [MemberChange::Up, MemberChange::Left, MemberChange::Up]);
    assert!(lan.has_converged());
}

#[test]
fn node_is_notified_of_its_own_changes() {
    let mut lan = Lan::new(3);
    lan.run(2_000);

    lan.command(3, Command::SetMeta(vec![1]));
    lan.run(2_000);
    lan.command(3, Command::SetMeta(vec![1]));
    lan.command(3, Command::SetAddr(addr(33)));
    lan.command(3, Command::SetAddr(addr(3)));
    lan.command(3, Command::Leave { within: Duration::from_secs(2) });
    lan.run(2_000);
    lan.command(3, Command::Join { seeds: vec![] });
    lan.run(2_000);

    use MemberChange::{Left, Up, Updated};
    assert_eq!(lan.changes(3, 3), [Up, Updated, Updated, Updated, Left, Up]);

    let local = |(id, notice): &(u64, Notice<'static>)| {
        let Notice::Member { member, .. } = notice else { return None };
        let is_own = *id == 3 && member.id.0 == 3;
        is_own.then(|| (member.state, member.meta.to_vec(), member.addr))
    };
    let notices: Vec<_> = lan.notices.iter().filter_map(local).collect();
    let at = |state, meta: &[u8], key| (state, meta.to_vec(), addr(key));
    let alive = MemberState::Alive;
    assert_eq!(
        notices,
        [
            at(alive, &[], 3),
            at(alive, &[1], 3),
            at(alive, &[1], 33),
            at(alive, &[1], 3),
            at(MemberState::Left, &[1], 3),
            at(alive, &[1], 3),
        ]
    );

    lan.command(1, Command::RemovePeer(NodeId(3)));
    lan.run(2_000);
    assert_eq!(lan.changes(3, 3).last(), Some(&Left));
    assert_eq!(lan.nodes[&3].me().map(|me| me.state), Some(MemberState::Left));
}

/// Runs for `secs` seconds, and returns the join failures that node `id` reports, with their times in
/// seconds.
fn failures(lan: &mut Lan, id: u64, secs: u64) -> Vec<(u64, Notice<'static>)> {
    let mut failures = Vec::new();
    for _ in 0..secs {
        lan.run(1_000);
        let as_failure = |(by, notice): &(u64, Notice<'static>)| {
            let is_failure = matches!(notice, Notice::SeedSilent { .. } | Notice::SeedOfOtherCluster { .. });
            (*by == id && is_failure).then(|| notice.clone())
        };
        failures.extend(
            lan.notices.iter().filter_map(as_failure).map(|notice| (lan.now.as_millis() / 1_000, notice)),
        );
        lan.notices.clear();
    }
    failures
}

// Rule B13.
#[test]
fn silent_seed_is_reported_at_growing_intervals_until_a_member_responds() {
    let mut lan = Lan::new(0);
    lan.start(boot(2, 1), &Config::lan("test"));

    let notices = failures(&mut lan, 2, 100);
    let tries = notices.iter().map(|(at, notice)| {
        let Notice::SeedSilent { addr: silent, tries } = notice else { panic!("{notice:?}") };
        assert_eq!(*silent, addr(1));
        (*at, u64::from(*tries) > 2 * at - 2)
    });
    assert_eq!(tries.collect::<Vec<_>>(), [(5, true), (15, true), (35, true), (75, true)]);

    lan.start(boot(1, 1), &Config::lan("test"));
    assert_eq!(failures(&mut lan, 2, 900), []);
    assert!(lan.nodes[&2].is_joined());
}

// Rule B13.
#[test]
fn seed_that_belongs_to_another_cluster_is_reported() {
    let mut lan = Lan::new(2);
    lan.run(2_000);

    lan.start(boot(3, 1), &Config::lan("other"));
    let notices = failures(&mut lan, 3, 40);
    let other_cluster = Notice::SeedOfOtherCluster { addr: addr(1) };
    assert_eq!(notices, [3, 7, 17, 37].map(|at| (at, other_cluster.clone())));

    lan.run(100);
    let stats = |id| lan.nodes[&id].stats();
    assert_eq!(stats(1).dropped_other_cluster, stats(3).dropped_other_cluster, "one answer to each Join");
    assert_eq!(
        (stats(3).datagrams_sent, stats(2).dropped_other_cluster),
        (stats(1).dropped_other_cluster, 0)
    );
}

// Rule B13.
#[test]
fn unsolicited_datagram_from_other_cluster_is_not_reported() {
    let mut lan = Lan::new(0);
    lan.start(boot(3, 1), &Config::lan("test"));
    lan.run(1_000);

    let header = |receiver| Header {
        cluster: wire::cluster_tag("other"),
        sender: NodeId(1),
        incarnation: Incarnation::first(1),
        boot: 1,
        receiver: NodeId(receiver),
        sequence: 1,
    };

    for (from, receiver) in [(7, 3), (1, 4), (1, 0)] {
        lan.event(3, Event::Datagram { from: addr(from), bytes: &wire::compose(&header(receiver), &[]) });
    }
    assert_eq!(
        lan.notices.iter().filter(|(_, notice)| matches!(notice, Notice::SeedOfOtherCluster { .. })).count(),
        0
    );

    for _ in 0..2 {
        lan.event(3, Event::Datagram { from: addr(1), bytes: &wire::compose(&header(3), &[]) });
    }
    assert_eq!(lan.notices.last(), Some(&(3, Notice::SeedOfOtherCluster { addr: addr(1) })));
}

#[test]
fn departed_notice_shows_whether_node_was_alone() {
    let mut lan = Lan::new(2);
    lan.run(2_000);
    for (id, alone) in [(2, false), (1, true)] {
        lan.command(id, Command::Leave { within: Duration::from_secs(2) });
        lan.run(2_000);
        assert!(lan.notices.contains(&(id, Notice::Departed { acknowledged: true, alone })), "{id}");
    }
}

#[test]
fn node_is_not_a_member_before_claiming_its_id() {
    let node = Node::new(boot(1, 1), Config::lan("test"), Time::ZERO).expect("a valid configuration");
    assert_eq!((node.me(), node.members().count(), node.member_count()), (None, 0, 0));
}

#[test]
fn restart_is_reported_whether_or_not_the_member_was_marked_down() {
    use MemberChange::{Down, Restarted, Suspected, Up};
    let mut lan = Lan::new(3);
    lan.run(2_000);
    let boots = |lan: &Lan| lan.nodes[&1].member(NodeId(3)).map(|member| member.boot);
    let first = boots(&lan);

    lan.start(boot(3, 2_000_000), &Config::lan("test"));
    lan.run(2_000);
    assert_eq!(lan.changes(1, 3), [Up, Restarted]);
    assert_ne!(boots(&lan), first);

    lan.nodes.remove(&3);
    lan.run(20_000);
    assert_eq!(lan.changes(1, 3), [Up, Restarted, Suspected, Down]);

    lan.start(boot(3, 3_000_000), &Config::lan("test"));
    lan.run(2_000);
    assert_eq!(lan.changes(1, 3)[4..], [Up, Restarted], "the Alive verdict precedes the record");
}

// Rule A1.
#[test]
fn restarted_node_rejoins_even_if_clock_was_set_back() {
    for epoch in [2, 1, 0] {
        let mut lan = Lan::new(4);
        lan.run(2_000);

        let mut restarted = boot(3, 1);
        restarted.epoch = epoch;
        restarted.seed = [9; 32];
        lan.start(restarted, &Config::lan("test"));
        lan.run(3_000);

        assert!(lan.has_converged(), "epoch {epoch}");
        let member = lan.nodes[&1].member(NodeId(3)).expect("the member is known");
        assert_eq!((member.state, member.boot), (MemberState::Alive, lan.nodes[&3].boot()), "epoch {epoch}");
        assert!(member.incarnation.epoch >= epoch.max(1));
    }
}

#[test]
fn metadata_and_address_changes_reach_all_members() {
    let mut lan = Lan::new(6);
    lan.run(2_000);

    lan.command(2, Command::SetMeta(b"blue".to_vec()));
    lan.run(1_000);
    for node in lan.nodes.values() {
        assert_eq!(&*node.member(NodeId(2)).expect("the member is known").meta, b"blue");
    }
    assert_eq!(lan.changes(5, 2), [MemberChange::Up, MemberChange::Updated]);

    lan.command(2, Command::SetAddr("10.9.9.9:1".parse().expect("an address")));
    lan.run(5_000);
    assert!(
        lan.nodes.values().all(|node| node.member(NodeId(2)).is_some_and(|member| member.addr.port() == 1))
    );
    assert!(lan.has_converged());
}

#[test]
fn member_stops_when_an_operator_removes_it() {
    let mut lan = Lan::new(4);
    lan.run(2_000);
    lan.command(1, Command::RemovePeer(NodeId(2)));
    lan.run(2_000);
    assert!(lan.notices.contains(&(2, Notice::Removed)));
    assert_eq!(lan.nodes[&2].phase(), Phase::Ended);
    assert_eq!(lan.changes(4, 2), [MemberChange::Up, MemberChange::Left]);
}

#[test]
fn ping_reports_round_trip_or_failure() {
    let mut lan = Lan::new(2);
    lan.run(2_000);

    lan.command(1, Command::Ping { id: NodeId(2), addr: addr(2) });
    lan.command(1, Command::Ping { id: NodeId(9), addr: addr(2) });
    lan.run(2_000);

    let is_answer = |notice: &&Notice<'_>| matches!(notice, Notice::Pong { .. } | Notice::PingFailed { .. });
    let answers: Vec<_> = lan.notices.iter().map(|(_, notice)| notice).filter(is_answer).collect();
    let round_trip = Duration::from_millis(2);
    assert_eq!(*answers[0], Notice::Pong { ping: crate::base::id::PingId(1), id: NodeId(2), round_trip });
    assert_eq!(*answers[1], Notice::PingFailed { ping: crate::base::id::PingId(2), id: NodeId(9) });
}

#[test]
fn admission_request_is_decided_by_the_application_or_by_a_timeout() {
    let mut config = Config::lan("test");
    config.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(60));
    let mut lan = Lan::with(3, &config);
    lan.run(3_000);
    assert_eq!(lan.states(1).len(), 1, "nobody is shown yet");

    lan.command(1, Command::Admit { id: NodeId(2), admission: Admission::Accept });
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Veto });
    assert_eq!(lan.changes(1, 2), [MemberChange::Up]);

    lan.run(70_000);
    assert_eq!(lan.states(1), [(1, MemberState::Alive), (2, MemberState::Alive)], "a veto stays");
    assert_eq!(lan.states(2).len(), 3, "a timeout admits the member");
    assert!(lan.has_converged(), "a veto does not affect the table");
}

#[test]
fn veto_can_be_lifted_while_node_waits_for_its_id() {
    let mut lan = Lan::new(3);
    lan.run(3_000);
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Veto });
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    lan.notices.clear();

    lan.command(1, Command::Join { seeds: vec![addr(2)] });
    assert_eq!(lan.nodes[&1].phase(), Phase::Waiting);
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Accept });
    assert_eq!(lan.changes(1, 3), [], "node 1 has not rejoined yet");

    lan.run(3_000);
    assert_eq!((lan.changes(1, 3), lan.states(1).len()), (vec![MemberChange::Up], 3));
}

// Rule B5.
#[test]
fn member_of_an_unsupported_release_is_reported_and_its_data_is_dropped() {
    let mut lan = Lan::new(2);
    let node = Node::new(boot(3, 1), Config::lan("test"), lan.now).expect("the configuration is valid");
    lan.nodes.insert(3, node.with_unsupported_record());
    lan.command(3, Command::Join { seeds: vec![addr(1)] });
    lan.run(15_000);

    // The refusal is one-sided, so member 3 sends its write to both members.
    assert_eq!([1, 2, 3].map(|id| lan.states(id).len()), [2, 2, 3]);
    lan.command(3, Command::Kv(vec![crate::api::command::Write::put("key", "value")]));
    lan.run(15_000);

    for id in [1, 2] {
        let is_report = |(at, notice): &&(u64, Notice<'static>)| {
            *at == id && matches!(notice, Notice::OtherProtocol { id: NodeId(3), protocol: (0, 0), .. })
        };
        assert_eq!(lan.notices.iter().filter(is_report).count(), 1);
        assert_eq!(lan.nodes[&id].kv().get("key"), None);
        assert!(lan.nodes[&id].stats().ignored_unknown_sender > 0);
    }

    // The member is accepted after its upgrade.
    lan.start(boot(3, 2), &Config::lan("test"));
    lan.run(5_000);
    assert_eq!([1, 2, 3].map(|id| lan.states(id).len()), [3; 3]);
}

// Rule B5.
#[test]
#[ignore = "long"]
fn member_with_an_incompatible_protocol_is_hidden_until_it_is_purged() {
    let mut lan = Lan::new(3);
    let mut config = Config::lan("test");
    config.membership.protocol = (3, 3);
    lan.start(boot(4, 1), &config);
    lan.run(3_000);

    assert_eq!(lan.states(2).len(), 3, "member 4 is hidden");
    for (node, others) in [(1, 1), (2, 1), (4, 3)] {
        let is_notice = |(at, notice): &&(u64, Notice<'static>)| {
            *at == node && matches!(notice, Notice::OtherProtocol { .. })
        };
        assert_eq!(
            lan.notices.iter().filter(is_notice).count(),
            others,
            "{node} gets one notice per incompatible member"
        );
    }
    assert!(lan.has_converged(), "the tables contain member 4");

    lan.nodes.remove(&4);
    lan.run(23 * 3_600_000);
    assert!(
        lan.nodes[&2].stats().suspicions == 0 && lan.changes(2, 4).is_empty(),
        "member 4 is not suspected"
    );

    let stored = lan.nodes[&2].roots();
    lan.run(2 * 3_600_000);
    assert_ne!(lan.nodes[&2].roots(), stored, "member 4 is purged");
    assert!(lan.has_converged());
}

// Rule F6.
#[test]
fn record_requests_are_rate_limited_per_member() {
    let mut lan = Lan::new(2);
    lan.run(2_000);
    lan.command(1, Command::SetMeta(vec![7; 512]));
    lan.run(2_000);

    let ids = [1_u64.to_le_bytes(); 100].concat();
    let mut body = Vec::new();
    Message::from(Want::of(MEMBERS, u32::MAX, &ids)).encode(&mut body);
    let two = &lan.nodes[&2];
    let header = Header {
        cluster: wire::cluster_tag("test"),
        sender: two.id(),
        incarnation: two.incarnation(),
        boot: two.boot(),
        receiver: NodeId(1),
        sequence: 1 << 40,
    };
    let request = wire::compose(&header, &body);

    let before = lan.nodes[&1].stats().bytes_sent;
    for _ in 0..50 {
        lan.event(1, Event::Datagram { from: addr(2), bytes: &request });
    }
    let sent = lan.nodes[&1].stats().bytes_sent - before;
    assert!((60_000..80_000).contains(&sent), "{sent} bytes for fifty requests at once");
}

#[test]
fn config_mismatch_notice_names_the_setting() {
    let mut lan = Lan::new(1);
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(3_600);
    lan.start(boot(2, 1), &config);
    lan.run(2_000);
    let mismatch = Notice::ConfigMismatch { id: NodeId(2), field: "forget_after" };
    assert!(lan.notices.contains(&(1, mismatch)));
}

// Rule G1.
#[test]
#[cfg(feature = "replay")]
fn deserialised_node_behaves_like_original() {
    let mut lan = Lan::new(5);
    lan.run(1_537);
    let bytes = postcard::to_vec(&lan.nodes[&2]).expect("the state is serialisable");
    let resumed: Node = postcard::from_bytes(&bytes).expect("the bytes were just encoded");

    let mut restored = Lan::new(5);
    restored.run(1_537);
    restored.nodes.insert(2, resumed);

    lan.run(20_000);
    restored.run(20_000);
    assert_eq!(lan.sent, restored.sent);
    assert_eq!(lan.notices, restored.notices);
}
