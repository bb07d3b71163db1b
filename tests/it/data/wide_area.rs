//! Distant, lossy, thin and tunnelled paths run at their real speed, and do not slow other paths (rule C16).

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use bruit_core::broadcast::Order;
use bruit_core::{Broadcast, Command, Config, Node, Notice, Phase, Time, Write};
use bruit_sim::{
    Check, Cluster, Delay, Happening, Index, Link, Loss, NetworkConfig, PairLink, Partition, Sim, Violation,
};

use crate::support::{Checked, millis, secs};

const MEMBERS: u32 = 5;
const SENDER: Index = Index(0);
/// The member with the unusual path.
const REMOTE: Index = Index(MEMBERS - 1);

const PAYLOAD_BYTES: usize = 1_000;
const QUEUE_BYTES: u32 = 64 << 10;

/// The delay of each delivered broadcast, by receiver.
type Delays = Rc<RefCell<BTreeMap<Index, Vec<Duration>>>>;

struct DelayRecorder(Delays);

impl Check<Cluster<Node>> for DelayRecorder {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Checked {
        if let Happening::Notice { node, notice: Notice::Delivered { payload, .. } } = *happening
            && let Some(sent) = payload.first_chunk()
        {
            let delay = cluster.now().since(Time::from_nanos(u64::from_le_bytes(*sent)));
            self.0.borrow_mut().entry(node).or_default().push(delay);
        }
        Ok(())
    }
}

struct Site {
    sim: Sim<Node>,
    delays: Delays,
}

fn link(round_trip: Duration, loss_percent: u32) -> Link {
    let loss = Loss::Independent { ppm: loss_percent * 10_000 };
    Link { loss, ..Link::with_delay(Delay::Constant(round_trip / 2)) }
}

fn write(key: impl Into<String>) -> Write {
    Write::put(key, vec![7; PAYLOAD_BYTES])
}

impl Site {
    /// Starts a cluster on a local network, to which one member is connected by `remote_link`.
    fn new(seed: u64, config: Config, remote_link: &Link) -> Result<Self, Violation> {
        let pairs = (0..REMOTE.0).map(Index).flat_map(|local| [(local, REMOTE), (REMOTE, local)]);
        let links = pairs.map(|(from, to)| PairLink { from, to, link: remote_link.clone() }).collect();
        let delays = Delays::default();

        let mut sim =
            Sim::new(seed, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("it is valid"));
        sim.check(DelayRecorder(Rc::clone(&delays)));
        sim.set_network(NetworkConfig { links, ..NetworkConfig::uniform(link(millis(1), 0)) })?;
        sim.spawn_many(MEMBERS)?;
        sim.run_for(secs(20))?;
        Ok(Self { sim, delays })
    }

    fn node(&self, index: Index) -> &Node {
        self.sim.cluster().node(index).expect("no member crashes")
    }

    fn broadcast(&mut self, bytes: usize) -> Checked {
        let payload = self.sim.cluster().now().as_nanos().to_le_bytes().repeat(bytes / 8);
        self.sim.command(SENDER, Command::Broadcast(Broadcast::new("t", payload))).map(drop)
    }

    fn send_steadily(&mut self, per_second: u32, seconds: u32) -> Checked {
        for _ in 0..per_second * seconds {
            self.broadcast(PAYLOAD_BYTES)?;
            self.sim.run_for(secs(1) / per_second)?;
        }
        Ok(())
    }

    /// Sends broadcasts at a steady rate, waits for the last ones, and returns their number.
    fn stream(&mut self, per_second: u32, seconds: u32) -> Result<usize, Violation> {
        self.send_steadily(per_second, seconds)?;
        self.sim.run_for(secs(3))?;
        Ok((per_second * seconds) as usize)
    }

    fn import(&mut self, node: Index, keys: usize) -> Checked {
        (0..keys)
            .try_for_each(|key| self.sim.command(node, Command::Kv(vec![write(format!("k{key}"))])).map(drop))
    }

    fn imported_keys(&self, node: Index, keys: usize) -> usize {
        (0..keys).filter(|key| self.node(node).kv().get(&format!("k{key}")).is_some()).count()
    }

    #[track_caller]
    fn assert_received(&self, node: Index, count: usize, median_max: Duration, longest_max: Duration) {
        let mut delays = self.delays.borrow().get(&node).cloned().unwrap_or_default();
        assert_eq!(delays.len(), count, "the broadcasts that {node} has received");

        delays.sort_unstable();
        let (median, longest) = (delays[count / 2], delays[count - 1]);
        assert!(median <= median_max && longest <= longest_max, "{node}: {median:?}, at most {longest:?}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn distant_member_keeps_up_with_a_stream() -> Checked {
    for (seed, loss_percent) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 5)] {
        let mut site = Site::new(seed, Config::wan("c"), &link(millis(150), loss_percent))?;
        let count = site.stream(300, 15)?;
        site.assert_received(REMOTE, count, millis(350), secs(6));
    }
    Ok(())
}

// Rule C7. The cache holds 7.4 s of this stream, and the link carries twice its rate.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn outage_loses_no_broadcast_that_the_cache_holds() -> Checked {
    for order in [Order::Arrival, Order::Origin] {
        let mut config = Config::wan("c");
        config.broadcast.order = order;
        let mut site = Site::new(1, config, &link(millis(30), 0))?;
        site.sim.set_link_rate(REMOTE, 10_000, 2 * QUEUE_BYTES)?;

        site.send_steadily(500, 2)?;
        site.sim.partition(&Partition::Isolate { nodes: vec![REMOTE] })?;
        site.send_steadily(500, 5)?;
        site.sim.heal_all()?;
        site.stream(500, 13)?;

        site.assert_received(REMOTE, 500 * 20, secs(5), secs(8));
    }
    Ok(())
}

// Rule C16. An acknowledgement for each datagram would need twice this uplink.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_with_a_thin_uplink_keeps_up_with_a_stream() -> Checked {
    let mut site = Site::new(1, Config::wan("c"), &link(millis(30), 0))?;
    site.sim.set_link_rate(REMOTE, 10_000, 2 * QUEUE_BYTES)?;
    site.sim.set_uplink_rate(REMOTE, 200, 2_500)?;

    let count = site.stream(500, 15)?;
    site.assert_received(REMOTE, count, millis(30), secs(1));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn thin_member_does_not_delay_the_others_and_reports_its_lag() -> Checked {
    let mut site = Site::new(1, Config::lan("c"), &link(millis(1), 0))?;
    site.sim.set_link_rate(REMOTE, 1_000, QUEUE_BYTES)?;

    let count = site.stream(300, 30)?;
    for node in (1..REMOTE.0).map(Index) {
        site.assert_received(node, count, millis(10), secs(2));
    }

    let lag = |index| site.node(index).replication_lag(site.sim.cluster().local_now(index));
    assert!(lag(REMOTE).is_some());
    assert_eq!(lag(Index(1)), None);
    Ok(())
}

// Rule C17. If several members repaired the thin one together, their copies would take most of its link.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn thin_member_of_a_larger_cluster_catches_up_on_an_import() -> Checked {
    for seed in 1..=4 {
        let mut site = Site::new(seed, Config::lan("c"), &link(millis(1), 0))?;
        site.sim.spawn_many(11)?;
        site.sim.run_for(secs(10))?;
        site.sim.set_link_rate(REMOTE, 256, QUEUE_BYTES)?;

        // The link needs 19 s.
        site.import(SENDER, 600)?;
        site.sim.run_for(secs(120))?;
        assert_eq!(site.imported_keys(REMOTE, 600), 600, "seed {seed}");
    }
    Ok(())
}

#[test]
fn short_broadcasts_cross_a_tunnel_that_drops_long_datagrams() -> Checked {
    let tunnel = Link { mtu: 1_252, ..link(millis(2), 0) };
    let mut site = Site::new(1, Config::lan("c"), &tunnel)?;

    for _ in 0..10 {
        (0..100).try_for_each(|_| site.broadcast(104))?;
        site.sim.run_for(secs(1))?;
    }
    site.sim.run_for(secs(3))?;

    site.assert_received(REMOTE, 1_000, secs(1), secs(3));
    assert!(site.node(SENDER).small_mtu_peers().eq([site.sim.cluster().id(REMOTE)]));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn renewed_key_outlives_an_import() -> Checked {
    (1..=5).try_for_each(renew_during_an_import)
}

fn renew_during_an_import(seed: u64) -> Checked {
    let mut site = Site::new(seed, Config::lan("c"), &link(millis(1), 0))?;
    site.sim.set_link_rate(SENDER, 10_000, QUEUE_BYTES)?;

    for second in 0..30 {
        site.sim.command(SENDER, Command::Kv(vec![Write::put("alive", "yes").ttl(secs(5))]))?;
        if second == 2 {
            site.import(SENDER, 6_000)?;
        }
        site.sim.run_for(secs(1))?;
        let has_key = |index| site.node(Index(index)).kv().get("alive").is_some();
        assert!((0..MEMBERS).all(has_key), "seed {seed}: the key is missing after {second} s");
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn leave_over_a_lossy_link_hands_over_all_writes() -> Checked {
    let mut site = Site::new(1, Config::wan("c"), &link(millis(150), 1))?;
    site.import(REMOTE, 2_000)?;
    site.sim.command(REMOTE, Command::Leave { within: secs(5) })?;
    site.sim.run_for(secs(30))?;

    assert_ne!(site.node(REMOTE).phase(), Phase::Running);
    assert_eq!(site.imported_keys(SENDER, 2_000), 2_000);
    Ok(())
}
