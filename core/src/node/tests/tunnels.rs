//! Requests and responses cross a tunnel that silently drops long datagrams (rule G8).

use std::{format, vec};

use crate::api::command::{Broadcast, Command, Write};
use crate::api::config::{Config, ElectionMode};
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::tests::lan::{Lan, boot};
use crate::wire::Kind;

/// The UDP payload of an IPv6 packet of 1,280 bytes.
const TUNNEL_MTU: usize = 1_232;

fn cluster(members: u64, config: &Config) -> Lan {
    let mut lan = Lan::with(members, config);
    lan.run(5_000);
    lan.path_mtu = TUNNEL_MTU;
    lan
}

fn write_keys(lan: &mut Lan, prefix: &str, count: usize) {
    let writes = (0..count).map(|number| Write::put(format!("{prefix}{number}"), "value"));
    lan.command(1, Command::Kv(writes.collect()));
}

#[test]
fn restarted_member_completes_its_initial_sync() {
    let config = Config::lan("test");
    for stored in [70, 100, 130] {
        let mut lan = cluster(2, &config);
        lan.confirms_all_writes = true;
        write_keys(&mut lan, "stored", stored);
        lan.run(5_000);

        lan.nodes.remove(&2);
        write_keys(&mut lan, "missed", 40);
        lan.run(3_000);
        lan.start(lan.boot_from_disk(2), &config);
        lan.run(3_000);

        let kv = lan.nodes[&2].kv();
        assert!(kv.is_complete() && kv.get("missed39").is_some(), "with {stored} stored keys");
    }
}

#[test]
fn new_member_fetches_large_records() {
    let config = Config::lan("test");
    let mut lan = cluster(1, &config);
    lan.path_mtu = usize::MAX;
    for id in 2..=5 {
        lan.start(boot(id, 1), &config);
        lan.command(id, Command::SetMeta(vec![0; 300]));
    }
    lan.run(5_000);

    lan.path_mtu = TUNNEL_MTU;
    lan.start(boot(6, 1), &config);
    lan.run(100);
    assert_eq!(lan.nodes[&6].member_count(), 6);
}

#[test]
fn missed_broadcasts_are_repaired_by_the_first_response() {
    for count in [9, 12] {
        let mut lan = cluster(2, &Config::lan("test"));
        lan.dropped_kinds = vec![Kind::Publish];
        for _ in 0..count {
            lan.command(1, Command::Broadcast(Broadcast::new("", vec![0; 100])));
        }
        lan.run(10_000);

        lan.dropped_kinds.clear();
        lan.run(5_000);
        let is_delivery =
            |(id, notice): &&(u64, Notice<'_>)| *id == 2 && matches!(notice, Notice::Delivered { .. });
        assert_eq!(lan.notices.iter().filter(is_delivery).count(), count);
    }
}

#[test]
fn holder_of_many_locks_keeps_them() {
    let mut config = Config::lan("test");
    config.election.mode = ElectionMode::Lease;
    let mut lan = cluster(2, &config);
    let roster = Roster { nodes: [(NodeId(1), Seat::voter("node-1"))].into(), ..Roster::default() };
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster)));
    lan.run(32_000);

    let names = || (0..100).map(|number| format!("lock-{number}"));
    for name in names() {
        lan.command(2, Command::Lock(name));
    }
    lan.run(40_000);

    let locks = lan.nodes[&2].locks();
    assert_eq!(names().filter(|name| locks.token(name, lan.now).is_some()).count(), 100);
}
