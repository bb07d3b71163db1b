//! Placement on the live members, as in `drivers/bruit/examples/hash_ring.rs`.

use core::time::Duration;

use bruit_core::{Config, Node, NodeId, Time};
use bruit_sim::{Index, Partition, Sim};

use crate::support::Checked;

const KEYS: usize = 200;

/// Returns the owner of each key in the view of the member at `index`.
fn owners(sim: &Sim<Node>, index: u32) -> Vec<NodeId> {
    let node = sim.cluster().node(Index(index)).expect("the node is running");
    let placement = node.placement(|_| 1);
    (0..KEYS).map(|key| placement.owners(format!("key {key}"), 1)[0]).collect()
}

#[test]
fn only_the_keys_of_unreachable_members_get_a_new_owner() -> Checked {
    for seed in 0..5 {
        let mut sim = Sim::new(seed, |boot| {
            Node::new(boot, Config::lan("ring"), Time::ZERO).expect("a preset is valid")
        });
        sim.spawn_many(6)?;
        assert!(sim.run_until(Duration::from_secs(10), bruit_sim::Cluster::all_know_all)?.is_some());

        let initial = owners(&sim, 0);
        for index in 1..6 {
            assert_eq!(owners(&sim, index), initial, "seed {seed}, n{}", index + 1);
        }
        let shares = (1..=6).map(|id| initial.iter().filter(|owner| owner.0 == id).count());
        assert!(shares.min() > Some(KEYS / 20), "each has a share");

        // Each side of a partition redistributes the keys among its members.
        let partition = sim.partition(&Partition::Split { groups: vec![vec![Index(4), Index(5)]] })?;
        sim.run_for(Duration::from_secs(60))?;
        let sides: [(&[u32], &[u64]); 2] = [(&[0, 1, 2, 3], &[1, 2, 3, 4]), (&[4, 5], &[5, 6])];
        for (side, ids) in sides {
            let current = owners(&sim, side[0]);
            for index in side {
                assert_eq!(owners(&sim, *index), current, "seed {seed}, n{}", index + 1);
            }
            for (now, before) in current.iter().zip(&initial) {
                assert!(ids.contains(&now.0), "a member of this side");
                assert!(now == before || !ids.contains(&before.0), "no other key moves");
            }
        }

        sim.heal(partition)?;
        assert!(sim.run_until(Duration::from_secs(60), bruit_sim::Cluster::all_know_all)?.is_some());
        for index in 0..6 {
            assert_eq!(owners(&sim, index), initial, "seed {seed}, n{}", index + 1);
        }

        sim.crash(Index(5))?;
        sim.run_for(Duration::from_secs(20))?;
        let current = owners(&sim, 0);
        for index in 1..5 {
            assert_eq!(owners(&sim, index), current, "seed {seed}, n{}", index + 1);
        }
        for (now, before) in current.iter().zip(&initial) {
            assert!(now.0 != 6 && (now == before || before.0 == 6));
        }
    }
    Ok(())
}
