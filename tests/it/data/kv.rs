//! The KV store: replication latency, the cost of a join, restarts, partitions, clocks and generations. Also
//! tests the feature-flag service that the drivers' examples share.

#[path = "../../../drivers/bruit/examples/flags/service.rs"]
mod flags;

use core::time::Duration;

use bruit_core::kv::Keys;
use bruit_core::{Command, Config, Expect, Node, Notice, Readiness, Rejected, Time, Write};
use bruit_sim::checks::Checks;
use bruit_sim::{
    Delay, Epochs, Index, Join, Link, Memory, NetworkConfig, Partition, Spawn, Violation, WallClock,
};

use crate::support::{Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, indices, lan, link, millis, secs};

impl Lan {
    fn kv(&mut self, index: u32, writes: impl Into<Vec<Write>>) -> Checked {
        let answer = self.command(index, Command::Kv(writes.into()))?;
        assert!(answer.is_ok(), "{answer:?}");
        Ok(())
    }

    /// Crashes the members and restarts them immediately.
    fn restart(&mut self, members: core::ops::Range<u32>, memory: Memory) -> Checked {
        let members = indices(members);
        for member in &members {
            self.sim.crash(*member)?;
        }
        for member in &members {
            self.sim.restart(*member, memory)?;
        }
        Ok(())
    }

    /// Runs until all running members read `value` for `key`. Returns the elapsed time.
    #[track_caller]
    fn until_all_read_kv(
        &mut self,
        within: Duration,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<Duration, Violation> {
        self.until(within, |cluster| cluster.nodes().all(|(_, node)| node.kv().get(key) == value))
    }

    #[track_caller]
    fn until_all_synced(&mut self) -> Checked {
        self.until(secs(30), |cluster| cluster.nodes().all(|(_, node)| node.kv().is_complete())).map(drop)
    }
}

/// Returns writes for `count` keys with 32-byte values, in batches that fit into one command.
fn keys(count: usize) -> Vec<Vec<Write>> {
    let writes: Vec<Write> = (0..count).map(|key| Write::put(format!("key-{key}"), [7; 32])).collect();
    writes.chunks(500).map(<[Write]>::to_vec).collect()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn write_reaches_256_members_within_40_ms() -> Checked {
    let config = lan();
    let node_config = config.clone();
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CK5"]);
    let mut lan = Lan::with_checks(601, &config, move |_| node_config.clone(), checks)?;
    lan.sim.spawn_many(256)?;
    lan.until_converged(secs(10))?;
    lan.sim.run_for(secs(20))?;

    lan.kv(3, [Write::put("k", "a")])?;
    lan.until_all_read_kv(millis(40), "k", Some(b"a"))?;

    lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(millis(1)))))?;
    lan.sim.run_for(secs(1))?;
    let mut elapsed = Vec::new();
    for round in 0..9_u32 {
        lan.kv(round * 28, [Write::put("k", round.to_string())])?;
        elapsed.push(lan.until_all_read_kv(millis(40), "k", Some(round.to_string().as_bytes()))?);
        lan.sim.run_for(secs(1))?;
    }
    elapsed.sort_unstable();
    assert!(elapsed[4] <= millis(10), "{elapsed:?}");

    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
    lan.kv(9, [Write::delete("k")])?;
    lan.until_all_read_kv(millis(500), "k", None)?;
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn joiner_syncs_10_000_keys_within_1_s() -> Checked {
    let mut lan = Lan::of(602, 16)?;
    for (writer, writes) in (0..).zip(keys(10_000)) {
        lan.kv(writer % 16, writes)?;
        lan.sim.run_for(millis(5))?;
    }
    lan.sim.run_for(secs(10))?;

    lan.sim.spawn_many(1)?;
    let elapsed = lan.until(secs(2), |cluster| {
        cluster.node(Index(16)).is_some_and(|node| node.kv().usage().values == 10_000)
    })?;

    let bytes = lan.node(16).stats().bytes_received;
    let data = 10_000 * (32 + 9);
    assert!(elapsed <= secs(1), "{elapsed:?}");
    assert!(bytes <= data * 2, "{bytes} bytes for {data}");
    lan.finish()
}

#[test]
fn key_outlives_its_writer() -> Checked {
    let mut lan = Lan::of(603, 5)?;
    for (writer, key) in [(0, "left"), (1, "crashed"), (2, "restarted")] {
        lan.kv(writer, [Write::put(key, "a")])?;
    }
    lan.sim.run_for(secs(1))?;

    lan.command(0, Command::Leave { within: secs(2) })?.expect("the leave is accepted");
    lan.sim.crash(Index(1))?;
    lan.sim.crash(Index(2))?;
    lan.sim.run_for(secs(5))?;
    lan.sim.restart(Index(2), Memory::Amnesia)?;
    lan.sim.run_for(secs(20))?;

    for member in 2..5 {
        let listed = lan.node(member).kv().list("").map(|entry| entry.key.into_owned()).collect::<Vec<_>>();
        assert_eq!(listed, ["crashed", "left", "restarted"], "n{}", member + 1);
    }
    lan.finish()
}

/// The maximum time for an accepted write to reach a second member when there is no overload. It covers the
/// link delay and the 5 ms for which the writer batches writes.
const FIRST_REPLICA_DELAY: Duration = millis(10 + 5 + 1);

// Rule D3: batches of writes that arrive out of order are buffered.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn unreachable_members_do_not_delay_replication() -> Checked {
    let mut lan = Lan::of(606, 12)?;
    lan.sim.run_for(secs(10))?;
    lan.sim.partition(&Partition::Isolate { nodes: indices(7..12) })?;

    let mut worst = Duration::ZERO;
    for round in 0..1_000_u32 {
        let writer = round % 7;
        let value = round.to_string();
        let key = format!("key-{}", round % 50);
        lan.kv(writer, [Write::put(key.as_str(), value.as_str())])?;
        let has_value = |node: &Node| node.kv().get(&key) == Some(value.as_bytes());
        let elapsed = lan.until(secs(5), |cluster| {
            cluster.nodes().any(|(index, node)| index.0 != writer && has_value(node))
        })?;
        worst = worst.max(elapsed);
        lan.sim.run_for(millis(10).saturating_sub(elapsed))?;
    }

    assert!(worst <= FIRST_REPLICA_DELAY, "{worst:?}");
    Ok(())
}

// Rule D3: batches of writes that arrive out of order are buffered.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn write_survives_writer_crash_while_members_are_unreachable() -> Checked {
    let mut lan = Lan::of(607, 12)?;
    lan.sim.run_for(secs(10))?;
    let partition = lan.sim.partition(&Partition::Isolate { nodes: indices(9..12) })?;

    for writer in 0..5_u32 {
        for round in 0..20 {
            lan.kv(writer, [Write::put(format!("{writer}"), format!("{round}"))])?;
            lan.sim.run_for(millis(9))?;
        }
        lan.kv(writer, [Write::put(format!("{writer}"), "last")])?;
        lan.sim.run_for(FIRST_REPLICA_DELAY)?;
        lan.sim.crash(Index(writer))?;
    }

    lan.sim.run_for(secs(10))?;
    lan.sim.heal(partition)?;
    lan.sim.run_for(secs(20))?;
    for key in ["0", "1", "2", "3", "4"] {
        lan.until_all_read_kv(millis(1), key, Some(b"last"))?;
    }
    lan.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn rolling_restart_without_disks_loses_no_key() -> Checked {
    let mut lan = Lan::of(604, 16)?;
    for (writer, writes) in (0..).zip(keys(2_000)) {
        lan.kv(writer, writes)?;
    }
    lan.sim.run_for(secs(5))?;

    for member in indices(0..16) {
        lan.sim.crash(member)?;
        lan.sim.run_for(millis(500))?;
        lan.sim.restart(member, Memory::Amnesia)?;
        lan.sim.run_for(secs(3))?;
    }

    assert!((0..16).all(|member| lan.node(member).kv().usage().values == 2_000));
    lan.finish()
}

// Rule D15: readiness and leaving protect KV data.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn rolling_replacement_that_waits_for_readiness_loses_no_key() -> Checked {
    let mut lan = Lan::of(614, 3)?;
    lan.until_all_synced()?;
    for key in 0..100 {
        lan.kv(0, [Write::put(format!("key-{key}"), [7; 30_000])])?;
    }
    lan.sim.run_for(secs(1))?;

    for old in 0..3 {
        lan.sim.spawn(Spawn::new().join(Join::Through(Index(old + 2))))?;
        let elapsed = lan.until(secs(5), |cluster| {
            let new = cluster.node(Index(old + 3)).expect("the node is running");
            new.readiness(cluster.local_now(Index(old + 3))) == Readiness::Ready
        })?;
        assert!(elapsed < secs(3), "{elapsed:?}");
        lan.command(old, Command::Leave { within: secs(2) })?.expect("the leave is accepted");
        lan.sim.run_for(secs(3))?;
    }

    assert!((3..6).all(|member| lan.node(member).kv().usage().values == 100));
    lan.finish()
}

// Rule D10: KV deletes leave tombstones.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn values_and_tombstones_survive_full_cluster_restart() -> Checked {
    let mut lan = Lan::of(605, 5)?;
    lan.kv(0, [Write::put("stays", "a"), Write::put("gone", "b")])?;
    lan.sim.run_for(secs(2))?;

    // The disk of n5 keeps the value that the other members delete.
    lan.sim.crash(Index(4))?;
    lan.kv(1, [Write::delete("gone")])?;
    lan.sim.run_for(secs(3))?;

    for member in indices(0..4) {
        lan.sim.crash(member)?;
    }
    lan.sim.run_for(secs(3_600))?;
    for member in indices(0..5) {
        lan.sim.restart(member, Memory::Disk)?;
    }
    lan.sim.run_for(secs(20))?;

    lan.until_all_read_kv(millis(1), "stays", Some(b"a"))?;
    lan.until_all_read_kv(millis(1), "gone", None)?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn small_write_to_large_store_is_persisted_promptly() -> Checked {
    let mut lan = Lan::of(619, 3)?;
    for key in 0..60 {
        lan.kv(0, [Write::put(format!("long/{key}"), [key; 50_000])])?;
    }
    lan.kv(0, [Write::put("gone", "x")])?;
    lan.sim.run_for(secs(60))?;

    lan.kv(1, [Write::put("flag", "on"), Write::delete("gone")])?;
    lan.sim.run_for(millis(1_500))?;
    lan.restart(0..3, Memory::Disk)?;

    lan.until_all_synced()?;
    lan.until_all_read_kv(millis(1), "long/59", Some(&[59; 50_000]))?;
    lan.until_all_read_kv(millis(1), "flag", Some(b"on"))?;
    lan.until_all_read_kv(millis(1), "gone", None)?;
    lan.finish()
}

// Rule D9: the last of concurrent KV writes wins.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn last_write_wins_after_partition() -> Checked {
    let mut lan = Lan::of(606, 10)?;
    lan.kv(0, [Write::put("k", "both"), Write::put("gone", "x")])?;
    lan.sim.run_for(secs(3))?;

    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..5), indices(5..10)] })?;
    lan.sim.run_for(secs(30))?;
    lan.kv(0, [Write::put("k", "early"), Write::put("one", "1")])?;
    lan.sim.run_for(secs(2))?;
    lan.kv(9, [Write::put("k", "late"), Write::put("two", "2"), Write::delete("gone")])?;
    lan.sim.run_for(secs(30))?;
    assert_eq!(
        (lan.node(1).kv().get("k"), lan.node(8).kv().get("k")),
        (Some(&b"early"[..]), Some(&b"late"[..]))
    );

    lan.sim.heal(partition)?;
    for (key, value) in [("k", Some(&b"late"[..])), ("one", Some(b"1")), ("two", Some(b"2")), ("gone", None)]
    {
        lan.until_all_read_kv(secs(30), key, value)?;
    }
    lan.finish()
}

// Rule D10: KV deletes leave tombstones.
#[test]
fn deleted_key_can_reappear_only_after_the_tombstone_grace_period() -> Checked {
    let mut config = lan();
    config.store.kv_grace = secs(120);
    for (downtime, returns) in [(secs(60), false), (secs(200), true)] {
        let node_config = config.clone();
        let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).without(&["CK4", "CK5"]);
        let mut lan = Lan::with_checks(607, &config, move |_| node_config.clone(), checks)?;
        lan.sim.spawn_many(4)?;
        lan.until_all_synced()?;
        lan.kv(0, [Write::put("k", "a")])?;
        lan.sim.run_for(secs(5))?;

        lan.sim.crash(Index(3))?;
        lan.kv(0, [Write::delete("k")])?;
        lan.sim.run_for(downtime)?;
        lan.sim.restart(Index(3), Memory::Disk)?;
        lan.sim.run_for(secs(15))?;

        lan.until_all_read_kv(millis(1), "k", returns.then_some(b"a"))?;
        let is_reported =
            lan.notices.has(0, |notice| matches!(notice, Notice::KvReturned { key } if key == "k"));
        assert_eq!(is_reported, returns, "after {downtime:?}");
    }
    Ok(())
}

// Rule D12: conditional writes wait for the initial KV sync.
#[test]
fn put_if_absent_during_initial_sync_does_not_overwrite_value() -> Checked {
    let mut lan = Lan::of(608, 6)?;
    lan.until_all_synced()?;
    lan.kv(0, [Write::put("flag", "on")])?;
    lan.sim.run_for(secs(5))?;
    let default = || Command::Kv(vec![Write::put("flag", "off").expect(Expect::Nothing)]);

    // All members but one restart without their disks, and keep trying to write a default value.
    lan.restart(1..6, Memory::Amnesia)?;
    for round in 0..300 {
        lan.sim.run_for(millis(50))?;
        let answer = lan.command(1 + round % 5, default())?;
        let is_refused = matches!(answer, Err(Rejected::Incomplete | Rejected::Conflict { .. }));
        assert!(is_refused, "{answer:?} at {}", lan.sim.now());
    }

    lan.until_all_read_kv(millis(1), "flag", Some(b"on"))?;
    lan.finish()
}

// Rule D11: expired KV values leave tombstones.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn expired_value_stays_expired_after_restart() -> Checked {
    let mut lan = Lan::of(609, 4)?;
    lan.kv(0, [Write::put("k", "old")])?;
    lan.sim.run_for(secs(3))?;
    lan.kv(1, [Write::put("k", "new").ttl(secs(20))])?;
    lan.sim.run_for(secs(3))?;

    lan.sim.crash(Index(2))?;
    lan.sim.run_for(secs(5))?;
    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.until_all_read_kv(secs(5), "k", Some(b"new"))?;
    lan.until_all_read_kv(secs(20), "k", None)?;

    lan.restart(0..4, Memory::Disk)?;
    for _ in 0..30 {
        lan.sim.run_for(secs(1))?;
        lan.until_all_read_kv(millis(1), "k", None)?;
    }
    lan.finish()
}

// Rule D9: the last of concurrent KV writes wins.
#[test]
fn write_timestamps_follow_a_change_of_the_wall_clock() -> Checked {
    let mut lan = Lan::new(610, &lan())?;
    lan.sim.set_epochs(Epochs::Clock);
    lan.sim.spawn_many(2)?;
    lan.until_converged(secs(10))?;

    for (ahead, hours, value) in [(0, 1, "first"), (1, 2, "second")] {
        lan.sim.set_wall_clock(Index(ahead), WallClock::Ahead(secs(hours * 3_600)))?;
        lan.kv(0, [Write::put("k", "first")])?;
        lan.kv(1, [Write::put("k", "second")])?;
        lan.until_all_read_kv(secs(1), "k", Some(value.as_bytes()))?;
    }
    lan.finish()
}

// Rule D9: the last of concurrent KV writes wins.
#[test]
fn clock_one_year_ahead_does_not_block_later_writes() -> Checked {
    let config = lan();
    let mut lan = Lan::new(610, &config)?;
    lan.sim.set_epochs(Epochs::Clock);
    lan.sim.spawn_many(4)?;
    lan.sim.set_wall_clock(Index(1), WallClock::Ahead(secs(365 * 24 * 3_600)))?;
    lan.restart(1..2, Memory::Amnesia)?;
    lan.until_converged(secs(60))?;

    lan.kv(1, [Write::put("k", "ahead")])?;
    lan.until_all_read_kv(secs(1), "k", Some(b"ahead"))?;
    lan.kv(2, [Write::put("k", "later")])?;
    lan.until_all_read_kv(secs(1), "k", Some(b"later"))?;
    lan.finish()
}

// Rule D9: the last of concurrent KV writes wins.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn frequently_written_key_triggers_no_reconciliation() -> Checked {
    let config = lan();
    let delay = millis(60);
    let node_config = config.clone();
    let checks = Checks::new(&config, delay * 2, 0);
    let mut lan = Lan::with_checks(611, &config, move |_| node_config.clone(), checks)?;
    lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(delay))))?;
    lan.sim.spawn_many(8)?;
    lan.until_converged(secs(10))?;
    lan.until_all_synced()?;

    // A repeated request of the initial sync may still be in flight, and would be answered with the first write.
    lan.sim.run_for(secs(1))?;
    let exchanges = |lan: &Lan| (0..8).map(|member| lan.node(member).stats().kv_served).sum::<u64>();
    let before = exchanges(&lan);
    for round in 0..600_u32 {
        // The write interval is shorter than the link delay, so a write is always in flight.
        lan.kv(round % 8, [Write::put("busy", round.to_string())])?;
        lan.sim.run_for(millis(50))?;
    }

    assert_eq!(exchanges(&lan), before);
    lan.finish()
}

// Rule G9.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn writes_spread_beside_members_without_the_data_layer() -> Checked {
    let config = lan();
    let node_config = config.clone();
    let node_of = move |boot: bruit_core::Boot| {
        let layers = if boot.id.0.is_multiple_of(2) {
            bruit_core::Layers::MEMBERSHIP
        } else {
            bruit_core::Layers::ALL
        };
        Node::with_layers(layers, boot, node_config.clone(), Time::ZERO).expect("the config is valid")
    };
    let mut lan =
        Lan::with_nodes(612, &config, node_of, Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM))?;
    lan.sim.spawn_many(40)?;
    lan.until_converged(secs(20))?;
    lan.sim.run_for(secs(12))?;

    lan.kv(0, [Write::put("k", "a")])?;
    lan.until(millis(50), |cluster| {
        cluster.nodes().filter(|(_, node)| node.kv().is_kept()).all(|(_, node)| node.kv().get("k").is_some())
    })?;

    lan.sim.run_for(secs(10))?;
    // The members without the data layer count the writes that reach them as unknown.
    let unknown = (0..40).step_by(2).map(|member| lan.node(member).stats().ignored_unknown).sum::<u64>();
    assert_eq!((unknown, lan.node(0).kv().members_without()), (0, 20));
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn feature_flags_stay_readable_during_partition() -> Checked {
    let mut lan = Lan::configured(613, 6, &Config::lan("flags"))?;
    lan.until_all_synced()?;

    let defaults = flags::defaults(lan.node(0).kv());
    lan.kv(0, defaults)?;
    lan.sim.run_for(secs(1))?;
    assert!(flags::defaults(lan.node(5).kv()).is_empty(), "a second member has nothing to add");
    let is_on = |keys: Keys<'_>, flag| flags::is_on(keys, flag, "ada");
    assert!(is_on(lan.node(3).kv(), "search") && !is_on(lan.node(3).kv(), "dark-mode"));

    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..2), indices(2..6)] })?;
    lan.sim.run_for(secs(20))?;
    lan.kv(5, [flags::set("dark-mode", "on").expect("a value")])?;
    lan.sim.run_for(secs(1))?;
    let dark: Vec<bool> = (0..6).map(|member| is_on(lan.node(member).kv(), "dark-mode")).collect();
    assert_eq!(dark, [false, false, true, true, true, true]);

    lan.sim.heal(partition)?;
    lan.until_all_read_kv(secs(30), "flags/dark-mode", Some(b"on"))?;

    let with_cart = (0..1_000).filter(|user| flags::is_on(lan.node(0).kv(), "new-cart", &user.to_string()));
    assert!((150..250).contains(&with_cart.count()), "a fifth of the users");
    assert!(flags::set("search", "120%").is_err());
    lan.finish()
}
