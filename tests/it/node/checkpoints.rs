//! A node that is serialised and restored before any event behaves identically afterwards.

use bruit_core::{Config, Event, Node, Time};
use bruit_sim::{Index, Input, Io, Link, NetworkConfig, Process, Random, Sim, Violation};

use crate::support::{Checked, link, secs};

/// A node that is serialized and resumed before some of its events.
struct CheckpointedNode {
    node: Node,
    random: Random,
    restore_ppm: u32,
    restores: u64,
}

impl Process for CheckpointedNode {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        let Some(event) = input.into_event() else { return };
        if self.random.chance(self.restore_ppm) {
            let bytes = self.node.to_bytes();
            self.node = Node::from_bytes(&bytes).expect("the checkpoint is valid");
            self.restores += 1;
        }
        io.drive(&mut self.node, event, now);
    }

    fn next_wake(&self) -> Option<Time> {
        self.node.next_wake()
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.node)
    }
}

fn run(seed: u64, restore_ppm: u32) -> Result<(u64, u64), Violation> {
    let mut sim = Sim::new(seed, move |boot: bruit_core::Boot| CheckpointedNode {
        random: Random::new(seed, 77, boot.id.0),
        node: Node::new(boot, Config::lan("test"), Time::ZERO).expect("the config is valid"),
        restore_ppm,
        restores: 0,
    });
    let link: Link = link().with_loss(50_000);
    sim.set_network(NetworkConfig::uniform(link))?;
    sim.spawn_many(12)?;
    sim.run_for(secs(10))?;

    sim.crash(Index(5))?;
    sim.pause(Index(6))?;
    sim.run_for(secs(20))?;
    sim.resume(Index(6), bruit_sim::Release::TimersFirst)?;
    sim.restart(Index(5), bruit_sim::Memory::Disk)?;
    sim.run_for(secs(20))?;

    let restores = sim
        .cluster()
        .indices()
        .filter_map(|index| sim.cluster().process(index))
        .map(|process| process.restores)
        .sum();
    Ok((sim.trace_hash(), restores))
}

// Rule G1: each journal segment starts with a snapshot.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn restoring_checkpoints_does_not_change_trace() -> Checked {
    for seed in 400..404 {
        let (plain_hash, plain_restores) = run(seed, 0)?;
        let (restored_hash, restores) = run(seed, 50_000)?;
        assert_eq!(plain_restores, 0);
        assert!(restores > 100, "{restores} times");
        assert_eq!(plain_hash, restored_hash, "seed {seed}");
    }
    Ok(())
}

#[test]
fn truncated_checkpoint_is_rejected() {
    let boot = bruit_core::Boot::new(
        bruit_core::NodeId(1),
        "n1",
        "10.0.0.1:1".parse().expect("an address"),
        1,
        [1; 32],
    );
    let mut node = Node::new(boot, Config::lan("test"), Time::ZERO).expect("the config is valid");
    node.handle(Event::Command(bruit_core::Command::Join { seeds: Vec::new() }), Time::ZERO);

    let bytes = node.to_bytes();
    for len in 0..bytes.len() {
        assert!(Node::from_bytes(&bytes[..len]).is_none(), "a truncated checkpoint is rejected");
    }
}
