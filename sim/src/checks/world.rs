//! The ground truth about a run: which processes are running, which faults they had, and since when they have
//! been undisturbed.

mod admissions;
mod delays;
mod elections;
mod forgeries;
mod voters;

use core::time::Duration;

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::{cluster_tag, open};
use bruit_core::{Admission, Command, Node, NodeId, Notice, Phase, Rejected, Time};

use super::changes::Changes;
use super::nodes::Nodes;
use crate::base::{Index, MILLION};
use crate::kernel::{Happening, Memory};
use admissions::Admissions;
use delays::DelayHistory;
use elections::Elections;
use forgeries::Forgeries;
use voters::VoterHistory;
pub(super) use voters::voters_of;

pub(super) use delays::Delays;

/// Returns whether a datagram names this receiver. A multicast does not, and arrives at any address.
fn is_addressed_to(node: &Node, bytes: &[u8]) -> bool {
    open(bytes, cluster_tag(&node.config().cluster))
        .is_ok_and(|datagram| datagram.header.receiver == node.id())
}

/// The history of one process.
#[derive(Clone, Debug)]
struct History {
    id: NodeId,
    runs: bool,
    paused: bool,
    /// When the process last crashed, restarted, was paused, was resumed or moved.
    disturbed: Option<Time>,
    /// When the process received its join command. A restart or a leave resets this field.
    join_requested: Option<Time>,
    /// The time at which the process claimed its id after the join command, and so became a member (rule
    /// A2a).
    joined: Option<Time>,
    /// When the process last reported its first contact with a member.
    contacted: Option<Time>,
    left: Option<Time>,
    crashed: Option<Time>,
    /// When the node last stopped permanently in the current boot, because it yielded to a duplicate or was
    /// removed.
    ended: Option<Time>,
    /// When the process last ceased to be a member, because it crashed or its node stopped.
    last_ran: Option<Time>,
    /// Until when partitions have affected its links to most other processes, or `Time::MAX` while they do.
    link_damaged_until: Time,
}

impl History {
    /// Returns whether the process is running and its node has not stopped permanently.
    const fn is_active(&self) -> bool {
        self.runs && self.ended.is_none()
    }
}

/// Tracks the last time that the loss rate exceeded a limit. `until` is `Time::MAX` while it does.
#[derive(Clone, Copy, Debug, Default)]
struct LossHistory {
    limit_ppm: u32,
    until: Time,
}

impl LossHistory {
    fn measure(&mut self, at: Time, loss_ppm: u32) {
        if loss_ppm > self.limit_ppm {
            self.until = Time::MAX;
        } else if self.until == Time::MAX {
            self.until = at;
        }
    }
}

/// The loss rate that failure detection must tolerate without marking a running member Down (checks CM2, CM6
/// and CM12). If a run declares a higher loss rate, that rate applies instead. All other checks tolerate only
/// the declared rate.
const TOLERATED_LOSS_PPM: u32 = 100_000;

/// The histories of all processes, updated at every trace event.
#[derive(Clone, Debug, Default)]
pub(crate) struct World {
    histories: Vec<History>,
    by_id: SortedMap<NodeId, Vec<Index>>,
    /// The ids for which a process has resumed from a snapshot.
    resumed_ids: SortedSet<NodeId>,
    pub(super) admissions: Admissions,
    pub(crate) forgeries: Forgeries,
    /// For each pair of processes, the time until which they were partitioned, or `Time::MAX` while they are.
    /// The greater index selects the row. A row ends after its last pair that was ever partitioned.
    partitioned_until: Vec<Vec<Time>>,
    partition_count: usize,
    /// Whether any pair was partitioned at the latest network change.
    was_partitioned: bool,
    /// Whether some processes cannot reach each other at any of their addresses.
    has_disjoint_networks: bool,
    /// The time of the latest fault or cluster change.
    changed: Time,
    /// The history of packet loss above the rate that the run declares.
    above_declared_loss: LossHistory,
    /// The history of packet loss above the rate that failure detection must tolerate.
    above_tolerated_loss: LossHistory,
    /// The history of the process that is handling a join command, from before that command.
    before_join: Option<History>,
    /// The ids for which `RemovePeer` was issued.
    removals: SortedSet<NodeId>,
    /// For each process that has changed its address, the senders that have reached it since then. A sender
    /// is removed when its own address changes.
    reached: SortedMap<Index, SortedSet<Index>>,
    /// The links that currently work in only one direction, as pairs of sender and receiver.
    one_way_links: Vec<(Index, Index)>,
    /// When each of those processes last changed its address.
    moved_at: SortedMap<Index, Time>,
    pub(super) changes: Changes,
    pub(super) delays: DelayHistory,
    pub(super) voters: VoterHistory,
    pub(super) elections: Elections,
    /// The history of packet loss at any rate. Long delays do not count as loss here.
    any_loss: LossHistory,
    /// The processes with a bandwidth limit or a simulated processing time per event.
    limited: SortedSet<Index>,
    /// The round-trip time that the checks' time limits assume.
    round_trip: Duration,
    /// The processes that report a bad link. Check CM2 verifies that an injected fault is the cause.
    bad_links: SortedSet<Index>,
}

impl World {
    pub(crate) fn new(round_trip: Duration, declared_loss_ppm: u32) -> Self {
        let loss = |limit_ppm| LossHistory { limit_ppm, until: Time::ZERO };
        Self {
            above_declared_loss: loss(declared_loss_ppm),
            above_tolerated_loss: loss(declared_loss_ppm.max(TOLERATED_LOSS_PPM)),
            any_loss: loss(0),
            round_trip,
            ..Self::default()
        }
    }

    /// Records a trace event.
    pub(crate) fn observe(&mut self, at: Time, event: &Happening<'_>, nodes: &dyn Nodes) {
        self.elections.observe(event, nodes);
        self.changes.observe(at, event, nodes);
        self.delays.observe(at, event, nodes);
        self.voters.observe(event, nodes);
        if let Some((leader, Some(_))) = self.elections.change {
            self.voters.on_elected(leader, nodes);
        }
        self.forgeries.observe(event);

        match *event {
            Happening::Started { node } => {
                self.add_process(at, node, nodes);
                self.on_network_change(at, nodes);
            }
            Happening::Cloned { node, id } => {
                self.add_process(at, node, nodes);
                self.on_network_change(at, nodes);
                // A duplicate process that starts as a member has resumed from a snapshot. Any other
                // duplicate is a new process.
                if nodes.has_begun(node) {
                    self.admissions.resume(node, id);
                }
            }
            Happening::Saved { node } => self.admissions.save(node, self.histories[node.get()].id),
            Happening::Crashed { node } => {
                self.admissions.crash(node);
                self.disturb(node, at);

                let history = &mut self.histories[node.get()];
                if history.is_active() {
                    history.last_ran = Some(at);
                }
                history.runs = false;
                history.paused = false;
                history.crashed = Some(at);
                history.ended = None;
                history.join_requested = None;
                history.joined = None;
                self.find_damaged_links(at);
            }
            Happening::Restarted { node, memory } => {
                self.disturb(node, at);
                let history = &mut self.histories[node.get()];
                history.runs = true;
                history.paused = false;
                history.left = None;
                history.crashed = None;
                if memory == Memory::Snapshot {
                    self.resume_snapshot(node, at, nodes);
                }
            }
            Happening::Paused { node } | Happening::Resumed { node } => {
                self.disturb(node, at);
                self.histories[node.get()].paused = matches!(event, Happening::Paused { .. });
            }
            Happening::Limited { node, is_limited } => {
                if is_limited {
                    self.limited.insert(node);
                } else {
                    self.limited.remove(&node);
                }
                self.disturb(node, at);
                self.on_network_change(at, nodes);
            }
            Happening::Moved { node, .. } => {
                self.disturb(node, at);
                // The moved process may no longer reach its peers. It may have reached them only by replying
                // to their datagrams, without storing their addresses.
                for senders in self.reached.values_mut() {
                    senders.remove(&node);
                }
                self.reached.insert(node, SortedSet::new());
                self.moved_at.insert(node, at);
            }
            Happening::Delivered { from, to, sent, bytes, .. } => {
                // Two members with outdated addresses can reply to each other, but learn no address from it.
                let advertises_own_addr =
                    || nodes.node(from).is_some_and(|node| nodes.owner(node.addr()) == Some(from));

                // A stranger only replies to the source of a Join, and the moved process never contacts it
                // again.
                let sender = self.id(from);
                if let Some(senders) = self.reached.get_mut(&to)
                    && !senders.contains(&from)
                    && nodes.view(to, sender).is_some()
                    && self
                        .moved_at
                        .get(&from)
                        .is_none_or(|moved_at| sent >= *moved_at && advertises_own_addr())
                    && nodes.node(to).is_some_and(|node| is_addressed_to(node, bytes))
                {
                    senders.insert(from);
                }
            }
            Happening::Command { node, command } => self.on_command(at, node, command, nodes),
            // A node rejects a join until its leave has ended.
            Happening::Answered { node, answer } if self.before_join.is_some() => {
                if let (Some(history), Err(Rejected::Leaving)) = (self.before_join.take(), answer) {
                    self.histories[node.get()] = history;
                }
            }
            // A node that was told to leave rejects admission decisions, and keeps the earlier ones.
            Happening::Answered { node, answer: Err(Rejected::Leaving | Rejected::Stopped) }
                if !self.is_up(node) =>
            {
                self.admissions.revert(node);
            }
            Happening::Answered { .. } => self.admissions.confirm(),
            Happening::Notice { node, notice: Notice::AdmissionAsked { id } } => {
                self.admissions.ask(node, *id);
            }
            Happening::Notice {
                node,
                notice: Notice::IdentityConflict { stopped: true, .. } | Notice::NameTaken { .. },
            } => {
                self.end(node, at);
            }
            // Setting or clearing the flag changes a record, the views and the shards, as a command would.
            Happening::Notice { node, notice: Notice::Reincarnated { .. } } => {
                let is_bad = nodes.node(node).is_some_and(|node| node.bad_link().is_some());
                let has_changed =
                    if is_bad { self.bad_links.insert(node) } else { self.bad_links.remove(&node) };
                if has_changed {
                    self.changed = at;
                }
            }
            Happening::Notice { node, notice: Notice::Joined { .. } } => {
                self.histories[node.get()].contacted = Some(at);
            }
            Happening::Notice { node, notice: Notice::Removed } => {
                self.histories[node.get()].left.get_or_insert(at);
                self.end(node, at);
            }
            Happening::Notice { node, notice: Notice::Departed { .. } } => {
                self.histories[node.get()].left.get_or_insert(at);
                self.changed = at;
            }
            Happening::CutMade { .. } => {
                self.partition_count += 1;
                self.on_network_change(at, nodes);
            }
            Happening::Healed { .. } => {
                self.partition_count = self.partition_count.saturating_sub(1);
                self.on_network_change(at, nodes);
            }
            Happening::NetworkChanged => self.on_network_change(at, nodes),
            Happening::Handled { node } => self.record_id_claim(at, node, nodes),
            _ => {}
        }
    }

    /// Records that a joining process has claimed its id.
    fn record_id_claim(&mut self, at: Time, node: Index, nodes: &dyn Nodes) {
        let Some(history) = self.histories.get_mut(node.get()) else { return };
        if history.join_requested.is_some() && history.joined.is_none() && nodes.is_member(node) {
            history.joined = Some(at);
            if history.join_requested != Some(at) {
                history.disturbed = Some(at);
                self.changed = at;
            }
        }
    }

    fn on_command(&mut self, at: Time, node: Index, command: &Command, nodes: &dyn Nodes) {
        match command {
            // A node that has stopped permanently cannot join again.
            Command::Join { .. } if self.histories[node.get()].ended.is_some() => {}
            Command::Join { .. } => {
                let history = &mut self.histories[node.get()];
                self.before_join = Some(history.clone());
                if history.left.take().is_some() {
                    history.disturbed = Some(at);
                    history.join_requested = None;
                    history.joined = None;
                }
                history.join_requested.get_or_insert(at);
                if nodes.is_member(node) {
                    history.joined.get_or_insert(at);
                }
            }
            Command::Leave { .. } | Command::LeavePermanently { .. } => {
                self.histories[node.get()].left.get_or_insert(at);
            }
            Command::RemovePeer(id) => {
                self.removals.insert(*id);
                // Treat the removal as a fault. A process stops when it learns of its removal.
                for node in self.processes(*id).to_vec() {
                    self.disturb(node, at);
                }
            }
            Command::SetAddr(_) => self.disturb(node, at),
            Command::Admit { id, admission: Admission::Veto } => {
                self.admissions.veto(node, *id);
            }
            Command::Admit { id, admission: Admission::Accept } => self.admissions.accept(node, *id),
            _ => return,
        }

        self.changed = at;
    }

    fn add_process(&mut self, at: Time, node: Index, nodes: &dyn Nodes) {
        let id = nodes.node(node).map_or(NodeId::NOBODY, Node::id);
        // A process that resumes from a snapshot keeps the phase that it had.
        let phase = nodes.node(node).map(Node::phase);
        let waits = (phase == Some(Phase::Waiting)).then_some(at);
        let runs = (phase == Some(Phase::Running)).then_some(at);
        if runs.or(waits).is_some() {
            self.resumed_ids.insert(id);
        }

        assert_eq!(self.histories.len(), node.get(), "processes are numbered in the order of their start");
        self.histories.push(History {
            id,
            runs: true,
            paused: false,
            // A process that resumes as a member counts as disturbed, because it has missed all events since
            // the snapshot.
            disturbed: runs,
            join_requested: runs.or(waits),
            joined: runs,
            contacted: None,
            left: None,
            crashed: None,
            ended: None,
            last_ran: None,
            link_damaged_until: Time::ZERO,
        });
        self.by_id.entry(id).or_default().push(node);
        self.partitioned_until.push(Vec::new());
    }

    /// Records that a process resumes from a snapshot. It receives no join command, and may share an epoch
    /// with its original.
    fn resume_snapshot(&mut self, node: Index, at: Time, nodes: &dyn Nodes) {
        let history = &mut self.histories[node.get()];
        let waits = nodes.node(node).is_some_and(|node| node.phase() == Phase::Waiting);
        history.joined = nodes.is_member(node).then_some(at);
        history.join_requested = history.joined.or(waits.then_some(at));
        self.resumed_ids.insert(history.id);
        self.admissions.resume(node, history.id);
    }

    fn disturb(&mut self, node: Index, at: Time) {
        self.histories[node.get()].disturbed = Some(at);
        self.changed = at;
    }

    fn end(&mut self, node: Index, at: Time) {
        let history = &mut self.histories[node.get()];
        history.ended = Some(at);
        history.last_ran = Some(at);
        self.changed = at;
    }

    /// Updates the partition and loss history after a network change.
    fn on_network_change(&mut self, at: Time, nodes: &dyn Nodes) {
        self.changed = at;
        // A bandwidth or CPU limit counts as loss, because a full queue drops datagrams.
        self.any_loss.measure(at, if self.has_limits() { MILLION } else { nodes.loss_ppm() });

        // If every response takes longer than the bounds assume, the network counts as losing all datagrams.
        let is_slow = nodes.round_trips().0 > self.round_trip;
        let loss_ppm = if is_slow { MILLION } else { nodes.loss_ppm() };
        self.above_declared_loss.measure(at, loss_ppm);
        self.above_tolerated_loss.measure(at, loss_ppm);

        self.has_disjoint_networks = nodes.is_parted();
        if self.is_fully_connected() && !self.was_partitioned {
            return;
        }

        self.was_partitioned = false;
        self.one_way_links.clear();
        for (a, row) in self.partitioned_until.iter_mut().enumerate() {
            for b in 0..a {
                let one = Index::new(a);
                let other = Index::new(b);
                let (has_forward, has_backward) = (nodes.connected(one, other), nodes.connected(other, one));
                if has_forward != has_backward {
                    self.one_way_links.push(if has_forward { (one, other) } else { (other, one) });
                }

                if !has_forward || !has_backward {
                    row.resize(row.len().max(b + 1), Time::ZERO);
                    row[b] = Time::MAX;
                    self.was_partitioned = true;
                } else if row.get(b) == Some(&Time::MAX) {
                    row[b] = at;
                }
            }
        }
        self.find_damaged_links(at);
    }

    /// Returns the time until which two processes were partitioned, or `Time::MAX` while they are.
    fn partitioned_until(&self, a: Index, b: Index) -> Time {
        let low = a.get().min(b.get());
        let high = a.get().max(b.get());
        self.partitioned_until[high].get(low).copied().unwrap_or(Time::ZERO)
    }

    /// Records which processes are cut off from most of the others. The other end of a bad link is not.
    fn find_damaged_links(&mut self, at: Time) {
        let active: Vec<Index> =
            self.indices().filter(|node| self.histories[node.get()].is_active()).collect();
        for node in self.indices() {
            let others = || active.iter().filter(|other| **other != node);
            let is_damaged = self.was_partitioned
                && others().filter(|other| !self.is_connected(node, **other)).count() * 2 > others().count();

            let until = &mut self.histories[node.get()].link_damaged_until;
            if is_damaged {
                *until = Time::MAX;
            } else if *until == Time::MAX {
                *until = at;
            }
        }
    }

    /// Returns the end of the last fault that damaged most links of a process, or `None` if there was none.
    /// Pauses and limits on its CPU or bandwidth do not count.
    pub(crate) fn link_faulty_until(&self, node: Index) -> Option<Time> {
        let damaged = self.histories[node.get()].link_damaged_until;
        let moved = self.moved_at.get(&node).copied().unwrap_or(Time::ZERO);
        Some(damaged.max(moved).max(self.above_tolerated_loss.until)).filter(|until| *until > Time::ZERO)
    }

    /// Returns the indices of all processes so far.
    pub(crate) fn indices(&self) -> impl Iterator<Item = Index> + use<> {
        (0..self.histories.len()).map(Index::new)
    }

    /// Returns the processes that ever had this id.
    pub(crate) fn processes(&self, id: NodeId) -> &[Index] {
        self.by_id.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns the process with this id that is running and has not stopped permanently, if there is only
    /// one.
    pub(crate) fn sole_process(&self, id: NodeId) -> Option<Index> {
        let mut active = self.active(id);
        let first = active.next()?;
        active.next().is_none().then_some(first)
    }

    /// Returns the processes with this id that are running and have not stopped permanently.
    pub(crate) fn active(&self, id: NodeId) -> impl Iterator<Item = Index> {
        self.processes(id).iter().copied().filter(|node| self.histories[node.get()].is_active())
    }

    /// Returns whether another process with the id of `node` has been running at or after `since`.
    pub(crate) fn has_duplicate_since(&self, node: Index, since: Time) -> bool {
        self.processes(self.id(node)).iter().filter(|other| **other != node).any(|other| {
            let history = &self.histories[other.get()];
            history.is_active() || history.last_ran.is_some_and(|last| last >= since)
        })
    }

    /// Returns whether another process with the id of `node` is running.
    pub(crate) fn is_replaced(&self, node: Index) -> bool {
        self.active(self.id(node)).any(|other| other != node)
    }

    /// Returns whether an operator has removed the member with this id.
    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.removals.contains(&id)
    }

    pub(crate) fn id(&self, node: Index) -> NodeId {
        self.histories[node.get()].id
    }

    /// Returns whether a process is running, has not received a leave command, and has not stopped
    /// permanently.
    pub(crate) fn is_up(&self, node: Index) -> bool {
        let history = &self.histories[node.get()];
        history.is_active() && history.left.is_none()
    }

    /// Returns when a process claimed its id and became a member, or `None` if it is not up.
    pub(crate) fn joined(&self, node: Index) -> Option<Time> {
        self.histories[node.get()].joined.filter(|_| self.is_up(node))
    }

    /// Returns the time from which a process must receive broadcasts (rule C4). That is when it first reached
    /// a peer after joining, or its join time if it has reached none.
    pub(crate) fn in_cluster_since(&self, node: Index) -> Option<Time> {
        self.entered_cluster(node).filter(|_| self.is_up(node))
    }

    /// Like [`in_cluster_since`](Self::in_cluster_since), but also for a process that is leaving.
    pub(crate) fn entered_cluster(&self, node: Index) -> Option<Time> {
        let history = &self.histories[node.get()];
        history.joined.map(|joined| history.contacted.map_or(joined, |contacted| contacted.max(joined)))
    }

    /// Returns whether a process is running, has received a join command, and has neither left nor been
    /// removed. Its node may have stopped permanently.
    pub(crate) fn should_be_running(&self, node: Index) -> bool {
        let history = &self.histories[node.get()];
        history.runs && history.join_requested.is_some() && history.left.is_none()
    }

    /// Returns when a member received a leave command. A process that was still waiting for its id does not
    /// count.
    pub(crate) fn left(&self, node: Index) -> Option<Time> {
        let history = &self.histories[node.get()];
        history.joined.and(history.left)
    }

    /// Returns the time at which a process crashed, if it has not been restarted.
    pub(crate) fn crashed(&self, node: Index) -> Option<Time> {
        self.histories[node.get()].crashed
    }

    /// Returns the time since which two processes have run without a partition between them, a crash, a
    /// pause, a move, a duplicate, or loss above the declared rate. Returns `None` while such a disturbance
    /// lasts.
    pub(crate) fn undisturbed(&self, a: Index, b: Index) -> Option<Time> {
        self.unique_and_fault_free_since(a, b, self.above_declared_loss)
    }

    /// Like [`undisturbed`](Self::undisturbed), for two processes that may have the same id.
    pub(crate) fn link_undisturbed_since(&self, a: Index, b: Index) -> Option<Time> {
        self.fault_free_since(a, b, self.above_declared_loss)
    }

    /// Like [`undisturbed`](Self::undisturbed), but allows up to 10 % loss, which must not cause a lasting
    /// suspicion.
    pub(crate) fn in_reach(&self, a: Index, b: Index) -> Option<Time> {
        self.unique_and_fault_free_since(a, b, self.above_tolerated_loss)
    }

    /// Like [`undisturbed`](Self::undisturbed), but allows no loss and any round-trip time.
    pub(crate) fn lossless(&self, a: Index, b: Index) -> Option<Time> {
        self.unique_and_fault_free_since(a, b, self.any_loss)
    }

    fn unique_and_fault_free_since(&self, a: Index, b: Index, loss: LossHistory) -> Option<Time> {
        Some(self.fault_free_since(a, b, loss)?.max(self.unique_since(a)?).max(self.unique_since(b)?))
    }

    fn fault_free_since(&self, a: Index, b: Index, loss: LossHistory) -> Option<Time> {
        let mut since = self.partitioned_until(a, b).max(loss.until);
        for node in [a, b] {
            let history = &self.histories[node.get()];
            if !history.is_active() || history.paused || self.limited.contains(&node) {
                return None;
            }
            since = since.max(history.disturbed.unwrap_or(Time::ZERO));
        }
        (since != Time::MAX).then_some(since)
    }

    /// Returns the time since which `node` has been the only running process with its id, or `None` while it
    /// has a duplicate.
    fn unique_since(&self, node: Index) -> Option<Time> {
        if self.by_id.len() == self.histories.len() {
            return Some(Time::ZERO);
        }
        let others = self.processes(self.histories[node.get()].id).iter().filter(|other| **other != node);
        others.map(|other| &self.histories[other.get()]).try_fold(Time::ZERO, |since, other| {
            (!other.is_active()).then(|| since.max(other.last_ran.unwrap_or(Time::ZERO)))
        })
    }

    /// Returns whether `to` has never moved, or has received a datagram from `from` since either of them
    /// moved.
    pub(crate) fn has_reached(&self, from: Index, to: Index) -> bool {
        self.reached.get(&to).is_none_or(|senders| senders.contains(&from))
    }

    /// Returns whether no partition currently separates two processes.
    pub(crate) fn is_connected(&self, a: Index, b: Index) -> bool {
        self.partitioned_until(a, b) != Time::MAX
    }

    /// Returns the time of the latest start, crash, partition, heal, join or leave. Returns `None` while a
    /// process is paused or has a CPU or bandwidth limit, or the loss exceeds the declared rate. A cluster
    /// can be stable during a lasting partition.
    pub(crate) fn stable_since(&self) -> Option<Time> {
        let disturbed = self.above_declared_loss.until == Time::MAX
            || self.histories.iter().any(|history| history.paused);
        (!disturbed && !self.has_limits()).then_some(self.changed)
    }

    /// Returns whether any process has a bandwidth limit or a simulated processing time per event.
    pub(crate) fn has_limits(&self) -> bool {
        !self.limited.is_empty()
    }

    /// Returns whether there is no partition, and all processes can reach each other at some address.
    pub(crate) const fn is_fully_connected(&self) -> bool {
        self.partition_count == 0 && !self.has_disjoint_networks
    }

    /// Returns whether two processes ever had this id, or a process with this id resumed from a snapshot.
    /// Their broadcasts may share an epoch.
    pub(crate) fn has_duplicate(&self, id: NodeId) -> bool {
        self.processes(id).len() > 1 || self.resumed_ids.contains(&id)
    }

    /// Returns whether two processes ever had the id of a voter, or a voter resumed from a snapshot.
    pub(crate) fn has_duplicate_voter(&self) -> bool {
        let has_duplicates = self.by_id.len() < self.histories.len() || !self.resumed_ids.is_empty();
        has_duplicates && self.voters.ids.iter().any(|id| self.has_duplicate(*id))
    }

    /// Returns whether a process with this id has resumed from a snapshot. That process may learn of actions
    /// that its original took after the snapshot.
    pub(crate) fn has_resumed_snapshot(&self, id: NodeId) -> bool {
        self.resumed_ids.contains(&id)
    }

    /// Groups the joined processes into sides, which are fully connected internally and partitioned from each
    /// other. Returns `None` if the partitions allow no such grouping.
    pub(crate) fn sides(&self) -> Option<Vec<Vec<Index>>> {
        let mut sides: Vec<Vec<Index>> = Vec::new();
        for node in self.indices().filter(|node| self.joined(*node).is_some()) {
            match sides.iter().position(|side| self.is_connected(side[0], node)) {
                Some(side) => sides[side].push(node),
                None => sides.push(vec![node]),
            }
        }

        let reaches_side =
            |side: &Vec<Index>, node: Index| side.iter().all(|other| self.is_connected(*other, node));
        let is_consistent = self.is_fully_connected()
            || sides.iter().all(|side| side.iter().all(|node| reaches_side(side, *node)))
                && sides.iter().enumerate().all(|(i, side)| {
                    sides[i + 1..]
                        .iter()
                        .flatten()
                        .all(|other| side.iter().all(|node| !self.is_connected(*node, *other)))
                });

        is_consistent.then_some(sides)
    }

    /// Returns whether one-way links lead from a side through others back to it. Suspicions and refutations
    /// then circulate, so these sides are not partitioned from each other.
    pub(crate) fn has_one_way_cycle(&self, sides: &[Vec<Index>]) -> bool {
        let side_of = |node: Index| sides.iter().position(|side| side.contains(&node));
        let mut links: Vec<(usize, usize)> =
            self.one_way_links.iter().filter_map(|(from, to)| side_of(*from).zip(side_of(*to))).collect();

        // Only a cycle remains after all links that lead to a dead end are removed.
        while let Some(index) = links.iter().position(|(_, to)| links.iter().all(|(from, _)| from != to)) {
            links.swap_remove(index);
        }
        !links.is_empty()
    }
}
