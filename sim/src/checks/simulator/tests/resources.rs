//! Tests of bandwidth limits and slow processes. Each toy process sends 100 datagrams of 92 bytes per second
//! to the first.

use core::time::Duration;

use super::{MS, Toy, address, run, toys};
use crate::base::Index;
use crate::kernel::{Sim, Violation};

fn receiver(sim: &Sim<Toy>) -> &Toy {
    sim.cluster().process(Index(0)).expect("the process is running")
}

#[test]
fn link_drops_traffic_above_its_rate_in_each_direction() -> Result<(), Violation> {
    for limited in [0, 1] {
        let mut sim = toys(1, 2, 1);
        sim.set_link_rate(Index(limited), 37, 500)?;
        run(&mut sim, 2);

        let received = receiver(&sim).received.iter();
        let passed = received.filter(|(from, ..)| limited == 0 || *from == address(1)).count();
        assert!((95..=100).contains(&passed), "{passed}");
        assert!(sim.applied().queue_drops > 80);
        assert_eq!(sim.applied().lost, 0);
        sim.conclude()?;
    }
    Ok(())
}

#[test]
fn slow_process_keeps_ticking_while_its_inbox_overflows() -> Result<(), Violation> {
    let mut sim = toys(1, 4, 1);
    sim.set_event_cost(Index(0), 10 * MS)?;
    sim.set_inbox(Index(0), 6_400);
    run(&mut sim, 1);

    let ticks = receiver(&sim).ticks.len();
    let reads = receiver(&sim).received.len();
    assert!(ticks > 20 && reads > 20 && ticks + reads <= 101, "{ticks} ticks, {reads} reads");
    assert!(sim.applied().inbox_full > 100);

    sim.set_event_cost(Index(0), Duration::ZERO)?;
    run(&mut sim, 1);
    assert!(sim.cluster().under_way() < 20);
    sim.conclude()
}
