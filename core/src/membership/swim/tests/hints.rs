//! Members that are remembered across restarts (rule B25).

use core::time::Duration;
use std::vec::Vec;

use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::notice::Notice;
use crate::base::id::Slot;
use crate::node::readiness::Readiness;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

fn config() -> Config {
    Config::lan("test")
}

/// Runs a cluster until its hints are stored, and then crashes all members.
fn crashed(members: u64) -> Lan {
    let mut lan = Lan::new(members);
    lan.confirms_all_writes = true;
    lan.run(3_000);
    lan.nodes.clear();
    lan.in_flight.clear();
    lan.kinds.clear();
    lan
}

fn writes(lan: &Lan, id: u64) -> Vec<Vec<u8>> {
    let hints = lan.stored.iter().filter(|(owner, slot, ..)| (*owner, *slot) == (id, Slot::Members));
    hints.map(|(.., bytes)| bytes.clone()).collect()
}

fn restart(lan: &mut Lan, id: u64, config: &Config, seeds: &[u64]) {
    let mut boot = boot(id, lan.now.as_nanos());
    boot.set_slot(Slot::Members, writes(lan, id).pop());
    lan.start_with_seeds(id, boot, config, seeds);
}

fn joins(lan: &Lan) -> u64 {
    lan.kinds.get(&Kind::Join).copied().unwrap_or(0)
}

#[test]
fn restarted_members_find_each_other_without_their_seed() {
    let mut lan = crashed(5);
    for id in 2..=5 {
        restart(&mut lan, id, &config(), &[1]);
    }
    lan.run(6_000);
    assert!(lan.nodes.values().all(|node| node.live_members().count() == 4));
}

#[test]
fn members_that_left_can_reconnect_in_any_restart_order() {
    let mut lan = Lan::new(3);
    for id in 1..=3 {
        lan.run(15_000);
        lan.command(id, Command::Leave { within: Duration::from_secs(1) });
    }
    lan.run(2_000);
    lan.nodes.clear();

    restart(&mut lan, 1, &config(), &[]);
    lan.run(200_000);

    restart(&mut lan, 3, &config(), &[]);
    lan.run(2_000);
    assert_eq!(lan.nodes[&3].live_members().count(), 2);
}

#[test]
fn unreachable_remembered_members_are_tried_a_limited_number_of_times() {
    let mut lan = crashed(3);
    restart(&mut lan, 2, &config(), &[]);
    lan.run(12_100);
    assert_eq!(lan.nodes[&2].readiness(lan.now), Readiness::Ready);
    lan.run(600_000);
    assert_eq!(joins(&lan), 2 * 7);
    assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::SeedSilent { .. })));
}

#[test]
fn different_member_at_remembered_address_is_not_joined() {
    for cluster in ["test", "other"] {
        let mut lan = crashed(2);
        let mut other = boot(9, 1);
        other.addr = addr(1);
        lan.start_with_seeds(9, other, &Config::lan(cluster), &[]);

        restart(&mut lan, 2, &config(), &[]);
        lan.run(70_000);
        assert!(lan.nodes.values().all(|node| node.live_members().count() == 1));
        assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::SeedOfOtherCluster { .. })));
    }
}

#[test]
fn responsive_seed_takes_precedence_over_remembered_members() {
    let mut lan = crashed(2);
    lan.start_with_seeds(1, boot(1, lan.now.as_nanos()), &config(), &[]);
    lan.start_with_seeds(9, boot(9, 1), &config(), &[]);
    restart(&mut lan, 2, &config(), &[9]);
    lan.run(70_000);
    restart(&mut lan, 2, &config(), &[]);
    lan.run(70_000);
    assert_eq!([1, 2].map(|id| lan.nodes[&id].live_members().count()), [1, 2]);
}

#[test]
fn stored_addresses_are_erased_when_remember_members_is_off() {
    let mut lan = crashed(3);
    let mut off = config();
    off.membership.remember_members = false;
    for config in [off, config()] {
        restart(&mut lan, 2, &config, &[]);
        lan.run(70_000);
    }
    assert_eq!(joins(&lan), 0);
}

#[test]
fn remembered_members_of_another_cluster_are_ignored() {
    let mut lan = crashed(3);
    restart(&mut lan, 2, &Config::lan("other"), &[]);
    lan.run(70_000);
    assert_eq!(joins(&lan), 0);
}

#[test]
fn remembered_members_are_not_rewritten_while_the_cluster_is_stable() {
    let mut lan = Lan::new(20);
    lan.run(5_000);
    let before = writes(&lan, 2);
    lan.run(25_000);
    assert_eq!(writes(&lan, 2), before);
    // The cluster tag, and an id and an IPv4 address for each member.
    assert_eq!(before.last().map(Vec::len), Some(8 + 16 * (8 + 7)));
}
