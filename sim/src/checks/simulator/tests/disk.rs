//! Tests of simulated disk writes.

use core::time::Duration;

use bruit_core::broadcast::PersistSeen;
use bruit_core::{Config, Node, Time};

use crate::base::Index;
use crate::checks::Checks;
use crate::kernel::{Release, Sim, Violation};

#[test]
fn paused_process_learns_of_a_completed_write_when_it_resumes() {
    let mut config = Config::lan("disk");
    config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    let mut sim = Sim::new(1, move |boot| {
        Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
    });
    sim.check(Checks::of_the_simulator());
    sim.set_disk_delay(Duration::from_millis(5));
    sim.spawn_many(2).expect("no check fails");
    let second = Duration::from_secs(1);
    sim.run_for(second).expect("no check fails");

    sim.broadcast(Index(0), 100).expect("no check fails");
    sim.pause(Index(0)).expect("no check fails");
    sim.run_for(second).expect("a paused process is not notified of the write");
    let history = |sim: &Sim<Node>| sim.cluster().node(Index(0)).map(|node| node.recent_all().count());
    assert_eq!(history(&sim), Some(0), "delivery waits for the write");

    sim.save(Index(0)).expect("no check fails");
    sim.resume(Index(0), Release::InboxFirst).expect("no check fails");
    assert_eq!(history(&sim), Some(1));

    sim.crash(Index(0)).expect("no check fails");
    sim.restart(Index(0), crate::Memory::Snapshot).expect("no check fails");
    assert_eq!(history(&sim), Some(1), "a snapshot keeps the pending notification");
}

#[test]
fn slow_disk_delays_only_its_own_process() -> Result<(), Violation> {
    let mut config = Config::lan("disk");
    config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    let mut sim = Sim::new(1, move |boot| {
        Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
    });
    let delivered = |sim: &Sim<Node>| -> Vec<usize> {
        sim.cluster().nodes().map(|(_, node)| node.recent_all().count()).collect()
    };
    let second = Duration::from_secs(1);
    sim.spawn_many(2)?;
    sim.run_for(second)?;

    sim.set_disk_delay_of(Index(1), second * 2)?;
    sim.broadcast(Index(0), 100)?;
    sim.run_for(second)?;
    assert_eq!(delivered(&sim), [1, 0]);

    sim.set_disk_delay_of(Index(1), Duration::ZERO)?;
    sim.broadcast(Index(0), 100)?;
    sim.run_for(second / 2)?;
    assert_eq!(delivered(&sim), [2, 0], "a fast write does not overtake the running one");

    sim.run_for(second)?;
    assert_eq!(delivered(&sim), [2, 2]);
    Ok(())
}
