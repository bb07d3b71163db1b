//! New members that reach each other before they reach the cluster (rule D12).

use core::net::SocketAddr;

use super::*;
use crate::api::readiness::SyncWait;
use crate::base::id::NodeId;
use crate::tests::lan::addr;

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

// Rule D12.
#[test]
fn sync_times_out_with_a_warning_if_its_sources_are_reachable_only_indirectly() {
    let mut lan = lan(1);
    lan.kv(1, [Write::put("limit", "chosen")]);
    lan.dropped_kinds.push(Kind::Publish);
    for id in [2, 3] {
        lan.start(boot(id, SECOND), &config());
    }
    lan.run(2_000);

    lan.set_broken_links([(1, 3)]);
    lan.run(40_000);
    assert!(!lan.nodes[&2].kv().is_complete(), "its source is directly reachable");
    assert!(lan.nodes[&3].kv().is_complete());
    assert!(lan.notices.contains(&(3, Notice::KvSyncTimedOut { source: NodeId(1) })));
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
    lan.run(5_000);

    // A new lookup replaces the addresses, but not what is known about them.
    lan.command(1, Command::SetPeers([alias].into()));
    lan.nodes[&1].sync_wait(lan.now)
}

// Rule D12.
#[test]
fn only_a_loopback_seed_with_the_members_port_counts_as_its_own_address() {
    assert_eq!(wait_beside_alias([127, 0, 1, 1], 7), Some(SyncWait::OtherMembers));
    for (ip, port) in [([127, 0, 1, 1], 8), ([10, 0, 0, 99], 7)] {
        assert_eq!(wait_beside_alias(ip, port), Some(SyncWait::SilentSeed { seed: (ip, port).into() }));
    }
}
