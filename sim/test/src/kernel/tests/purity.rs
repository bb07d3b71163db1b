//! Tests of check CS6: a clone of a node handles a sample of its events, and must behave identically.

use core::time::Duration;

use bruit_core::{Command, Config, Event, Node, Outbox, Time};

use crate::base::Index;
use crate::kernel::Sim;
use crate::process::is_same;

fn two_nodes() -> Sim<Node> {
    let mut sim =
        Sim::new(1, |boot| Node::new(boot, Config::lan("purity"), Time::ZERO).expect("a preset is valid"));
    sim.check_purity(1);
    sim.spawn_many(2).expect("CS6 passes");
    sim
}

#[test]
fn unmodified_nodes_pass_the_determinism_check() {
    two_nodes().run_for(Duration::from_secs(10)).expect("CS6 passes");
}

#[test]
fn node_that_behaves_differently_from_its_clone_is_detected() {
    let mut sim = two_nodes();
    sim.engine.found_nondeterminism = true;
    let violation = sim.run_for(Duration::from_secs(10)).expect_err("CS6 fails");
    assert_eq!(violation.check, "CS6");
}

#[test]
fn nodes_compare_as_different_if_their_state_or_actions_differ() {
    let sim = two_nodes();
    let node = sim.cluster().node(Index(0)).expect("the process is running");
    let mut other = node.clone();
    let mut out = Outbox::new();
    assert!(is_same((node, &Outbox::new()), (&other, &Outbox::new())));
    other.handle_into(Event::Command(Command::SetMeta(vec![1])), Time::from_secs(1), &mut out);
    assert!(!is_same((node, &Outbox::new()), (&other, &Outbox::new())), "another state");
    assert!(!is_same((node, &Outbox::new()), (node, &out)), "another action");
}
