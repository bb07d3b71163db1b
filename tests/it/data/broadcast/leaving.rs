//! Members that leave right after their last broadcasts (rule C20).

use bruit_core::{Command, Notice};
use bruit_sim::{Index, Link, Loss, NetworkConfig, Partition};

use super::group::{BroadcastCluster, presets};
use crate::support::{Checked, link, millis, secs};

#[test]
fn leave_hands_over_the_last_broadcasts_on_a_lossy_network() -> Checked {
    for (seed, (name, broadcast)) in (0..).zip(presets()) {
        let mut group = BroadcastCluster::of(seed, 4, broadcast)?;
        group.lan.sim.run_for(secs(1))?;
        group.lan.sim.set_network(NetworkConfig::uniform(Link {
            loss: Loss::Independent { ppm: 50_000 },
            ..link()
        }))?;

        let ids = [group.broadcast_bytes(0, 60_000)?, group.broadcast_bytes(0, 60_000)?];
        group.lan.sim.command(Index(0), Command::Leave { within: secs(10) })?;
        group.lan.sim.run_for(secs(40))?;

        let notices = group.lan.notices.all();
        assert!(notices.iter().all(|(.., notice)| *notice != Notice::BroadcastsNotHandedOver), "{name}");
        assert!((1..4).all(|member| ids.iter().all(|id| group.deliveries.has(member, *id))), "{name}");
    }
    Ok(())
}

#[test]
fn broadcast_survives_two_leaves_in_a_row() -> Checked {
    for (seed, (name, broadcast)) in (0..).zip(presets()) {
        let mut group = BroadcastCluster::of(seed, 3, broadcast)?;
        group.lan.sim.run_for(secs(1))?;
        let outage = group.lan.sim.partition(&Partition::Ingress { nodes: vec![Index(2)] })?;
        let id = group.broadcast_text(0, "final result")?;

        for leaver in [0, 1] {
            group.lan.sim.command(Index(leaver), Command::Leave { within: secs(5) })?;
            group.lan.sim.run_for(millis(700))?;
        }
        group.lan.sim.heal(outage)?;
        group.lan.sim.run_for(secs(20))?;

        let notices = group.lan.notices.all();
        assert!(notices.iter().all(|(.., notice)| *notice != Notice::BroadcastsNotHandedOver), "{name}");
        assert!(group.deliveries.has(2, id), "{name}");
    }
    Ok(())
}
