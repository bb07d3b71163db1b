//! Store replication beside broadcasts, which share the relay.

use core::time::Duration;
use std::vec;

use crate::api::command::{Broadcast, Command, Write};
use crate::api::config::Config;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::Kind;

/// Three members with a cache of 256 KiB.
fn cluster() -> (Lan, Config) {
    let mut config = Config::lan("test");
    config.broadcast.cache_bytes_max = 256 << 10;
    config.broadcast.pending_bytes_max = 128 << 10;
    let mut lan = Lan::with(3, &config);
    lan.run(5_000);
    (lan, config)
}

fn broadcast(lan: &mut Lan, count: usize, bytes: usize) {
    for _ in 0..count {
        lan.command(1, Command::Broadcast(Broadcast::new("", vec![0; bytes])));
        lan.run(20);
    }
}

// Rule C5.
#[test]
fn store_replicates_while_broadcasts_fill_cache() {
    let (mut lan, config) = cluster();
    broadcast(&mut lan, 40, 8_000);
    lan.command(1, Command::Kv(vec![Write::put("k", vec![1; 40_000])]));
    lan.command(1, Command::Write(vec![Write::put("m", vec![1; 40_000])]));
    lan.run(100);

    let has_both = |lan: &Lan, id| {
        let node = &lan.nodes[&id];
        node.kv().get("k").is_some() && node.store().get(NodeId(1), "m").is_some()
    };
    assert!(has_both(&lan, 2) && has_both(&lan, 3));

    // The others confirm its keys only after their own initial sync has timed out.
    lan.start(boot(4, 1), &config);
    lan.run(4_000);
    assert!(has_both(&lan, 4) && lan.nodes[&4].kv().is_complete(), "a new member is served too");
}

// Rule C5.
#[test]
fn writing_to_the_store_does_not_evict_cached_broadcasts() {
    let (mut lan, _) = cluster();
    broadcast(&mut lan, 40, 8_000);
    let cached = lan.nodes[&2].recent("").count();

    for round in 0..40 {
        lan.command(1, Command::Kv(vec![Write::put("k", vec![round; 60_000])]));
        lan.run(50);
        assert_eq!(lan.nodes[&2].kv().get("k").map(|value| value[0]), Some(round));
    }
    assert_eq!(lan.nodes[&2].recent("").count(), cached);
}

#[test]
fn replication_stall_is_reported_until_writes_replicate() {
    let (mut lan, _) = cluster();
    let stall = |lan: &Lan| lan.nodes[&1].replication_stall(lan.now);

    lan.dropped_kinds.push(Kind::Publish);
    lan.command(1, Command::Kv(vec![Write::put("k", "v")]));
    lan.run(4_000);
    assert_eq!(stall(&lan), None, "a short outage is no stall");

    lan.run(16_000);
    for _ in 0..60 {
        lan.run(1_000);
        assert!(stall(&lan).is_some_and(|stall| stall >= Duration::from_secs(20)), "{:?}", lan.now);
    }

    lan.dropped_kinds.clear();
    lan.run(15_000);
    assert_eq!((stall(&lan), lan.nodes[&2].kv().get("k")), (None, Some(&b"v"[..])));
}

#[test]
fn batching_is_suspended_for_a_member_that_misses_retransmissions() {
    let (mut lan, _) = cluster();
    let may_batch = |lan: &mut Lan| {
        lan.command(1, Command::Broadcast(Broadcast::new("", vec![0; 8_000])));
        lan.nodes[&1].batch_receivers().any(|to| to == addr(2))
    };

    assert!(may_batch(&mut lan));
    lan.run(100);
    assert_eq!(lan.nodes[&1].batch_receivers().count(), 0, "only the last call counts");

    // The outage must exceed `LATE_GRACE`, because a shorter silence is attributed to a busy host.
    lan.dropped_kinds.push(Kind::Publish);
    broadcast(&mut lan, 3, 8_000);
    lan.run(500);
    lan.dropped_kinds.clear();
    lan.run(1_000);
    assert!(!may_batch(&mut lan));

    lan.run(12_000);
    assert!(may_batch(&mut lan));
}

// Rule C13.
#[test]
fn short_write_overtakes_the_queued_broadcasts() {
    let (mut lan, _) = cluster();
    lan.delay = Duration::from_millis(50);
    for _ in 0..48 {
        lan.command(1, Command::Broadcast(Broadcast::new("", vec![0; 1_000])));
    }
    lan.command(1, Command::Kv(vec![Write::put("k", "v")]));
    lan.notices.clear();
    lan.run(1_000);

    let notices = lan.notices.iter().filter(|(id, _)| *id == 2).map(|(_, notice)| notice);
    let earlier = notices.take_while(|notice| !matches!(notice, Notice::KvChanged));
    let overtaking = earlier.filter(|notice| matches!(notice, Notice::Delivered { .. })).count();
    assert!(overtaking <= 17, "only the first window is ahead of the write, not {overtaking} broadcasts");
}
