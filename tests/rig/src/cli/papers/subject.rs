//! The process type of the membership experiments: a node that records membership changes, behind a gate that
//! simulates anomalies.
//!
//! An anomaly (Lifeguard §V) blocks a member before each send and after each receive. memberlist has separate
//! loops for probing, gossiping and receiving. Each loop blocks at its first send or receive until the
//! anomaly ends, while suspicion timers keep running. A node is a single state machine, so the gate imitates
//! the loops by controlling when the node is called:
//!
//! - While the gate is closed, the node is called only once, at the time of its next probe. That ping and any
//!   gossip that is due are held back. No further probe or gossip round starts.
//! - Incoming datagrams wait in a bounded inbox.
//! - When the gate opens, the held datagrams are sent and the node is called once. An overdue probe fails,
//!   and expired suspicions become `Down`. One probe and one gossip round start and build their datagrams,
//!   because a Go ticker buffers one tick. The inbox is then read instantly.
//!
//! This differs from memberlist in two ways. A suspicion that expires while the gate is closed is reported
//! only when the gate opens. A gossip round is never held on its own, because it is delayed until the next
//! probe.

use core::net::SocketAddr;
use std::collections::VecDeque;

use bruit_core::{Action, Boot, Config, Event, MemberChange, Node, NodeId, Notice, Outbox, Time};

use bruit_sim::{BRUIT_PORT, Cluster, Index, Input, Io, Process, Sim};

/// The capacity of the inbox, which equals the default socket buffer size on Linux.
const INBOX_BYTES: usize = 212_992;

/// Whether a simulated stall blocks the node. A closed gate holds back the node's incoming and outgoing
/// datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gate {
    Open,
    /// The node's datagrams are held back, and its next probe has not begun.
    Closed,
    /// The node's datagrams are held back, including the first ping of a probe that it has begun.
    Blocked,
}

/// A node under test, with its recorded membership changes and a gate that can block its I/O.
#[derive(Debug)]
pub(super) struct Subject {
    node: Node,
    gate: Gate,
    /// The time at which the node begins its next probe.
    next_probe: Time,
    held_sends: Vec<(SocketAddr, Vec<u8>)>,
    inbox: VecDeque<(SocketAddr, Vec<u8>)>,
    inbox_bytes: usize,
    out: Outbox,
    /// The recorded `Down` and `Up` changes. Clocks do not drift in these experiments.
    pub(super) changes: Vec<(Time, MemberChange, NodeId)>,
}

impl Subject {
    fn drive(&mut self, event: Event<'_>, now: Time, io: &mut Io<'_>) {
        let mut out = core::mem::take(&mut self.out);
        let probes = self.node.stats().probes;
        self.node.handle_into(event, now, &mut out);

        if self.node.stats().probes > probes {
            let interval = self.node.config().membership.probe_interval;
            self.next_probe = now + interval * self.node.health().into();
        }

        for action in out.iter() {
            match action {
                Action::Send { to, bytes } if self.gate != Gate::Open => {
                    self.held_sends.push((to, bytes.into_owned()))
                }
                Action::Send { to, bytes } => io.send(BRUIT_PORT, to, &bytes),
                Action::Notify(Notice::Member {
                    change: change @ (MemberChange::Down | MemberChange::Up),
                    member,
                }) => {
                    self.changes.push((now, change, member.id));
                }
                Action::Notify(_)
                | Action::Answer(_)
                | Action::Store { .. }
                | Action::Append { .. }
                | Action::SendFromNewPort { .. }
                | Action::Archive { .. }
                | Action::ChangeKeys(_)
                | Action::Reseed
                | Action::WakeAt(_) => {}
            }
        }

        out.clear();
        self.out = out;
    }

    /// Keeps a datagram for later if the inbox has space.
    fn enqueue(&mut self, from: SocketAddr, bytes: &[u8]) {
        if self.inbox_bytes + bytes.len() <= INBOX_BYTES {
            self.inbox_bytes += bytes.len();
            self.inbox.push_back((from, bytes.to_vec()));
        }
    }

    fn open(&mut self, now: Time, io: &mut Io<'_>) {
        self.gate = Gate::Open;
        for (to, bytes) in self.held_sends.drain(..) {
            io.send(BRUIT_PORT, to, &bytes);
        }

        if self.node.next_wake().is_some_and(|wake| wake <= now) {
            self.drive(Event::Tick, now, io);
        }

        self.inbox_bytes = 0;
        for (from, bytes) in core::mem::take(&mut self.inbox) {
            self.drive(Event::Datagram { from, bytes: &bytes }, now, io);
        }
    }
}

impl Process for Subject {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        match input.into_event() {
            Some(Event::Datagram { from, bytes }) if self.gate != Gate::Open => self.enqueue(from, bytes),
            Some(Event::Tick) if self.gate == Gate::Closed && now >= self.next_probe => {
                self.gate = Gate::Blocked;
                self.drive(Event::Tick, now, io);
            }
            Some(Event::Tick) if self.gate != Gate::Open => {}
            Some(event) => self.drive(event, now, io),
            None => {}
        }
    }

    fn next_wake(&self) -> Option<Time> {
        match self.gate {
            Gate::Open => self.node.next_wake(),
            Gate::Closed => Some(self.next_probe),
            Gate::Blocked => None,
        }
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.node)
    }
}

/// Creates a simulation without processes.
pub(super) fn empty_sim(seed: u64, config: &Config) -> Sim<Subject> {
    let config = config.clone();
    Sim::new(seed, move |boot: Boot| Subject {
        node: Node::new(boot, config.clone(), Time::ZERO).expect("the experiments' configurations are valid"),
        gate: Gate::Open,
        next_probe: Time::ZERO,
        held_sends: Vec::new(),
        inbox: VecDeque::new(),
        inbox_bytes: 0,
        out: Outbox::new(),
        changes: Vec::new(),
    })
}

/// The point at which the experiment's network settings take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NetworkStart {
    /// After the cluster has converged over lossless links.
    AfterJoin,
    /// Before the members join.
    AtStart,
}

/// Returns a cluster that has converged over lossless links and then switched to `network`.
pub(super) fn cluster(
    seed: u64,
    members: u32,
    config: &Config,
    network: bruit_sim::NetworkConfig,
) -> Sim<Subject> {
    converged(empty_sim(seed, config), members, network, NetworkStart::AfterJoin)
}

/// Starts the members, and returns when each lists all others. Members may be suspected, because memberlist's
/// settings always leave some suspicions under heavy loss.
pub(super) fn converged(
    mut sim: Sim<Subject>,
    members: u32,
    network: bruit_sim::NetworkConfig,
    network_start: NetworkStart,
) -> Sim<Subject> {
    const NO_CHECKS: &str = "the experiment has no checks that can fail";
    if network_start == NetworkStart::AtStart {
        sim.set_network(network.clone()).expect(NO_CHECKS);
    }
    sim.spawn_many(members).expect(NO_CHECKS);

    let within = core::time::Duration::from_secs(120);
    let lists_all = |node: &Node| node.member_count() == members as usize;
    let all_list_all = |cluster: &Cluster<Subject>| {
        cluster.indices().all(|index| cluster.node(index).is_some_and(lists_all))
    };
    let joined = sim.run_until(within, all_list_all).expect(NO_CHECKS);
    assert!(joined.is_some(), "seed {}: a cluster of {members} does not form", sim.seed());

    sim.set_network(network).expect(NO_CHECKS);
    // Run for a while before the experiment, so that the members' timers are out of phase.
    sim.run_for(core::time::Duration::from_secs(15)).expect(NO_CHECKS);
    for index in sim.cluster().indices() {
        sim.at(index, |subject, _, _| subject.changes.clear()).expect(NO_CHECKS);
    }
    sim
}

pub(super) fn close(sim: &mut Sim<Subject>, index: Index) {
    sim.at(index, |subject, _, _| subject.gate = Gate::Closed)
        .expect("the experiment has no checks that can fail");
}

pub(super) fn open(sim: &mut Sim<Subject>, index: Index) {
    sim.at(index, Subject::open).expect("the experiment has no checks that can fail");
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn overdue_probe_fails_when_a_stalled_node_resumes() {
        let mut config = Config::memberlist_lan("gate");
        config.membership.late_slack = Duration::from_secs(24 * 3_600);
        let delay = bruit_sim::Delay::Constant(Duration::from_micros(100));
        let network = bruit_sim::NetworkConfig::uniform(bruit_sim::Link::with_delay(delay));
        let mut sim = cluster(1, 8, &config, network);

        let probes = |sim: &Sim<Subject>| {
            let stats = sim.cluster().node(Index(0)).expect("the member is running").stats();
            [stats.probes, stats.probes_failed]
        };

        let [started, failed] = probes(&sim);
        close(&mut sim, Index(0));
        sim.run_for(Duration::from_secs(20)).expect("the experiment has no checks that can fail");
        assert_eq!(probes(&sim), [started + 1, failed]);

        open(&mut sim, Index(0));
        let [started_after, failed_after] = probes(&sim);
        // After a failed probe, the node probes several members concurrently.
        assert!(started_after >= started + 2, "{started_after} {started}");
        assert_eq!(failed_after, failed + 1);
    }
}
