//! The interface through which checks inspect the nodes and the network.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::{
    Member, MemberState, MessageId, Node, NodeId, Phase, Slot, Time,
    broadcast::{Mark, Pending, Usage},
};

use crate::base::{Index, MILLION};
use crate::kernel::{Cluster, have_equal_kv};
use crate::network::{Counters, Link, Loss};
use crate::process::{Process, Status};
use bruit_test::internal::Archive;
use bruit_test::internal::Topology;

/// The cluster state that checks inspect in addition to trace events.
///
/// [`Cluster`] implements this trait. Any other collection of nodes can too, even without a simulated
/// network.
pub trait Nodes {
    /// Returns the global simulation time.
    fn now(&self) -> Time;
    /// Returns the number of processes that were ever started.
    fn len(&self) -> usize;
    /// Returns the number of processes that have ended permanently, through [`Op::Depart`](crate::Op::Depart).
    fn departed_count(&self) -> usize {
        0
    }
    /// Returns whether no process was ever started.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Returns the node of a process, or `None` while the process is crashed.
    fn node(&self, index: Index) -> Option<&Node>;
    /// Returns the status of a process.
    fn status(&self, index: Index) -> Status {
        if self.node(index).is_some() { Status::Running } else { Status::Crashed }
    }
    /// Returns whether no partition affects datagrams from `from` to `to`. The result is also false for a
    /// partition that drops only some datagrams, and for a flapping partition that currently drops none.
    fn connected(&self, from: Index, to: Index) -> bool;
    /// Returns the highest current loss rate of any link, in parts per million.
    fn loss_ppm(&self) -> u32;
    /// Returns the current minimum delay of a datagram from `from` to `to`.
    fn delay_min(&self, from: Index, to: Index) -> Duration {
        let _ = (from, to);
        Duration::ZERO
    }
    /// Returns the shortest and the longest round trip that any link currently has.
    fn round_trips(&self) -> (Duration, Duration) {
        (Duration::ZERO, Duration::ZERO)
    }
    /// Returns the time on the local clock of a process.
    fn local_now(&self, index: Index) -> Time {
        let _ = index;
        self.now()
    }
    /// Returns the local time at which the node of a process needs its next tick.
    fn next_wake(&self, index: Index) -> Option<Time> {
        self.node(index)?.next_wake()
    }
    /// Returns the process that currently has this address, or `None` if there is none or addresses are not
    /// simulated.
    fn owner(&self, addr: SocketAddr) -> Option<Index> {
        let _ = addr;
        None
    }
    /// Returns whether no partition currently blocks datagrams from `from` to `to`. Gray partitions, which
    /// drop only some datagrams, count as open.
    fn passes(&self, from: Index, to: Index) -> bool {
        let _ = (from, to);
        true
    }
    /// Returns since when no datagram [passes](Self::passes) from `from` to `to`, or `None` if datagrams do.
    fn blocked_since(&self, from: Index, to: Index) -> Option<Time> {
        (!self.passes(from, to)).then_some(Time::ZERO)
    }
    /// Returns whether a flapping partition covers the link from `from` to `to`, in either of its phases.
    fn flaps(&self, from: Index, to: Index) -> bool {
        let _ = (from, to);
        false
    }
    /// Returns whether some processes can never reach each other, because they have no addresses in a common
    /// network.
    fn is_parted(&self) -> bool {
        false
    }
    /// Returns whether a process can send to the network of an address.
    fn has_route(&self, from: Index, to: SocketAddr) -> bool {
        let _ = (from, to);
        true
    }
    /// Returns whether any process is behind a NAT.
    fn is_translated(&self) -> bool {
        false
    }
    /// Returns the traffic of the simulated network, or `None` if the network is not simulated.
    fn traffic(&self) -> Option<Traffic> {
        None
    }
    /// Returns the durable content of each slot of a process; `None` if disks are not simulated.
    fn disk(&self, index: Index) -> Option<Vec<(Slot, Vec<u8>)>> {
        let _ = index;
        None
    }
    /// Returns the archives on the disk of a process; `None` if disks are not simulated.
    fn archives(&self, index: Index) -> Option<&[Archive]> {
        let _ = index;
        None
    }
    /// Returns whether the node has joined, and has neither left nor been stopped.
    fn is_member(&self, index: Index) -> bool {
        self.node(index).is_some_and(|node| node.phase() == Phase::Running)
    }
    /// Returns whether the node has received a join command. This may be true for a node restored from a
    /// snapshot, but is false for a new node.
    fn has_begun(&self, index: Index) -> bool {
        self.node(index).is_some_and(|node| node.phase() != Phase::Idle)
    }
    /// Returns a member as the application of `observer` sees it.
    fn member(&self, observer: Index, id: NodeId) -> Option<Member<'_>> {
        self.node(observer)?.member(id)
    }
    /// Returns the state of a member as the application of `observer` sees it.
    fn shown(&self, observer: Index, id: NodeId) -> Option<MemberState> {
        self.member(observer, id).map(|member| member.state)
    }
    /// Returns the internal state that `observer` has for a visible member. During flap damping, a member is
    /// shown as Down but is alive internally.
    fn view(&self, observer: Index, id: NodeId) -> Option<MemberState> {
        let is_damped = self.node(observer)?.probation(id).is_some();
        self.shown(observer, id).map(|shown| if is_damped { MemberState::Alive } else { shown })
    }
    /// Returns the ids of the visible members that `observer` considers alive or suspected, including itself,
    /// in ascending order.
    fn live(&self, observer: Index) -> Vec<NodeId> {
        let is_live = |state| matches!(state, Some(MemberState::Alive | MemberState::Suspect));
        let ids = self.node(observer).into_iter().flat_map(Node::members).map(|member| member.id);
        ids.filter(|id| is_live(self.view(observer, *id))).collect()
    }
    /// Returns whether `observer` hides a member because that member reports a bad link.
    fn has_bad_link(&self, observer: Index, id: NodeId) -> bool {
        self.node(observer).is_some_and(|node| node.has_bad_link(id))
    }
    /// Returns whether `observer` shows a live member as Down, for its flapping or its bad link.
    fn is_hidden(&self, observer: Index, id: NodeId) -> bool {
        self.node(observer).is_some_and(|node| node.probation(id).is_some())
    }
    /// Returns whether a node reports itself as ready.
    fn is_ready(&self, index: Index) -> bool {
        self.node(index).is_some_and(|node| node.readiness(self.local_now(index)).is_ready())
    }
    /// Returns the root hashes of a node's tables.
    fn roots(&self, index: Index) -> Option<[u64; 3]> {
        self.node(index).map(Node::roots)
    }
    /// Returns the epoch that `observer` shows for a member.
    fn epoch(&self, observer: Index, id: NodeId) -> Option<u64> {
        self.node(observer)?.member(id).map(|member| member.incarnation.epoch)
    }
    /// Returns whether a node could serve this broadcast to other members.
    fn caches(&self, index: Index, id: MessageId) -> bool {
        self.node(index).is_some_and(|node| node.cached(id).is_some())
    }
    /// Returns a node's high-water mark for each broadcast origin.
    fn marks(&self, index: Index) -> Vec<Mark> {
        self.node(index).into_iter().flat_map(Node::marks).collect()
    }
    /// Returns the resources that a node uses for broadcasts.
    fn usage(&self, index: Index) -> Usage {
        self.node(index).map(Node::usage).unwrap_or_default()
    }
    /// Returns the node's own broadcasts whose initial transmission has not completed.
    fn pending(&self, index: Index) -> Pending {
        self.node(index).map(Node::pending).unwrap_or_default()
    }
}

/// Returns whether the cluster is quiescent: all members have equal tables, and no member waits for a
/// message. A message that is missing in this state never arrives.
pub fn is_quiescent(nodes: &dyn Nodes) -> bool {
    let members = || (0..nodes.len()).map(Index::new).filter(|index| nodes.is_member(*index));
    if !have_equal_kv(members().filter_map(|index| nodes.node(index))) {
        return false;
    }

    let mut members = members();
    let Some(first) = members.next().map(|index| nodes.roots(index)) else { return true };
    let idle = |index| {
        let Usage { held_back, wanted, gaps, queued, .. } = nodes.usage(index);
        let missing = nodes.node(index).map_or(0, |node| node.store().usage().missing);
        held_back + wanted + gaps + queued + missing == 0
    };
    members.all(|index| nodes.roots(index) == first) && (0..nodes.len()).map(Index::new).all(idle)
}

/// The traffic statistics of a simulated network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The counters of the network.
    pub counters: Counters,
    /// The number of datagrams in flight.
    pub under_way: usize,
}

impl<P: Process> Nodes for Cluster<P> {
    fn now(&self) -> Time {
        self.now()
    }

    fn departed_count(&self) -> usize {
        self.departed.len()
    }

    fn len(&self) -> usize {
        self.len()
    }

    fn node(&self, index: Index) -> Option<&Node> {
        self.node(index)
    }

    fn status(&self, index: Index) -> Status {
        self.status(index)
    }

    fn connected(&self, from: Index, to: Index) -> bool {
        self.untouched(from, to)
    }

    fn loss_ppm(&self) -> u32 {
        let network = self.network();
        let zones = network.zones.iter().map(|zone| &zone.link);
        let links = network.links.iter().map(|pair| &pair.link);

        let mtu = self.config().map_or(0, |config| config.mtu.into());
        let loss = |link: &Link| match link.loss {
            // The link drops all of a node's largest datagrams, which counts as total loss.
            _ if link.mtu < mtu => MILLION,
            // Burst loss counts as total loss, because a burst can drop all pings that would clear a
            // suspicion.
            Loss::Bursts { .. } => MILLION,
            Loss::None | Loss::Independent { .. } => link.loss.ppm() + link.corrupt_ppm,
        };
        zones.chain(links).chain([&network.link]).map(loss).max().unwrap_or(0)
    }

    fn delay_min(&self, from: Index, to: Index) -> Duration {
        self.delay_min(from, to)
    }

    fn round_trips(&self) -> (Duration, Duration) {
        let network = self.network();
        let zones = network.zones.iter().map(|zone| &zone.link);
        let links = zones.chain(network.links.iter().map(|pair| &pair.link));

        let shortest = links.clone().map(Link::delay_min).fold(network.link.delay_min(), Duration::min);
        let longest = links.map(Link::delay_max).fold(network.link.delay_max(), Duration::max);
        (shortest.saturating_mul(2), longest.saturating_mul(2))
    }

    fn local_now(&self, index: Index) -> Time {
        self.local_now(index)
    }

    fn owner(&self, addr: SocketAddr) -> Option<Index> {
        self.owner(addr)
    }

    fn passes(&self, from: Index, to: Index) -> bool {
        self.connected(from, to)
    }

    fn blocked_since(&self, from: Index, to: Index) -> Option<Time> {
        self.network.blocked_since(self.now, from, to)
    }

    fn flaps(&self, from: Index, to: Index) -> bool {
        self.network.flaps(from, to)
    }

    fn is_parted(&self) -> bool {
        self.network.topology().is_some_and(|topology| !topology.is_fully_connected())
    }

    fn has_route(&self, from: Index, to: SocketAddr) -> bool {
        self.network.topology().is_none_or(|topology| topology.has_route(from, to))
    }

    fn is_translated(&self) -> bool {
        self.network.topology().is_some_and(Topology::has_nat)
    }

    fn disk(&self, index: Index) -> Option<Vec<(Slot, Vec<u8>)>> {
        Some(self.entries[index.get()].host.disk.latest())
    }

    fn archives(&self, index: Index) -> Option<&[Archive]> {
        Some(&self.entries[index.get()].host.disk.archives)
    }

    fn traffic(&self) -> Option<Traffic> {
        Some(Traffic { counters: *self.counters(), under_way: self.under_way() })
    }
}
