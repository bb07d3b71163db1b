//! Members that are among their own seeds, on hosts with several addresses (rule D12).

use core::net::SocketAddr;

use bruit_core::{Action, Boot, Command, Config, Discovery, Event, Node, NodeId, Notice, SyncWait, Time};
use bruit_sim::network::BRIDGE;
use bruit_sim::{Check, Cluster, Happening, Index, Join, Link, NetworkConfig, Op, Sim, Spawn, Violation};

use crate::support::{Checked, link, millis, secs};

/// The member that advertises the address of its container bridge.
const WORKER: NodeId = NodeId(4);

/// Returns the real address of a process that has not moved, or of the next one to start or move.
fn host(number: u8) -> SocketAddr {
    ([10, 0, 0, number], BRIDGE.port()).into()
}

/// Creates a simulation whose members must learn their addresses.
fn simulation(seed: u64) -> Sim<Node> {
    Sim::new(seed, |boot| {
        let addr = if boot.id == WORKER { BRIDGE } else { ([0, 0, 0, 0], BRIDGE.port()).into() };
        Node::new(with!(boot, addr = addr), Config::lan("test"), Time::ZERO).expect("the preset is valid")
    })
}

fn start(sim: &mut Sim<Node>, seeds: &[SocketAddr]) -> Checked {
    sim.spawn(Spawn::new().join(Join::Seeds(seeds.to_vec()))).map(drop)
}

fn node(sim: &Sim<Node>, index: u32) -> &Node {
    sim.cluster().node(Index(index)).expect("the member runs")
}

/// Fails if a member adopts an address other than that of its host.
struct OnlyOwnAddresses;

impl Check<Cluster<Node>> for OnlyOwnAddresses {
    fn observe(&mut self, event: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        if let Happening::Notice { node, notice: Notice::AddressLearnt { addr } } = event {
            assert_eq!(cluster.owner(*addr), Some(*node), "{node} advertises {addr}");
        }
        Ok(())
    }
}

#[test]
fn sole_member_does_not_wait_for_its_own_addresses_and_advertises_the_first() -> Checked {
    for seed in 0..10 {
        let mut sim = simulation(seed);
        sim.check(OnlyOwnAddresses);
        start(&mut sim, &[host(1), BRIDGE])?;
        sim.run_for(secs(30))?;

        assert!(node(&sim, 0).readiness(node(&sim, 0).now()).is_ready());
        assert_eq!(node(&sim, 0).addr(), host(1));
    }
    Ok(())
}

#[test]
fn no_member_takes_the_address_of_a_joiner_that_advertises_the_bridge() -> Checked {
    for seed in 0..10 {
        let mut sim = simulation(seed);
        sim.check(OnlyOwnAddresses);
        for _ in 0..4 {
            start(&mut sim, &[BRIDGE, host(1), host(2), host(3)])?;
            sim.run_for(secs(3))?;
        }

        sim.run_for(secs(30))?;
        assert_eq!([0, 1, 2].map(|index| node(&sim, index).addr()), [1, 2, 3].map(host));
    }
    Ok(())
}

#[test]
fn repeated_own_join_does_not_make_a_member_advertise_the_bridge() -> Checked {
    let mut sim = simulation(1);
    sim.set_network(NetworkConfig::uniform(Link { duplicate_ppm: 1_000_000, ..link() }))?;
    start(&mut sim, &[BRIDGE, host(1), host(2)])?;
    sim.run_for(secs(5))?;
    assert_ne!(node(&sim, 0).addr(), BRIDGE);

    start(&mut sim, &[host(1)])?;
    sim.run_for(secs(10))?;
    assert_eq!(node(&sim, 0).addr(), host(1));
    Ok(())
}

#[test]
fn member_whose_own_name_resolves_first_waits_for_the_others() -> Checked {
    for (others, expected) in [(vec![host(1)], host(2)), (vec![], BRIDGE)] {
        let mut sim = simulation(1);
        start(&mut sim, &[host(1)])?;
        start(&mut sim, &[])?;
        let report = |sim: &mut Sim<Node>, report| sim.command(Index(1), Command::Discovery(report));

        let own = vec![BRIDGE, host(2)];
        report(&mut sim, Discovery::Started)?;
        report(&mut sim, Discovery::Found(own.clone()))?;
        sim.run_for(secs(1))?;
        assert!(node(&sim, 1).addr().ip().is_unspecified());

        report(&mut sim, Discovery::Found([own, others].concat()))?;
        report(&mut sim, Discovery::Complete)?;
        sim.run_for(secs(1))?;
        assert_eq!(node(&sim, 1).addr(), expected);
    }
    Ok(())
}

#[test]
fn member_that_moves_to_a_seed_advertises_it() -> Checked {
    let mut sim = simulation(1);
    for _ in 0..3 {
        start(&mut sim, &[1, 2, 3, 4].map(host))?;
    }
    sim.run_for(secs(30))?;

    sim.apply(Op::Readdress { node: Index(1) })?;
    sim.run_for(secs(20))?;
    assert_eq!(node(&sim, 1).addr(), host(4));
    Ok(())
}

#[test]
fn member_that_moves_to_a_seed_which_others_still_try_advertises_it() -> Checked {
    for seed in 0..20 {
        let mut sim = simulation(seed);
        for _ in 0..3 {
            start(&mut sim, &[1, 2, 3, 4].map(host))?;
        }
        sim.run_for(secs(8))?;

        sim.apply(Op::Readdress { node: Index(1) })?;
        sim.run_for(secs(20))?;
        assert_eq!(node(&sim, 1).addr(), host(4), "seed {seed}");
    }
    Ok(())
}

#[test]
fn former_address_is_a_silent_seed_again() -> Checked {
    let mut sim = simulation(1);
    start(&mut sim, &[host(1)])?;
    sim.run_for(secs(2))?;
    assert_ne!(node(&sim, 0).sync_wait(node(&sim, 0).now()), Some(SyncWait::SilentSeed { seed: host(1) }));

    sim.apply(Op::Readdress { node: Index(0) })?;
    sim.command(Index(0), Command::SetAddr(host(2)))?;
    sim.run_for(secs(30))?;
    assert!(!node(&sim, 0).readiness(node(&sim, 0).now()).is_ready());
    Ok(())
}

#[test]
fn load_balancer_that_returns_a_join_stays_a_silent_seed() -> Checked {
    let balancer = ([101, 0, 0, 1], BRIDGE.port()).into();
    let mut sim = simulation(1);
    sim.apply(Op::Service { nodes: vec![Index(0)] })?;
    start(&mut sim, &[balancer, host(1)])?;
    sim.run_for(secs(60))?;

    assert!(!node(&sim, 0).readiness(node(&sim, 0).now()).is_ready());
    assert_ne!(node(&sim, 0).addr(), balancer);
    Ok(())
}

#[test]
fn own_join_proves_nothing_about_an_address_that_the_loop_has_not_declared() {
    let seed = host(9);
    let is_ready = |declares: bool| {
        let boot = Boot::new(NodeId(1), "a", ([0, 0, 0, 0], seed.port()).into(), 1, [0; 32]);
        let mut node = Node::new(boot, Config::lan("test"), Time::ZERO).expect("the preset is valid");
        let declaration = declares.then(|| Command::DeclareAddress(seed.ip()));
        let commands = declaration.into_iter().chain([Command::Join { seeds: vec![seed] }]);
        let mut actions: Vec<_> =
            commands.flat_map(|command| node.handle(Event::Command(command), Time::ZERO)).collect();

        // Every datagram comes back from the seed.
        let mut now = Time::ZERO;
        while now < Time::ZERO + secs(60) {
            now = now + millis(50);
            for action in core::mem::take(&mut actions) {
                if let Action::Send { bytes, .. } = action {
                    actions.extend(node.handle(Event::Datagram { from: seed, bytes: &bytes }, now));
                }
            }
            actions.extend(node.handle(Event::Tick, now));
        }
        assert_eq!(node.addr() == seed, declares);
        node.readiness(now).is_ready()
    };

    assert!(is_ready(true));
    assert!(!is_ready(false));
}

#[test]
fn first_joiner_corrects_an_address_that_was_guessed_among_several() -> Checked {
    let mut sim = simulation(1);
    start(&mut sim, &[BRIDGE, host(1)])?;
    sim.run_for(secs(15))?;
    assert_eq!(node(&sim, 0).addr(), BRIDGE);

    start(&mut sim, &[host(1)])?;
    sim.run_for(secs(3))?;
    assert_eq!(node(&sim, 0).addr(), host(1));
    Ok(())
}
