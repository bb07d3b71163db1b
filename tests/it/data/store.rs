//! Member maps: replication latency, the cost of a join, partitions, restarts, and three usage patterns.

use core::time::Duration;

use bruit_core::{Command, Config, Node, NodeId, Write};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Index, Link, Memory, NetworkConfig, Partition, Violation};

use crate::support::{Checked, Lan, indices, lan, link, millis, secs};

impl Lan {
    fn write_map(&mut self, index: u32, writes: impl Into<Vec<Write>>) -> Checked {
        let answer = self.command(index, Command::Write(writes.into()))?;
        assert!(answer.is_ok(), "{answer:?}");
        Ok(())
    }

    /// Runs until all running members read `value`. Returns the elapsed time.
    #[track_caller]
    fn until_all_read(
        &mut self,
        within: Duration,
        (owner, key, value): (u32, &str, Option<&[u8]>),
    ) -> Result<Duration, Violation> {
        let id = self.sim.cluster().id(Index(owner));
        let reads =
            |node: &Node| node.store().get(id, key).map(|found| found.bytes.into_owned()).as_deref() == value;
        self.until(within, |cluster| cluster.running().all(|index| cluster.node(index).is_some_and(reads)))
    }
}

#[test]
#[ignore = "deep"]
fn write_reaches_1000_members_within_40_ms() -> Checked {
    let config = lan();
    let node_config = config.clone();
    let checks = Checks::new(&config, millis(20), 0).only(&["CK2"]);
    let mut lan = Lan::with_checks(501, &config, move |_| node_config.clone(), checks)?;
    lan.sim.spawn_many(1_000)?;
    lan.until_converged(secs(10))?;
    lan.sim.run_for(secs(20))?;

    lan.write_map(3, [Write::put("k", [7; 64])])?;
    lan.until_all_read(millis(40), (3, "k", Some(&[7; 64])))?;

    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
    lan.write_map(3, [Write::put("k", [8; 64])])?;
    lan.until_all_read(millis(500), (3, "k", Some(&[8; 64])))?;
    Ok(())
}

/// Returns writes for `count` keys with 32-byte values, in batches that fit into one command.
fn keys(from: usize, count: usize) -> Vec<Vec<Write>> {
    let writes: Vec<Write> = (from..from + count)
        .map(|key| Write::put(format!("key-{key}"), [u8::try_from(key % 251).unwrap_or(0); 32]))
        .collect();
    writes.chunks(500).map(<[Write]>::to_vec).collect()
}

#[test]
#[ignore = "deep"]
fn joiner_syncs_10_000_map_entries_within_1_s() -> Checked {
    let mut lan = Lan::of(502, 16)?;
    for owner in 0..16 {
        for writes in keys(owner as usize * 1_000, 625) {
            lan.write_map(owner, writes)?;
        }
    }
    lan.sim.run_for(secs(10))?;

    lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(millis(10)))))?;
    lan.sim.spawn_many(1)?;
    let elapsed = lan.until(secs(2), |cluster| {
        let newcomer = cluster.node(Index(16)).map(|node| node.store());
        newcomer.is_some_and(|store| store.usage().entries == 10_000)
    })?;

    let bytes = lan.node(16).stats().bytes_received;
    let data = 10_000 * (32 + 9);
    assert!(elapsed <= secs(1), "{elapsed:?}");
    assert!(bytes <= data * 13 / 10, "{bytes} bytes for {data}");
    lan.finish()
}

#[test]
#[ignore = "deep"]
fn large_map_does_not_delay_sync_of_small_maps() -> Checked {
    let mut lan = Lan::of(503, 8)?;
    for writes in keys(0, 12_000) {
        lan.write_map(0, writes)?;
        lan.sim.run_for(millis(5))?;
    }
    for owner in 1..8 {
        lan.write_map(owner, [Write::put("first", "a")])?;
    }
    lan.sim.run_for(secs(20))?;

    lan.sim.spawn_many(1)?;
    let owners: Vec<NodeId> = (1..8).map(|owner| lan.sim.cluster().id(Index(owner))).collect();
    let has_small = move |node: &Node| owners.iter().all(|owner| node.store().get(*owner, "first").is_some());
    let small = lan.until(secs(5), |cluster| cluster.node(Index(8)).is_some_and(&has_small))?;
    let large = lan.until(secs(30), |cluster| {
        cluster.node(Index(8)).is_some_and(|node| node.store().usage().entries == 12_007)
    })?;
    assert!(large > Duration::ZERO, "the small maps after {small:?}, and the large one no later");
    lan.finish()
}

/// The members write 25% more than their rate limit for 30 s. The replicas fall behind, and redundant traffic
/// must not keep them from catching up.
// Rule D3: batches of writes that arrive out of order are buffered.
#[test]
#[ignore = "deep"]
fn replicas_catch_up_after_write_overload() -> Checked {
    let mut config = lan();
    config.broadcast.rate_bytes_max = 1 << 16;
    let node_config = config.clone();
    let checks = Checks::new(&config, millis(20), 0).only(&["CK1", "CK2"]);
    let mut lan = Lan::with_checks(508, &config, move |_| node_config.clone(), checks)?;
    lan.sim.spawn_many(16)?;
    lan.until_converged(secs(10))?;

    for round in 0..150_u8 {
        for owner in 0..16 {
            lan.write_map(owner, [Write::put(format!("{}", round % 32), [round; 1_000])])?;
        }
        lan.sim.run_for(millis(200))?;
    }

    // The replicas need 18 to 30 s, depending on the seed.
    let written = lan.sim.now();
    for owner in 0..16 {
        lan.until_all_read(secs(30), (owner, "21", Some(&[149; 1_000])))?;
    }
    let elapsed = lan.sim.now().since(written);
    assert!(elapsed <= secs(30), "{elapsed:?}");
    Ok(())
}

/// During the partition, each member reaches only its nearest neighbours on a ring, which are a majority.
/// Writes from more distant members therefore arrive late.
///
/// A member must not mistake that delay for overload. After the heal, it must request missing writes at once.
// Rule D3: batches of writes that arrive out of order are buffered.
#[test]
#[ignore = "deep"]
fn writes_delayed_by_partition_arrive_soon_after_heal() -> Checked {
    const MEMBERS: u32 = 25;
    for seed in 510..514 {
        let config = lan();
        let node_config = config.clone();
        let checks = Checks::new(&config, millis(20), 0).only(&["CK1", "CK2"]);
        let mut lan = Lan::with_checks(seed, &config, move |_| node_config.clone(), checks)?;
        lan.sim.spawn_many(MEMBERS)?;
        lan.until_converged(secs(10))?;

        let is_blocked = |one: u32, other: u32| (other - one).min(MEMBERS - (other - one)) > MEMBERS / 4;
        let pairs = (0..MEMBERS).flat_map(|one| (one + 1..MEMBERS).map(move |other| (one, other)));
        let pairs = pairs.filter(|(one, other)| is_blocked(*one, *other));
        let partitions: Result<Vec<_>, _> = pairs
            .map(|(one, other)| lan.sim.partition(&Partition::Pair { a: Index(one), b: Index(other) }))
            .collect();

        for round in 0..100_u8 {
            for owner in (0..MEMBERS).filter(|owner| (owner + u32::from(round)) % 5 == 0) {
                lan.write_map(owner, [Write::put("count", [round; 4])])?;
            }
            lan.sim.run_for(millis(100))?;
        }

        for partition in partitions? {
            lan.sim.heal(partition)?;
        }
        let healed = lan.sim.now();
        for owner in 0..MEMBERS {
            let last = (0..100_u8)
                .rev()
                .find(|round| (owner + u32::from(*round)) % 5 == 0)
                .expect("every member writes");
            lan.until_all_read(secs(20), (owner, "count", Some(&[last; 4])))?;
        }

        let elapsed = lan.sim.now().since(healed);
        assert!(elapsed <= config.broadcast.quiet_after + secs(2), "seed {seed}: {elapsed:?}");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn maps_converge_after_partition() -> Checked {
    let mut lan = Lan::of(504, 10)?;
    for owner in 0..10 {
        lan.write_map(owner, [Write::put("side", "both"), Write::put("gone", "x")])?;
    }
    lan.sim.run_for(secs(1))?;

    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..5), indices(5..10)] })?;
    lan.sim.run_for(secs(60))?;
    for owner in 0..10 {
        lan.write_map(owner, [Write::put("side", format!("{owner}")), Write::delete("gone")])?;
    }
    lan.sim.run_for(secs(60))?;
    assert_eq!(
        lan.node(0).store().get(lan.node(9).id(), "side").map(|value| value.bytes.into_owned()),
        Some(b"both".to_vec())
    );

    lan.sim.heal(partition)?;
    for owner in 0..10 {
        lan.until_all_read(secs(30), (owner, "side", Some(format!("{owner}").as_bytes())))?;
        lan.until_all_read(secs(30), (owner, "gone", None))?;
    }
    lan.finish()
}

#[test]
#[ignore = "long"]
fn map_is_restored_from_disk() -> Checked {
    let mut lan = Lan::of(505, 5)?;
    lan.write_map(2, [Write::put("k", "a")])?;
    lan.sim.run_for(secs(3))?;

    lan.sim.crash(Index(2))?;
    lan.sim.run_for(secs(30))?;
    lan.until_all_read(secs(1), (2, "k", Some(b"a")))?;

    lan.sim.restart(Index(2), Memory::Disk)?;
    lan.write_map(2, [Write::put("l", "b")])?;
    lan.until_all_read(secs(10), (2, "l", Some(b"b")))?;
    lan.until_all_read(millis(1), (2, "k", Some(b"a")))?;
    lan.finish()
}

#[test]
#[ignore = "deep"]
fn full_map_replicates_while_owner_overwrites_it() -> Checked {
    let mut config = lan();
    config.store.quota_bytes = 2 << 20;
    let mut lan = Lan::configured(508, 2, &config)?;
    let put = |key: usize, byte: u8| [Write::put(format!("key-{key}"), vec![byte; 60_000])];
    for key in 0..34 {
        lan.write_map(0, put(key, 1))?;
        lan.sim.run_for(millis(200))?;
    }

    lan.sim.crash(Index(0))?;
    lan.sim.run_for(secs(1))?;
    lan.sim.restart(Index(0), Memory::Disk)?;
    lan.write_map(0, put(0, 2))?;
    for round in 0..30 {
        lan.sim.run_for(millis(100))?;
        lan.write_map(0, put(round % 33 + 1, 3))?;
    }

    lan.until_all_read(millis(100), (0, "key-0", Some(&[2; 60_000])))?;
    lan.finish()
}

#[test]
#[ignore = "long"]
fn counters_sets_and_rankings_converge_after_partition() -> Checked {
    let mut lan = Lan::configured(506, 6, &Config::lan("patterns"))?;
    let partition = lan.sim.partition(&Partition::Split { groups: vec![indices(0..3), indices(3..6)] })?;
    for member in 0..6 {
        let hits = (member + 1) * 10;
        let writes = [Write::put("hits", hits.to_string()), Write::put(format!("tag/{}", member % 4), "")];
        lan.write_map(member, writes)?;
        lan.sim.run_for(millis(100))?;
    }
    assert_eq!(total(lan.node(0), "hits"), 60);

    lan.sim.heal(partition)?;
    lan.sim.run_for(secs(40))?;
    for member in 0..6 {
        let node = lan.node(member);
        assert_eq!((total(node, "hits"), elements(node, "tag/")), (210, vec!["0", "1", "2", "3"]));
        assert_eq!(ranking(node, "hits")[..2], [(60, NodeId(6)), (50, NodeId(5))]);
    }
    lan.finish()
}

/// A counter: each member writes its own count, and the sum is the total.
fn total(node: &Node, key: &str) -> u64 {
    ranking(node, key).iter().map(|(count, _)| count).sum()
}

/// A set that grows: each member writes the elements that it adds as keys.
fn elements<'a>(node: &'a Node, prefix: &str) -> Vec<&'a str> {
    node.store().keys(prefix).into_iter().filter_map(|key| key.strip_prefix(prefix)).collect()
}

/// A ranking of the members by a number that each of them writes.
fn ranking(node: &Node, key: &str) -> Vec<(u64, NodeId)> {
    let values = node.store().get_all(key).filter_map(|holding| holding.value);
    let number = |bytes: &[u8]| core::str::from_utf8(bytes).ok()?.parse().ok();
    let mut ranking: Vec<_> = values.filter_map(|value| Some((number(&value.bytes)?, value.owner))).collect();
    ranking.sort_unstable_by(|one, other| other.cmp(one));
    ranking
}
