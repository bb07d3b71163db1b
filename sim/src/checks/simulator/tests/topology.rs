//! Tests for multiple networks, silent address changes and spoofing.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::{Config, Node, Notice, Time};

use crate::base::Index;
use crate::checks::Checks;
use crate::kernel::{Check, Cluster, Happening, Op, Sim, Violation};
use crate::network::{Family, Translation};
use crate::process::{Input, Io, Join, Process, Spawn};

const SECOND: Duration = Duration::from_secs(1);

/// Spawns three nodes. The `learners` start without knowing their own address.
fn members(learners: &[Index]) -> Sim<Node> {
    let config = Config::lan("roads");
    let mut sim = Sim::new(3, move |boot| {
        Node::new(boot, config.clone(), Time::ZERO).expect("the configuration is valid")
    });
    sim.check(Checks::of_the_simulator());
    if !learners.is_empty() {
        sim.learn_addresses(learners);
    }
    for _ in 0..3 {
        sim.spawn(Spawn::new()).expect("no check fails");
    }
    sim
}

fn converges(sim: &mut Sim<Node>) -> bool {
    sim.run_until(20 * SECOND, Cluster::all_know_all).expect("no check fails").is_some()
}

#[test]
fn member_without_address_learns_it_from_peers() {
    let mut sim = members(&[Index(1)]);
    assert!(converges(&mut sim));
    let node = sim.cluster().node(Index(1)).expect("the process is running");
    assert_eq!(node.addr(), sim.cluster().addr(Index(1)));
}

#[test]
fn node_still_reports_its_old_address_after_a_silent_move() {
    let mut sim = members(&[]);
    assert!(converges(&mut sim));
    let before = sim.cluster().addr(Index(2));
    sim.slip(Index(2)).expect("no check fails");
    let node = sim.cluster().node(Index(2)).expect("the process is running");
    assert_eq!(node.addr(), before);
    assert_ne!(sim.cluster().addr(Index(2)), before);
    assert_eq!(sim.cluster().owner(before), None);
    assert_eq!(sim.applied().slips, 1);
}

#[test]
fn member_in_second_network_joins_through_gateway() {
    let mut sim = members(&[]);
    sim.add_faces(&[Index(0)], 4, Family::Ipv6, false).expect("no check fails");
    sim.add_faces(&[Index(3)], 4, Family::Ipv6, true).expect("no check fails");
    sim.spawn(Spawn::new()).expect("no check fails");
    sim.run_for(5 * SECOND).expect("no check fails");
    let node = sim.cluster().node(Index(3)).expect("the process is running");
    assert_eq!(node.addr().to_string(), "[fd00:0:0:4::4]:7569");
    assert!(node.member_count() > 1);
    assert!(!sim.cluster().untouched(Index(1), Index(3)) && sim.cluster().untouched(Index(0), Index(3)));
}

#[test]
fn member_behind_nat_adopts_its_public_address() {
    let mut sim = members(&[]);
    sim.translate(Index(3), Translation::Cone).expect("no check fails");
    sim.spawn(Spawn::new()).expect("no check fails");
    sim.run_for(5 * SECOND).expect("no check fails");
    let node = sim.cluster().node(Index(3)).expect("the process is running");
    assert_eq!(node.addr().to_string(), "100.0.0.4:20569");
}

/// Counts spoofed datagrams and the responses to them.
struct SpoofedDatagramCounter(std::rc::Rc<core::cell::Cell<u32>>);

impl Check<Cluster<Node>> for SpoofedDatagramCounter {
    fn observe(&mut self, happening: &Happening<'_>, _: &Cluster<Node>) -> Result<(), Violation> {
        if let Happening::Forged { .. } = happening {
            self.0.set(self.0.get() + 1);
        }
        assert!(!matches!(happening, Happening::Notice { notice: Notice::Removed, .. }));
        Ok(())
    }
}

#[test]
fn spoofer_responds_to_peers_only_when_configured_to() {
    let count = |answers| {
        let mut sim = members(&[]);
        assert!(converges(&mut sim));
        let forged = std::rc::Rc::default();
        sim.check(SpoofedDatagramCounter(std::rc::Rc::clone(&forged)));

        sim.apply(Op::Spoof { node: Index(1), lasts: 5 * SECOND, answers }).expect("no check fails");
        sim.run_for(10 * SECOND).expect("no check fails");
        assert_eq!(sim.applied().forged, u64::from(forged.get()));
        forged.get()
    };

    assert_eq!(count(false), 8, "two others are pinged four times");
    assert!(count(true) >= 8);
}

/// A process that records the source address of each datagram that it receives.
#[derive(Default)]
struct Listener(Vec<SocketAddr>);

impl Process for Listener {
    fn handle(&mut self, input: Input<'_>, _: Time, _: &mut Io<'_>) {
        if let Input::Datagram { from, .. } = input {
            self.0.push(from);
        }
    }

    fn next_wake(&self) -> Option<Time> {
        None
    }
}

#[test]
fn reply_to_a_newly_opened_source_port_is_received() {
    let mut sim = Sim::new(1, |_| Listener::default());
    sim.add_faces(&[Index(0)], 1, Family::Ipv4, false).expect("no check fails");
    for _ in 0..2 {
        sim.spawn(Spawn::new().join(Join::Never)).expect("no check fails");
    }

    let mut send = |from: u32, reuse_port| {
        let to = Index(1 - from);
        let addr = match sim.cluster().process(Index(from)).and_then(|listener| listener.0.last()) {
            Some(source) => *source,
            None => sim.cluster().addr(to),
        };
        let sent = sim.at(Index(from), |_, _, io| {
            if from == 0 {
                io.send_from_new_port(addr, b"?", reuse_port)
            } else {
                io.send(crate::network::BRUIT_PORT, addr, b"!")
            }
        });
        sent.expect("no check fails");
        sim.run_for(SECOND).expect("no check fails");
        sim.cluster().process(to).and_then(|listener| listener.0.last()).map(SocketAddr::port)
    };

    assert_eq!(send(0, false), Some(7_570));
    assert_eq!(send(1, false), Some(7_569), "the answer arrives at the new port");
    assert_eq!(send(0, true), Some(7_570));
    assert_eq!(send(0, false), Some(7_571));
}
