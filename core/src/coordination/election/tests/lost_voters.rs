//! Voters that crash just before a change, lose their disks, or survive alone.

use alloc::vec::Vec;
use core::time::Duration;

use super::{config, voters};
use crate::api::admin::{AdminOp, AdminRequest};
use crate::api::command::Command;
use crate::api::config::{Config, ElectionMode};
use crate::api::discovery::Discovery;
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::base::id::NodeId;
use crate::membership::quorum::{RosterChange, Voters};
use crate::node::copies::distrust_copy;
use crate::node::readiness::Readiness;
use crate::tests::lan::Lan;

fn durable() -> Config {
    let mut config = config(ElectionMode::Lease);
    config.election.durable = true;
    config
}

fn forced(ids: impl IntoIterator<Item = u64>) -> Command {
    let RosterChange::Replace(roster) = voters(ids) else { unreachable!("`voters` replaces the roster") };
    Command::ChangeRoster(RosterChange::Force(roster))
}

impl Lan {
    /// Returns four members. Member 1 has founded the cluster, and added voters 2 and 3 while member 4 was
    /// off.
    fn grown(configure: fn(&mut Self)) -> Self {
        let mut lan = Self::new(0);
        lan.confirms_all_writes = true;
        configure(&mut lan);
        lan.restart_durably(&[1, 2, 3, 4]);
        lan.command(1, Command::ChangeRoster(voters([1])));
        lan.run(3_000);
        lan.nodes.remove(&4);

        for last in [2, 2, 3] {
            lan.event(1, Event::Command(Command::ChangeRoster(voters(1..=last))));
            lan.run(7_000);
        }
        assert!(lan.nodes[&1].quorum().votes(NodeId(3)));
        lan
    }

    /// Returns only the wiped voter 2. Its roster is unconfirmed, and came from voter 1, which has crashed.
    fn unconfirmed_survivor() -> Self {
        let mut lan = Self::grown(|_| {});
        lan.nodes.remove(&3);
        lan.stored.retain(|(id, ..)| *id != 2);
        lan.restart_durably(&[2]);
        assert_eq!(lan.readiness_of(2), Readiness::Unconfirmed);

        lan.nodes.remove(&1);
        lan.run(60_000);
        lan
    }

    fn restart_durably(&mut self, ids: &[u64]) {
        for id in ids {
            self.start_with_seeds(*id, self.boot_from_disk(*id), &durable(), &[1, 2, 3, 4]);
        }
        self.run(25_000);
    }

    /// Starts members with a list of voters, and runs them until a copy's attendance has had its time.
    fn restart_with_list(&mut self, ids: &[u64], list: &[u64]) {
        let peers: Vec<u64> = self.nodes.keys().chain(ids).copied().collect();
        for id in ids {
            let seeds: Vec<u64> = peers.iter().copied().filter(|peer| peer != id).collect();
            self.start_with_seeds(*id, self.boot_from_disk(*id), &durable(), &seeds);
            let names = list.iter().map(|id| (NodeId(*id), format!("n{id}")));
            self.command(*id, Command::NameVoters(Voters::with_ids(names)));
        }
        self.run(40_000);
    }

    /// Replaces a member's disk with its part of `backup`, which is recognised as a copy.
    fn restore_copy(&mut self, id: u64, backup: &Self) {
        let writes = backup.stored.iter().filter(|write| write.0 == id).cloned();
        let copied = writes
            .filter_map(|(id, slot, serial, bytes)| Some((id, slot, serial, distrust_copy(slot, bytes)?)));
        self.stored.retain(|write| write.0 != id);
        self.stored.extend(copied);
    }

    /// Lets the leader change the voters.
    fn change_voters_to(&mut self, ids: &[u64]) {
        for _ in 0..2 {
            self.event(self.leader().0, Event::Command(Command::ChangeRoster(voters(ids.iter().copied()))));
            self.run(7_000);
        }
    }

    /// Returns the wiped voters 1 to 3, which have continued the first roster of member 5. Member 4 is off, and has a
    /// later roster in which it has replaced voter 3.
    fn changed_back() -> Self {
        let mut lan = Self::new(0);
        lan.confirms_all_writes = true;
        lan.restart_with_list(&[1, 2, 3, 4, 5], &[1, 2, 3]);
        lan.nodes.remove(&5);

        lan.change_voters_to(&[1, 2, 3, 4]);
        lan.change_voters_to(&[1, 2, 4]);
        lan.run(10_000);
        assert!(!lan.nodes[&4].quorum().votes(NodeId(3)));

        lan.nodes.clear();
        lan.stored.retain(|(id, ..)| *id > 3);
        lan.restart_with_list(&[5, 1, 2, 3], &[1, 2, 3]);
        assert_eq!(lan.leaders().len(), 1);
        lan
    }

    fn readiness_of(&self, id: u64) -> Readiness {
        self.nodes[&id].readiness(self.now)
    }
}

// Rule E32.
#[test]
fn vote_is_not_removed_just_after_another_voter_has_crashed() {
    let mut lan = Lan::grown(|_| {});
    lan.nodes.remove(&2);
    lan.command(3, Command::LeavePermanently { within: Duration::from_secs(10) });
    lan.run(20_000);

    lan.restart_durably(&[3]);
    assert_eq!(lan.leaders().len(), 1);
}

// Rule E32.
#[test]
fn checked_change_needs_responses_from_the_next_majority() {
    let mut lan = Lan::grown(|_| {});
    lan.nodes.remove(&2);
    for _ in 0..2 {
        assert_eq!(lan.refused(1, Command::ChangeRosterChecked(voters([1, 2]))), Rejected::AwaitingVoters);
        lan.run(100);
    }

    assert_eq!(lan.refused(1, Command::ChangeRosterChecked(voters([1, 3]))), Rejected::AwaitingVoters);
    lan.run(100);
    lan.command(1, Command::ChangeRosterChecked(voters([1, 3])));
}

// Rule E18.
#[test]
fn withdrawn_request_removes_no_vote() {
    let mut lan = Lan::grown(|_| {});
    lan.nodes.remove(&2);
    lan.command(3, Command::GiveUpVote);
    lan.run(5_000);
    lan.command(3, Command::KeepVote);
    lan.run(1_000);

    lan.restart_durably(&[2]);
    assert!(lan.nodes[&1].quorum().votes(NodeId(3)));
}

// Rule E17.
#[test]
fn sole_survivor_with_seeds_leads_after_each_forced_roster() {
    let mut lan = Lan::grown(|_| {});
    lan.nodes.clear();

    for _ in 0..2 {
        lan.restart_durably(&[2]);
        assert_eq!(lan.leaders(), []);

        lan.command(2, forced([2]));
        lan.run(15_000);
        assert_eq!((lan.leader().0, lan.readiness_of(2)), (2, Readiness::Ready));
    }
}

// Rule E33.
#[test]
fn wiped_founder_does_not_lead_with_an_outdated_roster() {
    let mut lan = Lan::grown(|_| {});
    lan.side.extend([(1, 1), (4, 1)]);
    lan.stored.retain(|(id, ..)| *id != 1);

    // A restart must not confirm the roster either.
    for _ in 0..2 {
        lan.restart_durably(&[1, 4]);
        assert_eq!((lan.leaders().len(), lan.readiness_of(1)), (1, Readiness::Unconfirmed));
    }

    lan.side.clear();
    lan.run(60_000);
    assert_eq!(lan.readiness_of(1), Readiness::Ready);
}

// Rule E33.
#[test]
fn roster_from_before_the_leases_needs_a_confirmation_too() {
    let mut lan = Lan::with(2, &config(ElectionMode::Off));
    lan.run(1_000);
    lan.command(1, Command::ChangeRoster(voters([1])));
    lan.run(3_000);

    lan.confirms_all_writes = true;
    lan.stored.retain(|(id, ..)| *id != 1);
    lan.restart_durably(&[1, 2]);
    assert_eq!(lan.leaders(), []);
}

// Rule E33.
#[test]
fn wiped_majority_needs_a_forced_roster() {
    let mut lan = Lan::grown(|_| {});
    lan.stored.retain(|(id, ..)| *id == 3);
    lan.restart_durably(&[1, 2]);
    assert_eq!(lan.leaders(), []);

    lan.command(3, forced(1..=3));
    lan.run(10_000);
    assert_eq!(lan.leaders().len(), 1);
    assert!((1..=3).all(|id| lan.readiness_of(id) == Readiness::Ready));
}

// Rule E33.
#[test]
fn wiped_majority_confirms_only_the_roster_of_its_list_and_only_with_all_voters() {
    for (list, running, leaders) in [(&[1, 2, 3][..], 3, 1), (&[1, 2], 3, 0), (&[1, 2, 3], 2, 0)] {
        let mut lan = Lan::grown(|_| {});
        lan.nodes.retain(|id, _| *id <= running || *id > 3);
        lan.stored.retain(|(id, ..)| *id > 2);
        lan.restart_durably(&[1, 2]);

        for id in [1, 2] {
            let names = list.iter().map(|id| (NodeId(*id), format!("n{id}")));
            lan.command(id, Command::NameVoters(Voters::with_ids(names)));
        }
        lan.run(20_000);
        assert_eq!(lan.leaders().len(), leaders, "list {list:?}, {running} voters run");
    }
}

// Rule E33.
#[test]
fn wiped_voter_is_confirmed_although_acks_miss_the_probe_timeout() {
    let mut lan = Lan::grown(|_| {});
    lan.delay = Duration::from_millis(400);
    lan.stored.retain(|(id, ..)| *id != 2);
    lan.restart_durably(&[2]);

    assert!(lan.nodes[&2].quorum().votes(NodeId(2)));
    assert!(lan.nodes[&2].subsystems.upper.get().quorum.rosters.local.is_confirmed);
}

// Rule E33.
#[test]
fn roster_that_could_not_be_confirmed_is_refused() {
    let mut lan = Lan::grown(|_| {});
    assert_eq!(lan.refused(1, forced([1, 8, 9])), Rejected::TooFewVoters);
}

// Rule D16.
#[test]
fn member_is_not_ready_until_it_reaches_a_named_voter() {
    for id in [1, 4] {
        let mut lan = Lan::new(0);
        lan.confirms_all_writes = true;
        lan.nodes
            .insert(id, crate::node::Node::new(lan.boot_from_disk(id), durable(), lan.now).expect("valid"));
        let named = Voters::with_ids((1..=3).map(|id| (NodeId(id), std::format!("node-{id}"))));
        lan.command(id, Command::NameVoters(named));
        lan.command(id, Command::Discovery(Discovery::Complete));
        lan.command(id, Command::Join { seeds: vec![] });
        lan.run(60_000);

        assert_eq!(lan.readiness_of(id), Readiness::MetNobody);
        assert!(!lan.nodes[&id].kv().is_complete());
    }
}

#[test]
fn forced_roster_has_leases_if_its_voters_grant_them() {
    let mut lan = Lan::grown(|_| {});
    lan.start_with_seeds(4, lan.boot_from_disk(4), &config(ElectionMode::Off), &[1]);
    lan.run(5_000);
    let is_leased = |lan: &Lan| lan.nodes[&1].quorum().roster().is_some_and(|roster| roster.leased);

    lan.command(4, forced([1, 2]));
    lan.run(5_000);
    assert!(is_leased(&lan));

    for id in [1, 2] {
        lan.start_with_seeds(id, lan.boot_from_disk(id), &config(ElectionMode::Bully), &[3]);
    }
    lan.run(10_000);
    lan.command(3, forced([1, 2]));
    lan.run(5_000);
    assert!(!is_leased(&lan), "the author's own mode does not count");
}

// Rule E28.
#[test]
fn member_that_may_lead_takes_a_new_boot_at_a_rejoin_without_a_roster() {
    let mut lan = Lan::with(2, &config(ElectionMode::Lease));
    lan.run(4_000);
    let boot = lan.nodes[&2].boot();

    lan.command(2, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    lan.command(2, Command::Join { seeds: std::vec![crate::tests::lan::addr(1)] });
    lan.run(4_000);
    assert_ne!(lan.nodes[&2].boot(), boot);
}

// Rule E33.
#[test]
fn wiped_voter_is_confirmed_through_a_helper() {
    let mut lan = Lan::grown(|_| {});
    lan.set_broken_links([(1, 2)]);
    lan.stored.retain(|(id, ..)| *id != 2);

    // As in a large cluster, the regular probe of voter 1 comes late.
    let mut config = durable();
    config.membership.ring_probes = 15;
    lan.start_with_seeds(2, lan.boot_from_disk(2), &config, &[3]);
    lan.run(8_000);

    assert!(lan.nodes[&2].quorum().votes(NodeId(2)));
    assert!(lan.nodes[&2].subsystems.upper.get().quorum.rosters.local.is_confirmed);
}

// Rule E33.
#[test]
fn unconfirmed_roster_without_a_holder_yields_to_an_earlier_version() {
    let mut lan = Lan::unconfirmed_survivor();
    lan.restart_durably(&[4]);

    assert_eq!(lan.nodes[&2].quorum().version(), lan.nodes[&4].quorum().version());
}

// Rule E33.
#[test]
fn unconfirmed_roster_without_a_holder_yields_to_another_origin() {
    let mut lan = Lan::unconfirmed_survivor();
    lan.stored.retain(|(id, ..)| *id != 4);
    lan.restart_durably(&[4]);

    lan.command(4, forced([4]));
    lan.run(5_000);
    assert!(lan.nodes[&2].quorum().votes(NodeId(4)));
}

// Rule E33.
#[test]
fn lost_roster_does_not_lead_beside_an_attended_one() {
    let mut lan = Lan::changed_back();
    lan.side.extend([(1, 1), (4, 1)]);

    // A restart must not confirm the lost roster either.
    for restarted in [4, 1] {
        lan.restart_with_list(&[restarted], &[1, 2, 3]);
        assert_eq!((lan.leaders().len(), lan.readiness_of(1)), (1, Readiness::Unconfirmed));
    }
}

// Rule E33.
#[test]
fn recovery_ends_the_stop_that_a_lost_roster_causes() {
    let mut lan = Lan::changed_back();
    lan.restart_with_list(&[4], &[1, 2, 3]);
    assert_eq!(lan.leaders(), []);
    assert_eq!(lan.nodes[&1].quorum().displaced_roster().map(|(by, _)| by), Some(NodeId(4)));

    lan.nodes.remove(&4);
    let recovery = AdminRequest::new(AdminOp::RecoverMajority([1, 2, 3].map(NodeId).into()));
    lan.command(1, Command::Administer(recovery.within(Duration::from_secs(60))));
    lan.run(60_000);

    lan.restart_with_list(&[4], &[1, 2, 3]);
    assert_eq!(lan.leaders().len(), 1);
    assert!(lan.nodes[&4].quorum().votes(NodeId(3)));
}

// Rule E33.
#[test]
fn restored_former_sole_voter_leads_only_if_its_list_names_it_alone() {
    for (list, leaders) in [(&[1, 2, 3][..], 0), (&[1], 1)] {
        let mut backup = Lan::new(0);
        backup.confirms_all_writes = true;
        backup.restart_with_list(&[1], &[1]);
        assert_eq!(backup.leaders().len(), 1);

        let mut lan = Lan::new(0);
        lan.confirms_all_writes = true;
        lan.restore_copy(1, &backup);

        // A restart must not confirm the copy either.
        for _ in 0..2 {
            lan.restart_with_list(&[1], list);
            assert_eq!(lan.leaders().len(), leaders, "list {list:?}");
        }
    }
}

// Rule E33.
#[test]
fn copies_never_confirm_each_other_but_supply_their_roster() {
    let backup = Lan::grown(|_| {});
    let mut lan = Lan::new(0);
    lan.confirms_all_writes = true;
    lan.restore_copy(1, &backup);
    lan.restore_copy(2, &backup);

    lan.restart_with_list(&[1, 2], &[1, 2, 3]);
    assert_eq!((lan.leaders().len(), lan.readiness_of(1)), (0, Readiness::Unconfirmed));

    lan.restart_with_list(&[3], &[1, 2, 3]);
    assert_eq!(lan.leaders().len(), 1);
    assert_eq!(lan.nodes[&3].quorum().generation(), backup.nodes[&3].quorum().generation());
}

// Rule E33.
#[test]
fn confirmed_copy_is_trusted_after_a_restart() {
    let mut lan = Lan::grown(|_| {});
    let mut backup = Lan::new(0);
    backup.stored.clone_from(&lan.stored);
    lan.restore_copy(1, &backup);
    lan.restart_durably(&[1]);

    lan.nodes.clear();
    lan.restart_durably(&[1, 2]);
    assert_eq!(lan.leaders().len(), 1);
}

// Rule E33.
#[test]
fn majority_of_copies_can_be_recovered() {
    let backup = Lan::grown(|_| {});
    let mut lan = Lan::new(0);
    lan.confirms_all_writes = true;
    lan.restore_copy(1, &backup);
    lan.restore_copy(2, &backup);
    lan.restart_durably(&[1, 2]);

    let recovery = AdminRequest::new(AdminOp::RecoverMajority([1, 2].map(NodeId).into()));
    lan.command(1, Command::Administer(recovery.within(Duration::from_secs(60))));
    lan.run(60_000);
    assert_eq!(lan.leaders().len(), 1);
}

// Rule E33.
#[test]
fn former_voter_with_its_former_list_does_not_overrule_the_voters() {
    let mut lan = Lan::changed_back();
    let mut backup = Lan::new(0);
    backup.stored.clone_from(&lan.stored);
    lan.restore_copy(4, &backup);

    lan.restart_with_list(&[4], &[1, 2, 4]);
    assert_eq!((lan.leaders().len(), lan.readiness_of(1)), (0, Readiness::Unconfirmed));
}
