//! Members that leave right after their last broadcasts (rule C20).

use bruit_core::{Command, Notice};
use bruit_sim::{Index, Link, Loss, NetworkConfig};

use super::group::{BroadcastCluster, presets};
use crate::support::{Checked, link, secs};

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
