//! The state that checks and predicates can inspect: all processes, their status and their connectivity.

use core::any::Any;
use core::cell::Cell;
use core::marker::PhantomData;
use core::net::SocketAddr;
use core::ops::{Deref, DerefMut};
use core::time::Duration;

use bruit_core::sorted::SortedSet;
use bruit_core::{Config, MemberState, Node, NodeId, Phase, Time};
use ref_cast::RefCast;

use super::shared_state::SharedState;
use crate::base::Index;
use crate::network::{AddressBook, Counters, Datagrams, Network, NetworkConfig};
use crate::process::host::Host;
use crate::process::{Note, Process, Status};

/// A process and its host. The process is missing while it is crashed.
#[derive(Debug)]
#[doc(hidden)]
pub struct ProcessEntry {
    pub(crate) process: Option<Box<dyn Process>>,
    pub host: Host,
}

/// All processes of a run, and the network between them.
#[derive(Debug, RefCast)]
#[repr(transparent)]
pub struct Cluster<P> {
    pub(super) fields: ClusterFields,
    process_type: PhantomData<fn() -> P>,
}

/// The contents of a [`Cluster`], which do not depend on the type of its processes.
#[derive(Debug)]
#[doc(hidden)]
pub struct ClusterFields {
    pub now: Time,
    pub entries: Vec<ProcessEntry>,
    pub network: Network,
    pub(crate) addresses: AddressBook,
    pub(crate) datagrams: Datagrams,
    /// The number of observable changes so far, such as notices, command results, starts and partitions.
    pub(crate) changes: u64,
    /// The lines that applications wrote into the timeline.
    pub(crate) notes: Vec<Note>,
    /// Whether two processes ever had the same id.
    pub(crate) has_duplicates: bool,
    /// The processes that have ended permanently, or are about to.
    pub departed: SortedSet<Index>,
    /// The process that failed the last evaluation of [`Cluster::all_know_all`]. It is tested first, because
    /// it will probably fail again.
    pub(crate) last_unconverged: Cell<Index>,
    pub(crate) state: Option<SharedState>,
}

#[doc(hidden)]
impl<P> Deref for Cluster<P> {
    type Target = ClusterFields;

    #[inline(always)]
    fn deref(&self) -> &ClusterFields {
        &self.fields
    }
}

#[doc(hidden)]
impl<P> DerefMut for Cluster<P> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut ClusterFields {
        &mut self.fields
    }
}

impl<P: Process + Clone> Clone for Cluster<P> {
    fn clone(&self) -> Self {
        self.fork(&clone_process::<P>)
    }
}

/// Returns a process with the type that its simulation has created.
pub(crate) fn downcast<P: Process>(process: &dyn Process) -> &P {
    (process as &dyn Any).downcast_ref().expect("all processes of a run have one type")
}

pub(super) fn clone_process<P: Process + Clone>(process: &dyn Process) -> Box<dyn Process> {
    Box::new(downcast::<P>(process).clone())
}

impl<P> Cluster<P> {
    /// Returns the same cluster, for code that knows the type of its processes.
    pub(crate) fn typed<Q>(&self) -> &Cluster<Q> {
        Cluster::ref_cast(&self.fields)
    }

    /// Returns a process of any type, or `None` while it is crashed.
    pub(crate) fn any_process(&self, index: Index) -> Option<&dyn Process> {
        self.entries[index.get()].process.as_deref()
    }

    /// Copies the cluster, and converts each process.
    pub(super) fn fork(&self, convert: &dyn Fn(&dyn Process) -> Box<dyn Process>) -> Self {
        let entry = |entry: &ProcessEntry| ProcessEntry {
            process: entry.process.as_deref().map(convert),
            host: entry.host.clone(),
        };
        let fields = ClusterFields {
            now: self.now,
            entries: self.entries.iter().map(entry).collect(),
            network: self.network.clone(),
            addresses: self.addresses.clone(),
            datagrams: self.datagrams.clone(),
            changes: self.changes,
            notes: self.notes.clone(),
            has_duplicates: self.has_duplicates,
            departed: self.departed.clone(),
            last_unconverged: self.last_unconverged.clone(),
            state: self.state.clone(),
        };
        Self { fields, process_type: PhantomData }
    }
}

impl<P: Process> Cluster<P> {
    pub(crate) fn new(seed: u64) -> Self {
        let fields = ClusterFields {
            now: Time::ZERO,
            entries: Vec::new(),
            network: Network::new(seed),
            addresses: AddressBook::default(),
            datagrams: Datagrams::default(),
            changes: 0,
            notes: Vec::new(),
            has_duplicates: false,
            departed: SortedSet::new(),
            last_unconverged: Cell::new(Index(0)),
            state: None,
        };
        Self { fields, process_type: PhantomData }
    }

    /// Returns the global simulation time.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.fields.now
    }

    /// Returns the notes that applications have written to the timeline, including those of crashed
    /// processes.
    #[must_use]
    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// Returns the state that the processes of this run share; see [`check_with`](crate::check_with).
    ///
    /// # Panics
    /// Panics if the run has no shared state of type `S`.
    #[must_use]
    #[track_caller]
    pub fn shared<S: 'static>(&self) -> &S {
        self.state.as_ref().expect("the run has no shared state; create the test with `check_with`").get()
    }

    /// Returns the number of processes that were ever spawned, including crashed ones.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.fields.entries.len()
    }

    /// Returns whether no process was ever spawned.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.fields.entries.is_empty()
    }

    /// Returns the indices of all processes, regardless of status.
    pub fn indices(&self) -> impl DoubleEndedIterator<Item = Index> + use<P> {
        (0..u32::try_from(self.entries.len()).expect("fewer than 2^32 processes")).map(Index)
    }

    /// Returns the indices of the running processes, excluding paused ones.
    pub fn running(&self) -> impl Iterator<Item = Index> {
        self.indices().filter(|index| self.status(*index) == Status::Running)
    }

    /// Returns the indices of the running and paused processes.
    pub fn alive(&self) -> impl Iterator<Item = Index> {
        self.indices().filter(|index| self.status(*index) != Status::Crashed)
    }

    /// Returns the status of a process.
    #[must_use]
    pub fn status(&self, index: Index) -> Status {
        self.entries[index.get()].host.status
    }

    /// Returns a process, or `None` while it is crashed.
    #[must_use]
    pub fn process(&self, index: Index) -> Option<&P> {
        self.any_process(index).map(downcast)
    }

    /// Returns the node of a process, or `None` if the process is crashed or has no node.
    #[must_use]
    pub fn node(&self, index: Index) -> Option<&Node> {
        self.any_process(index)?.node()
    }

    /// Returns the nodes of the running and paused processes.
    pub fn nodes(&self) -> impl Iterator<Item = (Index, &Node)> {
        self.indices().filter_map(|index| self.node(index).map(|node| (index, node)))
    }

    /// Returns whether a process is currently the leader. Lease expiry is evaluated on the local clock of the
    /// process. A paused process remains the leader until its lease expires.
    #[must_use]
    pub fn leads(&self, index: Index) -> bool {
        self.node(index).is_some_and(|node| node.election().token(self.local_now(index)).is_some())
    }

    /// Returns the processes that are currently leaders.
    pub fn leaders(&self) -> impl Iterator<Item = Index> {
        self.indices().filter(|index| self.leads(*index))
    }

    /// Returns the configuration of the first node in the cluster.
    #[must_use]
    pub fn config(&self) -> Option<&Config> {
        self.nodes().next().map(|(_, node)| node.config())
    }

    /// Returns the id of a process. A clone has the same id as its original.
    #[must_use]
    pub fn id(&self, index: Index) -> NodeId {
        self.entries[index.get()].host.id
    }

    /// Returns the first process with this id.
    #[must_use]
    pub fn find(&self, id: NodeId) -> Option<Index> {
        let default = u32::try_from(id.0).ok().and_then(|number| number.checked_sub(1)).map(Index);
        if let Some(index) = default.filter(|index| index.get() < self.len() && self.id(*index) == id) {
            return Some(index);
        }
        self.indices().find(|index| self.id(*index) == id)
    }

    /// Returns the name of a process.
    #[must_use]
    pub fn name(&self, index: Index) -> &str {
        &self.entries[index.get()].host.name
    }

    /// Returns the zone of a process, or an empty string if it has none.
    #[must_use]
    pub fn zone(&self, index: Index) -> &str {
        &self.entries[index.get()].host.zone
    }

    /// Returns the current address of a process.
    #[must_use]
    pub fn addr(&self, index: Index) -> SocketAddr {
        let number = self.entries[index.get()].host.address;
        self.network.topology().map_or_else(|| number.addr(), |topology| topology.addr(index, number))
    }

    /// Returns the address at which `observer` reaches a process. If the two share a network, the address is
    /// in that network.
    #[must_use]
    pub fn addr_for(&self, observer: Index, index: Index) -> SocketAddr {
        let number = self.entries[index.get()].host.address;
        let topology = self.network.topology();
        topology.map_or_else(|| number.addr(), |topology| topology.addr_for(observer, index, number))
    }

    /// Returns the process that currently has this address.
    #[must_use]
    pub fn owner(&self, addr: SocketAddr) -> Option<Index> {
        self.network.owner(addr, &self.addresses)
    }

    /// Returns how many times a process was started: 1 during its first boot.
    #[must_use]
    pub fn boots(&self, index: Index) -> u32 {
        self.entries[index.get()].host.boots
    }

    /// Returns the global time at which a process was last started.
    #[must_use]
    pub fn started(&self, index: Index) -> Time {
        self.entries[index.get()].host.started
    }

    /// Returns the time on the local clock of a process.
    #[must_use]
    pub fn local_now(&self, index: Index) -> Time {
        self.entries[index.get()].host.clock.local(self.now)
    }

    /// Returns false if a partition currently blocks datagrams from `from` to `to`, and true otherwise. Loss,
    /// gray partitions and the status of the two processes are ignored.
    #[must_use]
    pub fn connected(&self, from: Index, to: Index) -> bool {
        self.network.connected(self.now, from, to)
    }

    /// Returns whether the processes have mutually reachable addresses, and no partition affects datagrams
    /// from `from` to `to`. Unlike [`connected`](Self::connected), this method also returns false for a
    /// [gray](crate::network::Gray) partition, and for a flapping partition in its open phase.
    #[must_use]
    pub fn untouched(&self, from: Index, to: Index) -> bool {
        self.network.untouched(from, to)
    }

    /// Returns the current network settings.
    #[must_use]
    pub const fn network(&self) -> &NetworkConfig {
        self.fields.network.config()
    }

    /// Returns the current minimum delay of a datagram from `from` to `to`.
    #[must_use]
    pub fn delay_min(&self, from: Index, to: Index) -> Duration {
        self.network.delay_min(from, to)
    }

    /// Returns the network counters.
    #[must_use]
    pub const fn counters(&self) -> &Counters {
        self.fields.network.counters()
    }

    /// Returns the number of datagrams that are in flight, held by a partition, or in the inbox of a paused
    /// process.
    #[must_use]
    pub const fn under_way(&self) -> usize {
        self.fields.datagrams.len()
    }

    /// Returns the number of running members: running processes whose node is in `Phase::Running`. Processes
    /// with the same id count once.
    #[must_use]
    pub fn members_running(&self) -> usize {
        if !self.has_duplicates {
            return self.member_nodes().count();
        }

        let mut ids: Vec<NodeId> = self.member_nodes().map(Node::id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.len()
    }

    #[doc(hidden)]
    pub fn member_nodes(&self) -> impl Iterator<Item = &Node> {
        let nodes = self.running().filter_map(|index| self.node(index));
        nodes.filter(|node| node.phase() == Phase::Running)
    }

    /// Returns whether every running node considers exactly the running nodes alive.
    #[must_use]
    pub fn all_know_all(&self) -> bool {
        let running = self.members_running();
        let knows_all = |index: &Index| {
            if self.status(*index) != Status::Running {
                return true;
            }

            let Some(node) = self.node(*index) else { return true };
            match node.phase() {
                Phase::Running => has_alive_count(node, running),
                // A waiting node is about to join with an empty view, unless another process has its id.
                Phase::Waiting => self.member_nodes().any(|other| other.id() == node.id()),
                Phase::Idle | Phase::Leaving | Phase::Left | Phase::Ended | _ => true,
            }
        };

        let last_unconverged = Some(self.last_unconverged.get()).filter(|index| index.get() < self.len());
        let found = last_unconverged.into_iter().chain(self.indices()).find(|index| !knows_all(index));
        self.last_unconverged.set(found.unwrap_or(Index(0)));
        found.is_none()
    }

    /// Returns whether membership has converged: all running nodes know each other and have equal member
    /// tables, including tombstones.
    #[must_use]
    pub fn agree(&self) -> bool {
        let mut roots = self.member_nodes().map(Node::roots);
        let first = roots.next();
        roots.all(|root| Some(root) == first) && self.all_know_all() && have_equal_kv(self.member_nodes())
    }
}

/// Returns whether all nodes that keep KV data have the same data.
#[doc(hidden)]
pub fn have_equal_kv<'a>(nodes: impl Iterator<Item = &'a Node>) -> bool {
    let mut roots = nodes.map(Node::kv).filter(|kv| kv.is_kept()).map(|kv| kv.fingerprint());
    let first = roots.next();
    roots.all(|root| Some(root) == first)
}

fn has_alive_count(node: &Node, count: usize) -> bool {
    if node.doubts_nobody() {
        return node.member_count() == count;
    }
    node.members().all(|member| member.state != MemberState::Suspect) && alive_count(node) == count
}

/// Counts the members that a node considers alive. The count includes the node itself, and live members that
/// are shown as down because they flap.
#[doc(hidden)]
pub fn alive_count(node: &Node) -> usize {
    let is_damped = |id| node.probation(id).is_some();
    node.members()
        .filter(|member| match member.state {
            MemberState::Alive => true,
            MemberState::Down => is_damped(member.id),
            MemberState::Suspect | MemberState::Left => false,
        })
        .count()
}
