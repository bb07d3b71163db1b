//! Tests of duplicates, snapshots, wall clocks and address reuse.

use core::time::Duration;

use bruit_core::{Broadcast, Command, Config, Node, Phase, Time, broadcast::PersistSeen};

use crate::base::Index;
use crate::kernel::{Memory, Op, Sim, Violation};
use crate::process::{Epochs, WallClock};

type TestResult = Result<(), Violation>;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a converged cluster of four nodes.
fn cluster(epochs: Epochs) -> Result<Sim<Node>, Violation> {
    let config = Config::lan("identity");
    let mut sim = Sim::new(3, move |boot| {
        Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
    });
    sim.set_epochs(epochs);
    sim.spawn_many(4)?;
    sim.run_for(5 * SECOND)?;
    Ok(sim)
}

fn node(sim: &Sim<Node>, index: u32) -> &Node {
    sim.cluster().node(Index(index)).expect("the process is not crashed")
}

#[test]
fn restart_from_snapshot_restores_saved_state() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    let n3 = Index(2);
    sim.apply(Op::Save { node: n3 })?;
    let boot = node(&sim, 2).boot();
    let saved = node(&sim, 2).incarnation();

    sim.apply(Op::SetMeta { node: n3, bytes: 30 })?;
    assert!(node(&sim, 2).incarnation() > saved, "the state changed after the snapshot");

    sim.crash(n3)?;
    sim.restart(n3, Memory::Snapshot)?;
    assert_eq!((node(&sim, 2).boot(), node(&sim, 2).incarnation()), (boot, saved));
    assert_eq!(node(&sim, 2).phase(), Phase::Running);
    assert_eq!((sim.applied().snapshots, sim.applied().meta_changes), (1, 1));
    Ok(())
}

#[test]
fn snapshot_keeps_its_clock_although_the_host_has_restarted_since() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    let [n3, copy] = [Index(2), Index(4)];
    sim.apply(Op::Save { node: n3 })?;
    let saved_at = sim.cluster().local_now(n3);

    sim.crash(n3)?;
    sim.restart(n3, Memory::Disk)?;
    sim.run_for(SECOND)?;
    sim.apply(Op::Copy { node: n3 })?;
    sim.crash(n3)?;
    sim.restart(n3, Memory::Snapshot)?;

    assert_eq!([n3, copy].map(|index| sim.cluster().local_now(index)), [saved_at + SECOND; 2]);
    Ok(())
}

#[test]
fn restart_without_snapshot_leaves_process_crashed() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    sim.crash(Index(2))?;
    sim.restart(Index(2), Memory::Snapshot)?;
    assert!(sim.cluster().node(Index(2)).is_none());
    assert_eq!(sim.applied().snapshots, 0);
    Ok(())
}

#[test]
fn copied_process_keeps_its_identity_at_a_new_address() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    sim.apply(Op::Save { node: Index(1) })?;
    sim.apply(Op::Copy { node: Index(1) })?;
    let original = node(&sim, 1);
    let copy = node(&sim, 4);
    assert_eq!((original.id(), original.boot()), (copy.id(), copy.boot()));
    assert_ne!(original.addr(), copy.addr());
    assert_eq!(copy.addr(), sim.cluster().addr(Index(4)));
    assert_eq!(sim.applied().copies, 1);
    Ok(())
}

#[test]
fn disk_writes_succeed_in_a_copy_of_a_restarted_process() -> TestResult {
    let mut config = Config::lan("identity");
    config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    let mut sim = Sim::new(3, move |boot| {
        Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
    });
    sim.spawn_many(4)?;
    sim.run_for(5 * SECOND)?;

    let [n1, n2, copy] = [Index(0), Index(1), Index(4)];
    sim.crash(n2)?;
    sim.restart(n2, Memory::Disk)?;
    sim.run_for(5 * SECOND)?;
    let broadcast = |sim: &mut Sim<Node>| sim.command(n1, Command::Broadcast(Broadcast::new("t", b"x")));
    broadcast(&mut sim)?;
    sim.run_for(SECOND)?;

    sim.apply(Op::Save { node: n2 })?;
    sim.apply(Op::Copy { node: n2 })?;
    sim.run_for(5 * SECOND)?;
    broadcast(&mut sim)?;
    sim.run_for(SECOND)?;

    sim.crash(copy)?;
    sim.restart(copy, Memory::Disk)?;
    let mark_of_n1 = node(&sim, 4).marks().find(|mark| mark.origin == sim.cluster().id(n1));
    assert_eq!(mark_of_n1.expect("the copy has received two messages").contiguous, 2);
    Ok(())
}

#[test]
fn only_addresses_of_crashed_processes_are_reused() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    let addr = sim.cluster().addr(Index(3));
    sim.crash(Index(3))?;
    sim.apply(Op::Replace { former: Index(3) })?;
    assert_eq!(node(&sim, 4).addr(), addr);
    assert_ne!(node(&sim, 4).id(), sim.cluster().id(Index(3)));
    assert_ne!(sim.cluster().addr(Index(3)), addr);

    sim.crash(Index(0))?;
    sim.apply(Op::TakeOver { node: Index(1), former: Index(0) })?;
    sim.apply(Op::TakeOver { node: Index(1), former: Index(2) })?;
    assert_eq!(sim.applied().addresses_taken, 1, "n3 runs and keeps its address");
    Ok(())
}

#[test]
fn wall_clock_determines_epoch_of_next_boot() -> TestResult {
    let mut sim = cluster(Epochs::Clock)?;
    let hour = Duration::from_secs(3_600);
    let epoch = |sim: &Sim<Node>, index| node(sim, index).incarnation().epoch;
    let first = epoch(&sim, 3);

    sim.set_wall_clock(Index(3), WallClock::Ahead(hour))?;
    assert_eq!(epoch(&sim, 3), first, "the epoch changes only at a restart");

    sim.crash(Index(3))?;
    sim.restart(Index(3), Memory::Amnesia)?;
    // A node adds a random offset below 2²⁰ to its epoch.
    let increase = epoch(&sim, 3) - first;
    assert!(increase.abs_diff(3_605_000_000_000) < 1 << 20, "five seconds later, an hour ahead: {increase}");

    let duplicate = sim.clone_with_clock(Index(3), WallClock::Behind(hour))?;
    assert!(epoch(&sim, duplicate.0) < first);
    let duplicate = sim.clone_with_clock(Index(3), WallClock::Year1970)?;
    assert!(epoch(&sim, duplicate.0) < 1_000_000_000_000);
    Ok(())
}

#[test]
fn member_that_left_can_rejoin_without_restarting() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    sim.apply(Op::Leave { node: Index(2), within: SECOND })?;
    sim.run_for(2 * SECOND)?;
    assert_eq!(node(&sim, 2).phase(), Phase::Left);

    sim.apply(Op::Join { node: Index(2) })?;
    sim.run_for(3 * SECOND)?;
    assert!(sim.cluster().all_know_all());
    assert_eq!((sim.applied().leaves, sim.applied().rejoins), (1, 1));
    Ok(())
}

#[test]
fn member_stops_when_a_peer_removes_it() -> TestResult {
    let mut sim = cluster(Epochs::Boots)?;
    sim.apply(Op::RemovePeer { node: Index(0), peer: Index(3) })?;
    sim.run_for(SECOND)?;
    assert_eq!(node(&sim, 3).phase(), Phase::Ended);

    sim.apply(Op::Spawn { count: 1, through: Some(Index(4)), seeds: 1 })?;
    sim.apply(Op::RemovePeer { node: Index(0), peer: Index(4) })?;
    assert_eq!(sim.applied().peers_removed, 1);

    sim.command(Index(4), Command::AddPeer(sim.cluster().addr(Index(0))))?;
    sim.run_for(3 * SECOND)?;
    assert_eq!(node(&sim, 4).member_count(), 4);
    assert_eq!((sim.applied().peers_added, sim.applied().late_starts), (1, 1));
    Ok(())
}
