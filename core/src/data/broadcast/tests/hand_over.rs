//! The broadcasts of a member that leaves, and the reports of one that is isolated (rules C6 and C20).

use super::*;
use crate::api::boot::Phase;
use crate::api::error::Rejected;
use crate::base::id::MemberState;
use crate::tests::lan::boot;

const LEAVE: Command = Command::Leave { within: Duration::from_secs(5) };

impl Lan {
    fn reports_loss(&self, id: u64) -> bool {
        self.notices.contains(&(id, Notice::BroadcastsNotHandedOver))
    }

    fn run_until_announced(&mut self, id: u64) {
        while self.member_state(id, id) != Some(MemberState::Left) {
            self.run(10);
        }
    }

    fn has_departed(&self, id: u64) -> bool {
        self.notices.iter().any(|(at, notice)| *at == id && matches!(notice, Notice::Departed { .. }))
    }
}

#[test]
fn leave_waits_for_long_messages_in_every_preset() {
    for preset in presets() {
        let mut lan = lan(2, preset);
        for _ in 0..10 {
            lan.send_text(1, &"x".repeat(60_000));
        }
        lan.command(1, LEAVE);
        assert_eq!(lan.refused(1, Command::Broadcast(Broadcast::new("t", "late"))), Rejected::Leaving);
        lan.run(6_000);

        assert!(lan.has_departed(1) && !lan.reports_loss(1));
        assert_eq!(lan.delivered(2).iter().filter(|text| text.len() == 60_000).count(), 10);
    }
}

#[test]
fn leave_reports_messages_that_cannot_be_handed_over() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.dropped_kinds.push(Kind::Publish);
    lan.send_text(1, "bye");
    lan.command(1, LEAVE);
    lan.run(5_000);

    assert!(lan.reports_loss(1));
    assert!(lan.notices.contains(&(1, Notice::Departed { acknowledged: true, alone: false })));
}

#[test]
fn one_crashed_member_does_not_fail_the_leave() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.nodes.remove(&3);
    lan.send_text(1, "bye");
    lan.command(1, LEAVE);
    lan.run(5_500);

    assert!(lan.has_departed(1) && !lan.reports_loss(1));
    assert_eq!(lan.delivered(2), ["bye"]);
}

#[test]
fn leave_waits_for_nobody_if_all_leave() {
    let mut lan = lan(3, BroadcastConfig::pull());
    for id in 1..=3 {
        lan.send_text(id, "bye");
        lan.command(id, LEAVE);
    }
    lan.run(1_000);
    assert!((1..=3).all(|id| !lan.reports_loss(id) && lan.nodes[&id].phase() != Phase::Running));
}

#[test]
fn leave_does_not_wait_for_a_member_that_has_joined_after_the_message() {
    let mut lan = lan(1, BroadcastConfig::pull());
    lan.send_text(1, "early");
    lan.run(3_000);
    lan.start(boot(2, lan.now.as_nanos()), &config(BroadcastConfig::pull()));
    lan.run(3_000);

    lan.command(1, LEAVE);
    lan.run(1_000);
    assert!(lan.has_departed(1) && !lan.reports_loss(1));
}

#[test]
fn message_that_was_sent_before_any_member_was_admitted_is_handed_over_or_reported() {
    for admits in [false, true] {
        let mut lan = lan(1, BroadcastConfig::relay());
        let mut cautious = config(BroadcastConfig::relay());
        cautious.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(60));
        lan.start(boot(2, 1), &cautious);
        lan.run(100);
        lan.send_text(2, "paid");

        if admits {
            lan.command(2, Command::Admit { id: NodeId(1), admission: Admission::Accept });
        }
        lan.command(2, LEAVE);
        lan.run(10_000);
        assert!(lan.has_departed(2));
        assert_eq!(lan.reports_loss(2), !admits);
        assert_eq!(lan.delivered(1) == ["paid"], admits);
    }
}

#[test]
fn isolated_sender_reports_no_majority_and_hands_over_after_its_return() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.side.insert(1, 1);
    lan.run(120_000);
    lan.command(1, Command::Broadcast(Broadcast::new("t", "paid").report(Duration::from_secs(1))));
    lan.run(2_000);
    assert_eq!(lan.reached(1), [Reached::TimedOut { missing: Vec::new() }]);

    lan.side.clear();
    while !lan.has_converged() {
        lan.run(10);
    }
    lan.command(1, LEAVE);
    lan.run(10_000);
    assert!(!lan.reports_loss(1));
    assert_eq!([lan.delivered(2), lan.delivered(3)], [["paid"], ["paid"]]);
}

#[test]
fn member_that_has_given_a_message_up_does_not_confirm_it() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.small_mtu.extend([2, 3]);
    lan.send_text(1, &"x".repeat(900));
    lan.run(1_000);
    lan.send_text(1, "later");
    lan.run(1_000);

    // Member 2 reports the loss while it cannot ask the origin. Member 3 is still waiting for the message.
    let paused = lan.nodes.remove(&3).expect("the node runs");
    lan.side.insert(1, 1);
    lan.run(90_000);
    assert_eq!(lan.delivered(2), ["later", "lost 1-1"]);

    lan.side.clear();
    lan.nodes.insert(3, paused);
    lan.event(3, Event::Tick);
    while !lan.has_converged() {
        lan.run(10);
    }
    lan.command(1, LEAVE);
    lan.run(5_000);
    assert!(lan.reports_loss(1));
}

#[test]
fn isolated_member_waits_for_nobody_but_reports_the_loss() {
    let mut lan = lan(3, BroadcastConfig::relay());
    lan.side.insert(1, 1);
    lan.run(120_000);
    lan.send_text(1, "paid");
    lan.command(1, LEAVE);
    assert!(lan.reports_loss(1) && lan.has_departed(1));
}

#[test]
fn leave_during_a_rejoin_reports_the_loss_again() {
    // After the long partition, the member sees the others as Down.
    for partition_ms in [0, 120_000] {
        let mut lan = lan(3, BroadcastConfig::relay());
        lan.side.insert(1, 1);
        lan.run(partition_ms);
        lan.send_text(1, "paid");
        lan.command(1, Command::Leave { within: Duration::from_millis(300) });
        lan.run(400);
        assert!(lan.reports_loss(1) && lan.has_departed(1));

        for phase in [Phase::Waiting, Phase::Running] {
            lan.leave_during_a_rejoin(1, phase);
            assert!(lan.reports_loss(1) && lan.has_departed(1), "{phase:?}, after {partition_ms} ms");
        }
    }
}

/// Returns a cluster in which member 1 has broadcast and left, while all members but 2 have received nothing.
fn after_first_leave(members: u64, preset: BroadcastConfig) -> Lan {
    let mut lan = lan(members, preset);
    lan.inbound_blocked = (3..=members).collect();
    lan.send_text(1, "paid");
    lan.command(1, LEAVE);
    lan.run_until_announced(1);
    assert!(!lan.reports_loss(1) && lan.delivered(members).is_empty());
    lan
}

#[test]
fn member_that_has_confirmed_a_message_hands_it_over_too() {
    for preset in presets() {
        let mut lan = after_first_leave(3, preset);
        lan.command(2, LEAVE);
        lan.run(300);
        lan.inbound_blocked.clear();
        lan.run(6_000);

        assert!(lan.has_departed(2) && !lan.reports_loss(2));
        assert_eq!(lan.delivered(3), ["paid"]);
    }
}

#[test]
fn message_is_handed_over_along_a_chain_of_leaves() {
    let mut lan = after_first_leave(4, BroadcastConfig::relay());
    for id in [2, 3] {
        lan.command(id, LEAVE);
        lan.run(100);
        lan.inbound_blocked.retain(|blocked| *blocked != id + 1);
        lan.run_until_announced(id);
        assert!(!lan.reports_loss(id));
    }
    assert_eq!(lan.delivered(4), ["paid"]);
}

#[test]
fn leave_reports_a_confirmed_message_that_cannot_be_handed_over() {
    let mut lan = after_first_leave(3, BroadcastConfig::relay());
    lan.command(2, Command::Leave { within: Duration::from_secs(1) });
    lan.run(1_000);
    assert!(lan.reports_loss(2));
}

#[test]
fn leave_does_not_wait_for_a_member_that_has_joined_after_the_origin_has_left() {
    for pause_ms in [1_000, 30_000, 300_000] {
        let mut lan = lan(2, BroadcastConfig::pull());
        lan.send_text(1, "early");
        lan.command(1, LEAVE);
        lan.run(pause_ms);
        lan.start_with_seeds(3, boot(3, lan.now.as_nanos()), &config(BroadcastConfig::pull()), &[2]);
        lan.run(3_000);

        lan.command(2, LEAVE);
        lan.run(1_000);
        assert!(lan.has_departed(2) && !lan.reports_loss(2), "after {pause_ms} ms");
    }
}

#[test]
fn last_members_of_a_scale_down_hand_over_the_messages_of_all_others() {
    let mut lan = lan(20, BroadcastConfig::pull());
    for id in 1..20 {
        lan.send_text(id, "bye");
    }
    for id in 1..19 {
        lan.command(id, LEAVE);
        lan.run_until_announced(id);
    }

    lan.command(19, LEAVE);
    lan.run(1_000);
    assert!(lan.has_departed(19) && (1..20).all(|id| !lan.reports_loss(id)));
    assert_eq!(lan.delivered(20).len(), 19);
}
