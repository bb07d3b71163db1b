//! New members that reach each other before they reach the cluster (rule D12).

use core::net::SocketAddr;

use super::*;
use crate::api::readiness::SyncWait;

/// Starts new members with all addresses as seeds, and returns whether one was ever ready without the key.
fn is_ready_without_key(config: &Config, newcomers: u64, outage_millis: u64, loss_percent: usize) -> bool {
    let mut lan = Lan::with(3, config);
    lan.run(10_000);
    lan.kv(1, [Write::put("limit", "chosen")]);
    lan.run(3_000);

    let ids = 4..4 + newcomers;
    let seeds: Vec<u64> = (1..ids.end).collect();
    lan.loss = loss_percent;
    for id in ids.clone() {
        lan.side.insert(id, 1);
        lan.start_with_seeds(id, boot(id, SECOND), config, &seeds);
    }

    for elapsed in (0..20_000).step_by(100) {
        if elapsed == outage_millis {
            lan.side.clear();
        }
        lan.run(100);

        let stores = ids.clone().map(|id| lan.nodes[&id].kv());
        if stores.filter(|kv| kv.is_complete()).any(|kv| kv.get("limit").is_none()) {
            return true;
        }
    }

    assert!(ids.into_iter().all(|id| lan.nodes[&id].kv().is_complete()));
    false
}

#[test]
#[ignore = "long"]
fn newcomers_wait_for_their_silent_seeds() {
    for newcomers in [2, 5, 20] {
        for (outage_millis, loss_percent) in [(4_000, 0), (8_000, 0), (0, 20), (8_000, 20)] {
            assert!(
                !is_ready_without_key(&config(), newcomers, outage_millis, loss_percent),
                "{newcomers} newcomers, an outage of {outage_millis} ms, {loss_percent} % loss"
            );
        }
    }
}

#[test]
fn wait_for_silent_seeds_does_not_shrink_with_the_preset() {
    assert!(!is_ready_without_key(&Config::local("test"), 2, 8_000, 0));
}

#[test]
fn newcomers_that_a_full_cluster_refuses_wait_for_its_keys() {
    let mut config = config();
    config.membership.members_max = 4;
    let mut lan = Lan::with(4, &config);
    lan.run(13_000);
    lan.kv(1, [Write::put("limit", "chosen")]);

    for id in [5, 6] {
        lan.start_with_seeds(id, boot(id, SECOND), &config, &[1, 5, 6]);
    }
    lan.run(60_000);
    assert!(lan.nodes[&5].is_joined() && !lan.nodes[&5].kv().is_complete());
    assert_eq!(lan.nodes[&5].sync_wait(lan.now), Some(SyncWait::Refused { seed: addr(1) }));

    for id in [3, 4] {
        lan.command(id, Command::Leave { within: Duration::from_secs(1) });
    }
    lan.run(15_000);
    assert!(lan.nodes[&5].kv().is_complete());
    assert_eq!(lan.nodes[&5].kv().get("limit"), Some(&b"chosen"[..]));
}

/// Returns a cluster of two with a key, and starts a newcomer whose seed is the first member.
fn lan_with_newcomer() -> Lan {
    let mut lan = lan(2);
    lan.kv(1, [Write::put("limit", "chosen")]);
    lan.run(3_000);
    lan.start(boot(3, SECOND), &config());
    lan
}

// Rule D12.
#[test]
fn newcomers_do_not_all_fetch_the_keys_from_their_seed() {
    let mut lan = lan(4);
    lan.kv(1, [Write::put("limit", "chosen")]);
    lan.run(3_000);

    let served_by_seed = |lan: &Lan| lan.nodes[&1].stats().kv_served;
    let before = served_by_seed(&lan);
    for id in 5..11 {
        lan.start(boot(id, SECOND), &config());
        lan.run(1_000);
    }

    assert!(lan.all_have("limit", Some("chosen")));
    let served = served_by_seed(&lan) - before;
    assert!(served < 6, "the seed has sent {served} responses to 6 newcomers");
}

/// Lets a newcomer begin to fetch 1.2 MB from a member with 256 kbit/s, while another one rewrites a key or
/// not. Returns the milliseconds until it is complete.
fn time_beside_a_slow_source(has_writes: bool) -> u64 {
    let mut lan = lan(3);
    for batch in 0..60 {
        lan.kv(1, [Write::put(format!("old/{batch}"), [0; 20_000])]);
    }
    lan.run(3_000);
    lan.limit_uplink(1, 32_000);

    lan.set_broken_links([(2, 4), (3, 4)]);
    lan.start(boot(4, SECOND), &config());
    let mut millis = 0;
    while !lan.nodes[&4].kv().is_complete() {
        if has_writes {
            lan.kv(2, [Write::put("busy", lan.now.as_nanos().to_le_bytes())]);
        }
        lan.run(20);
        millis += 20;
        if millis == 500 {
            lan.broken.clear();
        }
    }

    assert_eq!(lan.nodes[&4].kv().list("old/").count(), 60);
    millis
}

// Rules C17 and D18.
#[test]
fn newcomer_leaves_a_slow_source_of_keys() {
    let times = [false, true].map(time_beside_a_slow_source);
    assert!(times.iter().all(|millis| *millis < 15_000), "{times:?} ms, whereas the slow source needs 38 s");
}

fn has_timed_out(lan: &Lan) -> bool {
    lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::KvSyncTimedOut { .. }))
}

// Rule D12.
#[test]
fn sync_does_not_time_out_while_its_seed_is_live() {
    let mut lan = lan_with_newcomer();

    // The newcomer still learns from others that its seed is live, but gets nothing that shows who is synced.
    lan.run(4);
    lan.broken.push((2, 3));
    lan.dropped_from.extend([Kind::Compare, Kind::Publish, Kind::Ping].map(|kind| (1, kind)));
    lan.run(30_000);
    assert!(!lan.nodes[&3].kv().is_complete());

    lan.dropped_from.clear();
    lan.run(3_000);
    assert!(lan.nodes[&3].kv().is_complete() && lan.all_have("limit", Some("chosen")));
    assert!(!has_timed_out(&lan));
}

/// Returns a cluster in which only member 1 has a key, and member 3 cannot reach it directly.
fn lan_with_timed_out_sync() -> Lan {
    let mut lan = lan(1);
    lan.kv(1, [Write::put("limit", "chosen")]);
    lan.dropped_kinds.push(Kind::Publish);
    for id in [2, 3] {
        lan.start(boot(id, SECOND), &config());
    }
    lan.run(2_000);

    lan.set_broken_links([(1, 3)]);
    lan.run(40_000);
    lan
}

// Rule D12.
#[test]
fn sync_times_out_with_a_warning_if_its_sources_are_reachable_only_indirectly() {
    let lan = lan_with_timed_out_sync();
    assert!(!lan.nodes[&2].kv().is_complete(), "its source is directly reachable");
    assert!(lan.nodes[&3].kv().is_complete());
    assert!(lan.notices.contains(&(3, Notice::KvSyncTimedOut { source: NodeId(1) })));
}

// Rule D12.
#[test]
fn warning_about_a_timed_out_sync_lasts_until_the_keys_have_arrived() {
    let mut lan = lan_with_timed_out_sync();
    lan.broken.clear();
    lan.run(10_000);
    assert_eq!(lan.nodes[&3].kv().timed_out_source(), Some(NodeId(1)));

    lan.dropped_kinds.clear();
    lan.run(20_000);
    assert!(lan.all_have("limit", Some("chosen")));
    assert_eq!(lan.nodes[&3].kv().timed_out_source(), None);
}

// Rule D12.
#[test]
fn warning_about_a_timed_out_sync_outlasts_a_crash_of_the_source_but_not_its_removal() {
    let mut lan = lan_with_timed_out_sync();
    lan.nodes.remove(&1);
    lan.run(30_000);
    assert_eq!(lan.nodes[&3].kv().timed_out_source(), Some(NodeId(1)));

    lan.command(2, Command::RemovePeer(NodeId(1)));
    lan.run(2_000);
    assert_eq!(lan.nodes[&3].kv().timed_out_source(), None);
}

// Rule D12.
#[test]
fn cluster_that_starts_under_writes_becomes_ready() {
    let mut lan = lan(0);
    for id in 1..=6 {
        lan.start_with_seeds(id, boot(id, SECOND), &config(), &[1, 2, 3]);
    }

    for round in 0..120 {
        for id in [5, 6] {
            lan.kv(id, [Write::put(format!("{id}/{round}"), "v")]);
        }
        lan.run(100);
    }
    assert!(lan.nodes.values().all(|node| node.readiness(lan.now).is_ready()));
}

// Rule D12.
#[test]
fn writer_does_not_take_over_the_sync_of_a_newcomer() {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("old", "v")]);
    lan.run(3_000);

    // Nobody responds, so the requests back off, and go to random members.
    lan.dropped_kinds.push(Kind::Compare);
    lan.start(boot(4, SECOND), &config());
    for round in 0..300 {
        lan.kv(3, [Write::put("busy", format!("{round}"))]);
        lan.run(10);
    }

    let requests = lan.nodes[&4].stats().reconciliations;
    assert!(requests < 30, "{requests} requests, whereas 300 writes have arrived");
}

// Rule D12.
#[test]
fn wait_for_a_silent_seed_counts_from_the_first_contact() {
    let mut lan = Lan::with(0, &config());
    for id in [2, 3] {
        lan.start_with_seeds(id, boot(id, SECOND), &config(), &[]);
    }
    lan.run(15_000);

    for id in [2, 3] {
        lan.command(id, Command::Join { seeds: [1, 2, 3].map(addr).into() });
    }
    lan.run(11_500);
    assert_eq!(lan.nodes[&2].sync_wait(lan.now), Some(SyncWait::SilentSeed { seed: addr(1) }));

    lan.run(1_000);
    assert!(lan.nodes[&2].kv().is_complete());
}

// Rule D16.
#[test]
fn lone_member_that_is_given_a_silent_seed_during_its_sync_keeps_waiting() {
    let mut lan = lan(0);
    lan.start_with_seeds(2, boot(2, SECOND), &config(), &[]);
    lan.run(5_000);
    lan.command(2, Command::Join { seeds: [addr(1)].into() });
    lan.run(30_000);
    assert!(!lan.nodes[&2].kv().is_complete());
}

/// Starts two members that are each among their own seeds, at `alias`. Returns what the first waits for after 5 s.
fn wait_beside_alias(alias: [u8; 4], port: u16) -> Option<SyncWait> {
    let mut lan = lan(0);
    let alias = SocketAddr::from((alias, port));
    lan.nat.insert(1, alias);
    lan.spawn(2, addr(2), [addr(1)].into(), &config());
    lan.spawn(1, addr(1), [alias, addr(2)].into(), &config());
    lan.command(1, Command::DeclareAddress([10, 0, 0, 99].into()));
    lan.run(5_000);

    // A new lookup replaces the addresses, but not what is known about them.
    lan.command(1, Command::SetPeers([alias].into()));
    lan.nodes[&1].sync_wait(lan.now)
}

// Rule D12.
#[test]
fn a_seed_is_the_members_own_only_if_its_join_returns_from_that_address_and_port() {
    for ip in [[127, 0, 1, 1], [10, 0, 0, 99]] {
        assert_eq!(wait_beside_alias(ip, 7), Some(SyncWait::OtherMembers));
        assert_eq!(wait_beside_alias(ip, 8), Some(SyncWait::SilentSeed { seed: (ip, 8).into() }));
    }

    let undeclared = [10, 0, 0, 98];
    assert_eq!(wait_beside_alias(undeclared, 7), Some(SyncWait::SilentSeed { seed: (undeclared, 7).into() }));
}
