//! The removal of a member that still runs (rule A7).

use core::time::Duration;

use super::support::{converged, datagram};
use crate::api::boot::Phase;
use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Accused;

impl Lan {
    /// Delivers an accusation from member 1 to member 3.
    fn accuse(&mut self, incarnation: Incarnation, state: MemberState) {
        let accused = Accused { incarnation, state, removed: state == MemberState::Left, boot: 0 };
        let bytes = datagram(self, 1, 3, &[accused.into()]);
        self.event(3, Event::Datagram { from: addr(1), bytes: &bytes });
    }

    #[track_caller]
    fn assert_removed_everywhere(&self) {
        assert!(self.notices.contains(&(3, Notice::Removed)));
        assert!((1..=2).all(|id| self.member_state(id, 3) == Some(MemberState::Left)));
    }
}

/// Returns three members, of which the third was isolated and then removed. It has missed its removal.
fn cluster_with_unnoticed_removal() -> Lan {
    let mut lan = converged(3);
    lan.side.insert(3, 1);
    lan.run(15_000);
    lan.command(1, Command::RemovePeer(NodeId(3)));
    lan.run(5_000);
    lan
}

#[test]
fn a_removed_member_stops_although_it_first_refutes_a_queued_suspicion() {
    let mut lan = cluster_with_unnoticed_removal();
    lan.side.clear();
    lan.accuse(lan.nodes[&3].incarnation(), MemberState::Suspect);
    lan.run(1_000);
    lan.assert_removed_everywhere();
}

#[test]
fn a_removed_member_stops_although_it_has_changed_its_record() {
    let mut lan = cluster_with_unnoticed_removal();
    lan.command(3, Command::SetMeta(b"new".to_vec()));
    lan.side.clear();
    lan.run(30_000);
    lan.assert_removed_everywhere();
}

#[test]
fn a_lost_repetition_of_a_removal_is_sent_again() {
    let mut lan = cluster_with_unnoticed_removal();
    lan.side.clear();
    lan.broken = vec![(1, 3), (2, 3)];
    lan.accuse(lan.nodes[&3].incarnation(), MemberState::Suspect);
    lan.run(2_000);
    assert_eq!(lan.nodes[&3].phase(), Phase::Running);

    lan.broken.clear();
    lan.run(5_000);
    lan.assert_removed_everywhere();
}

#[test]
fn a_removal_does_not_stop_the_next_process() {
    let mut lan = cluster_with_unnoticed_removal();
    lan.side.clear();
    lan.start(boot(3, 1 << 40), &Config::lan("test"));
    lan.run(30_000);
    assert_eq!((lan.nodes[&3].phase(), lan.member_state(1, 3)), (Phase::Running, Some(MemberState::Alive)));
}

#[test]
fn a_removal_does_not_stop_a_process_that_has_joined_again() {
    let mut lan = converged(3);
    lan.command(3, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    lan.command(1, Command::RemovePeer(NodeId(3)));
    lan.run(100);

    lan.command(3, Command::Join { seeds: vec![addr(1)] });
    lan.run(30_000);
    assert_eq!((lan.nodes[&3].phase(), lan.member_state(1, 3)), (Phase::Running, Some(MemberState::Alive)));
}

#[test]
fn a_removal_counts_in_an_epoch_that_the_process_has_used_but_not_in_a_skipped_one() {
    let mut lan = converged(3);
    let first = lan.nodes[&3].incarnation();
    let skipped = Incarnation::first(first.epoch + 1);
    lan.accuse(skipped, MemberState::Down);
    assert!(lan.nodes[&3].incarnation().epoch > skipped.epoch);

    lan.accuse(skipped, MemberState::Left);
    assert_eq!(lan.nodes[&3].phase(), Phase::Running);
    lan.accuse(first, MemberState::Left);
    assert_eq!(lan.nodes[&3].phase(), Phase::Ended);
}
