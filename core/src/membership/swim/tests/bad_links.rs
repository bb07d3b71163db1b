//! Members that report a bad link (rule B29).

use std::vec::Vec;

use super::support::converged;
use crate::api::command::{Admission, Broadcast, Command};
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId};
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::membership::swim::detector::link_monitor::LinkMonitor;
use crate::node::Node;
use crate::node::readiness::Readiness;
use crate::tests::lan::{Lan, boot};
use crate::wire::Capability;

impl Lan {
    /// Sets or clears a member's flag directly, and lets the record spread.
    pub(crate) fn flag_link(&mut self, id: u64, is_bad: bool) {
        let members = &mut self.nodes.get_mut(&id).expect("the node runs").subsystems.membership.members;
        members.link_monitor = LinkMonitor::fixed(is_bad);
        members.set_capability(Capability::BadLink, is_bad);
        members.link_flags.on_set(NodeId(id));
        self.command(id, Command::SetMeta(vec![is_bad.into()]));
        self.run(2_000);
    }

    fn hidden_at(&self, observer: u64) -> Vec<u64> {
        self.nodes[&observer].damped_members().map(|member| member.id.0).collect()
    }

    fn has_link_report(&self) -> bool {
        self.nodes.values().any(|node| node.bad_link().is_some())
    }
}

#[test]
fn a_lossy_member_is_hidden_everywhere_until_its_link_is_repaired() {
    let mut lan = converged(6);
    lan.lossy_senders = vec![6];
    lan.run(120_000);
    assert!((1..=5).all(|id| lan.hidden_at(id) == [6]));
    assert!(!lan.nodes[&6].readiness(lan.now).is_ready());

    lan.lossy_senders.clear();
    lan.notices.clear();
    lan.run(140_000);
    assert!((1..=5).all(|id| lan.changes(id, 6) == [MemberChange::Up]));
    assert_eq!(lan.nodes[&6].readiness(lan.now), Readiness::Ready);
}

#[test]
fn a_flagged_member_fails_and_returns_without_notices_or_a_local_probation() {
    let mut lan = converged(4);
    lan.flag_link(4, true);
    for _ in 0..3 {
        let paused = lan.nodes.remove(&4).expect("the node runs");
        lan.run(15_000);
        lan.nodes.insert(4, paused);
        lan.event(4, Event::Tick);
        lan.run(3_000);
    }
    lan.command(1, Command::Admit { id: NodeId(4), admission: Admission::Accept });
    assert_eq!(lan.hidden_at(1), [4]);

    lan.flag_link(4, false);
    assert!(lan.changes(1, 4).ends_with(&[MemberChange::Updated, MemberChange::Down, MemberChange::Up]));
}

#[test]
fn two_healed_partitions_flag_nobody() {
    let mut lan = converged(5);
    for _ in 0..2 {
        lan.side.insert(5, 1);
        lan.run(20_000);
        lan.side.clear();
        lan.run(20_000);
    }
    assert!(!lan.has_link_report());
}

#[test]
fn a_member_that_keeps_pausing_does_not_blame_its_link() {
    let mut lan = converged(6);
    lan.lossy_senders = vec![6];
    for _ in 0..12 {
        lan.run(5_000);
        let paused = lan.nodes.remove(&6).expect("the node runs");
        lan.run(8_000);
        lan.nodes.insert(6, paused);
        lan.event(6, Event::Tick);
    }
    assert!(!lan.has_link_report());
}

#[test]
fn flags_of_more_than_a_quarter_are_ignored_until_nearly_all_have_cleared() {
    let mut lan = converged(8);
    lan.flag_link(8, true);
    lan.flag_link(7, true);
    assert_eq!(lan.hidden_at(1), [7, 8]);
    assert_eq!(lan.nodes[&8].readiness(lan.now), Readiness::BadLink);

    for (id, is_bad) in [(6, true), (6, false), (7, false)] {
        lan.flag_link(id, is_bad);
        assert!(lan.hidden_at(1).is_empty());
        assert_eq!(lan.nodes[&8].readiness(lan.now), Readiness::Ready);
    }

    lan.run(120_000);
    assert_eq!(lan.hidden_at(1), [8]);
}

#[test]
fn flags_that_outlast_a_surge_are_withdrawn_once_a_process_has_started() {
    // Member 1 restarts, and member 9 is new.
    for (newcomer, starts_during_surge) in [(1, false), (1, true), (9, false), (9, true)] {
        let mut lan = converged(8);
        let start = |lan: &mut Lan| {
            let epoch = 1 + lan.now.as_nanos();
            lan.start_with_seeds(newcomer, boot(newcomer, epoch), &Config::lan("test"), &[2]);
            lan.run(5_000);
        };
        for id in 6..=8 {
            lan.flag_link(id, true);
        }

        if starts_during_surge {
            start(&mut lan);
            assert!(lan.nodes[&8].bad_link().is_some(), "the newcomer sees too many flags itself");
        }
        lan.flag_link(6, false);
        if !starts_during_surge {
            start(&mut lan);
        }

        assert!(
            lan.nodes.keys().all(|id| lan.hidden_at(*id).is_empty()),
            "{newcomer}, {starts_during_surge}"
        );
        assert_eq!(lan.nodes[&8].readiness(lan.now), Readiness::Ready);
    }
}

#[test]
fn a_joiner_hides_the_same_members_as_the_others() {
    let mut lan = converged(8);
    lan.flag_link(1, true);
    lan.flag_link(2, true);

    lan.start(boot(9, 1), &Config::lan("test"));
    lan.run(5_000);
    assert_eq!(lan.hidden_at(9), [1, 2]);
}

#[test]
fn a_flag_never_costs_the_quorum() {
    let mut lan = converged(6);
    let nodes = [1, 2, 3].map(|id| (NodeId(id), Seat::voter(format!("node-{id}")))).into();
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster { nodes, ..Roster::default() })));
    lan.run(3_000);
    lan.notices.clear();

    lan.flag_link(3, true);
    assert_eq!(lan.hidden_at(1), [3]);

    lan.nodes.remove(&2);
    lan.run(15_000);
    assert_eq!(lan.member_state(1, 3), Some(MemberState::Alive));
    assert_eq!(lan.nodes[&3].readiness(lan.now), Readiness::Ready);
    assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::QuorumState { .. })));
}

#[test]
fn a_hidden_member_still_receives_broadcasts() {
    let mut lan = converged(4);
    lan.flag_link(4, true);
    lan.command(1, Command::Broadcast(Broadcast::new("", "hello")));
    lan.run(100);
    assert_eq!((lan.hidden_at(1), lan.nodes[&4].stats().broadcasts_delivered), (vec![4], 1));
}

#[test]
fn members_without_flap_damping_neither_report_nor_hide_a_bad_link() {
    let mut config = Config::lan("test");
    config.membership.probation_returns = 0;
    let mut lan = Lan::with(6, &config);
    lan.run(3_000);
    lan.flag_link(5, true);
    assert!(lan.nodes.values().flat_map(Node::damped_members).next().is_none());

    lan.flag_link(5, false);
    lan.lossy_senders = vec![6];
    lan.run(120_000);
    assert!(!lan.has_link_report());
}

#[test]
fn one_flag_among_three_members_is_in_force_but_two_are_not() {
    let mut lan = converged(3);
    lan.lossy_senders = vec![3];
    lan.run(120_000);
    assert!((1..=2).all(|id| lan.hidden_at(id) == [3]));
    assert_eq!(lan.nodes[&3].readiness(lan.now), Readiness::BadLink);

    let mut lan = converged(3);
    lan.flag_link(3, true);
    lan.flag_link(2, true);
    assert!(lan.hidden_at(1).is_empty());
}

#[test]
fn two_members_never_hide_each_other_for_a_flag() {
    let mut lan = converged(2);
    lan.flag_link(2, true);
    assert!(lan.hidden_at(1).is_empty());
}

#[test]
#[ignore = "long"]
fn loss_of_a_quarter_on_all_links_flags_none_of_three_members() {
    let mut lan = converged(3);
    lan.loss = 25;
    for _ in 0..720 {
        lan.run(10_000);
        assert!(!lan.has_link_report());
    }
}

#[test]
fn a_flagged_voter_stays_unready_while_it_has_healthy_voters_on_probation() {
    let mut lan = converged(5);
    let nodes = [1, 2, 3].map(|id| (NodeId(id), Seat::voter(format!("node-{id}")))).into();
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster { nodes, ..Roster::default() })));
    lan.run(3_000);
    lan.flag_link(1, true);

    for _ in 0..5 {
        lan.side.insert(1, 1);
        lan.run(20_000);
        lan.side.clear();
        lan.run(8_000);
        for _ in 0..12 {
            lan.run(1_000);
            assert!(!lan.nodes[&1].readiness(lan.now).is_ready());
        }
    }
}

// Rule B14.
#[test]
fn a_member_in_a_crash_loop_is_shown_ten_seconds_after_its_last_restart() {
    let mut lan = converged(3);
    for epoch in 2..8 {
        lan.nodes.remove(&3);
        lan.run(12_000);
        lan.start(boot(3, epoch << 40), &Config::lan("test"));
        lan.run(2_000);
    }
    assert_eq!(lan.hidden_at(1), [3]);

    lan.run(9_000);
    assert!(lan.hidden_at(1).is_empty());
}

/// Returns how many of 100 datagrams of its application the first node accepts.
fn accepted_datagrams(lan: &mut Lan) -> usize {
    lan.answers.clear();
    for _ in 0..100 {
        lan.event(1, Event::Command(Command::SendDatagram { to: NodeId(2), port: 1, bytes: Vec::new() }));
    }
    lan.answers.iter().filter(|(_, answer)| answer.is_ok()).count()
}

// Rule G10.
#[test]
fn datagrams_of_the_application_are_shed_while_acks_are_late() {
    let mut lan = converged(4);
    assert_eq!(accepted_datagrams(&mut lan), 100);

    lan.delay = Config::lan("test").membership.probe_timeout;
    lan.run(5_000);
    assert!(accepted_datagrams(&mut lan) < 70);
}

// Rule G10.
#[test]
fn datagrams_of_the_application_are_not_shed_after_an_outage() {
    let mut lan = converged(4);
    lan.side.insert(1, 1);
    lan.run(5_000);
    lan.side.clear();
    assert_eq!(accepted_datagrams(&mut lan), 100);
}
