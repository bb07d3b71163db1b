//! Scripted histories for testing the checks. The cluster has no network, and the test sets each node's view.

mod broadcast;

use core::net::SocketAddr;
use core::time::Duration;
use std::borrow::Cow;

use bruit_core::ArchiveTag;
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::{Alive, Message, Record};
use bruit_core::{
    Answer, Boot, Command, Config, ElectionMode, Event, Incarnation, Member, MemberChange, MemberState,
    MessageId, Node, NodeId, Notice, Rejected, Slot, Time, Version, Write,
    broadcast::{Mark, Usage},
    virtual_addr,
};
use bruit_test::internal::Archive;

use crate::base::Index;
use crate::checks::dispatch::SAMPLED;
use crate::checks::{Audit, Bounds, Checks, Nodes, Traffic};
use crate::kernel::{Check, Happening, Memory, Violation};
use crate::network::{BRUIT_PORT, Fate, Partition, PartitionId, forge};
use crate::process::{Status, ZERO_OFFSET_SEED};

pub(crate) use broadcast::{FIRST, mark, message};

/// The cluster state that the checks inspect.
#[derive(Default)]
struct FakeCluster {
    now: Time,
    nodes: Vec<Option<Node>>,
    blocked_links: SortedSet<(usize, usize)>,
    /// Whether the blocked links flap.
    is_flapping: bool,
    views: SortedMap<(usize, NodeId), MemberState>,
    /// The number of restarts and updates that each observer has reported for each member.
    versions: SortedMap<(usize, NodeId), (u64, u8)>,
    roots: SortedMap<usize, u64>,
    cached: SortedSet<(usize, MessageId)>,
    marks: SortedMap<usize, Vec<Mark>>,
    held_back: SortedMap<usize, usize>,
    archives: SortedMap<Index, Vec<Archive>>,
    disks: SortedMap<Index, SortedMap<Slot, Vec<u8>>>,
    delay_min: Duration,
    traffic: Option<Traffic>,
    paused: SortedSet<usize>,
    stopped: SortedSet<usize>,
    /// The processes that are not at the address in their record.
    silently_moved: SortedSet<usize>,
    loss_ppm: u32,
    bad_link: Option<NodeId>,
    on_probation: Option<NodeId>,
    ignores_timers: bool,
}

impl Nodes for FakeCluster {
    fn now(&self) -> Time {
        self.now
    }

    fn len(&self) -> usize {
        self.nodes.len()
    }

    fn node(&self, index: Index) -> Option<&Node> {
        self.nodes[index.get()].as_ref()
    }

    fn status(&self, index: Index) -> Status {
        match self.node(index) {
            Some(_) if self.paused.contains(&index.get()) => Status::Paused,
            Some(_) => Status::Running,
            None => Status::Crashed,
        }
    }

    fn owner(&self, addr: SocketAddr) -> Option<Index> {
        let has_addr =
            |index: &usize| virtual_addr(*index as u64 + 1) == addr && !self.silently_moved.contains(index);
        (0..self.nodes.len()).find(has_addr).map(Index::new)
    }

    fn passes(&self, from: Index, to: Index) -> bool {
        self.connected(from, to)
    }

    fn flaps(&self, from: Index, to: Index) -> bool {
        self.is_flapping && !self.connected(from, to)
    }

    fn connected(&self, from: Index, to: Index) -> bool {
        !self.blocked_links.contains(&(from.get(), to.get()))
    }

    fn loss_ppm(&self) -> u32 {
        self.loss_ppm
    }

    fn delay_min(&self, _: Index, _: Index) -> Duration {
        self.delay_min
    }

    fn next_wake(&self, index: Index) -> Option<Time> {
        if self.ignores_timers { None } else { self.node(index)?.next_wake() }
    }

    fn traffic(&self) -> Option<Traffic> {
        self.traffic
    }

    fn disk(&self, index: Index) -> Option<Vec<(Slot, Vec<u8>)>> {
        Some(self.disks.get(&index).cloned().into_iter().flatten().collect())
    }

    fn archives(&self, index: Index) -> Option<&[Archive]> {
        Some(self.archives.get(&index).map_or(&[], Vec::as_slice))
    }

    fn is_member(&self, index: Index) -> bool {
        self.node(index).is_some() && !self.stopped.contains(&index.get())
    }

    fn member(&self, observer: Index, id: NodeId) -> Option<Member<'_>> {
        let (restarts, updates) = self.versions.get(&(observer.get(), id)).copied().unwrap_or_default();
        let mut member = member(id.0, 0, self.view(observer, id)?);
        member.boot += restarts;
        member.meta = Cow::Owned(vec![updates]);
        Some(member)
    }

    fn view(&self, observer: Index, id: NodeId) -> Option<MemberState> {
        self.views.get(&(observer.get(), id)).copied()
    }

    fn live(&self, observer: Index) -> Vec<NodeId> {
        let mut ids: Vec<NodeId> = self.node(observer).map(Node::id).into_iter().collect();
        let live = self
            .views
            .iter()
            .filter(|((viewer, _), state)| *viewer == observer.get() && **state < MemberState::Down);
        ids.extend(live.map(|((_, id), _)| *id));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    fn has_bad_link(&self, _: Index, id: NodeId) -> bool {
        self.bad_link == Some(id)
    }

    fn is_hidden(&self, _: Index, id: NodeId) -> bool {
        self.bad_link == Some(id) || self.on_probation == Some(id)
    }

    fn is_ready(&self, index: Index) -> bool {
        self.node(index).is_some_and(|node| self.bad_link != Some(node.id()))
    }

    fn roots(&self, index: Index) -> Option<[u64; 3]> {
        Some([self.roots.get(&index.get()).copied().unwrap_or(0), 0, 0])
    }

    fn epoch(&self, observer: Index, id: NodeId) -> Option<u64> {
        self.views.get(&(observer.get(), id)).map(|_| 1)
    }

    fn caches(&self, index: Index, id: MessageId) -> bool {
        self.cached.contains(&(index.get(), id))
    }

    fn marks(&self, index: Index) -> Vec<Mark> {
        self.marks.get(&index.get()).cloned().unwrap_or_default()
    }

    fn usage(&self, index: Index) -> Usage {
        Usage { held_back: self.held_back.get(&index.get()).copied().unwrap_or(0), ..Usage::default() }
    }
}

/// A scripted history that one check observes. The processes `0..n` have the ids `1..=n`, and all start and
/// join at time zero.
pub(crate) struct Fixture {
    id: &'static str,
    checks: Checks,
    cluster: FakeCluster,
    violation: Option<Violation>,
}

pub(crate) fn config() -> Config {
    Config::lan("fixture")
}

/// Creates a node that starts exactly at `epoch`, so that tests can predict its incarnation.
pub(crate) fn node(id: u64, epoch: u64, config: Config) -> Node {
    let boot = Boot::new(NodeId(id), format!("n{id}"), virtual_addr(id), epoch, ZERO_OFFSET_SEED);
    let node = Node::new(boot, config, Time::ZERO).expect("the fixture's boots are valid");
    assert_eq!(node.incarnation(), incarnation(epoch, 0));
    node
}

/// Makes a node join alone, and gives it a roster of these voters.
pub(crate) fn join_with_voters(node: &mut Node, voters: impl IntoIterator<Item = u64>, now: Time) {
    let nodes = voters.into_iter().map(|id| (NodeId(id), Seat::voter(format!("n{id}")))).collect();
    let change = RosterChange::Replace(Roster { nodes, ..Roster::default() });
    node.handle(Event::Command(Command::Join { seeds: Vec::new() }), now);
    node.handle(Event::Command(Command::ChangeRoster(change)), now);
}

/// Returns a datagram with one message between the members with these ids.
pub(crate) fn datagram<'a>(from: u64, to: u64, message: impl Into<Message<'a>>) -> Vec<u8> {
    forge::datagram(&forge::header("fixture", NodeId(from), NodeId(to)), &[message.into()])
}

/// Returns the datagram in which member 1 sends its record to member 2, as it does to contact a Down member.
pub(crate) fn contact() -> Vec<u8> {
    let record = forge::record(1, incarnation(1, 0)).encode();
    datagram(1, 2, Alive(Record::read(&record).expect("the record was just encoded")))
}

pub(crate) fn kv_put(key: &str) -> Command {
    Command::Kv(vec![Write::put(key, "v")])
}

pub(crate) const fn incarnation(epoch: u64, counter: u32) -> Incarnation {
    Incarnation { epoch, counter }
}

/// Returns a member with this id, whose incarnation has epoch 1 and this counter.
pub(crate) fn member(id: u64, counter: u32, state: MemberState) -> Member<'static> {
    let mut node = node(id, 1, config());
    node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);

    let mut member = node.member(NodeId(id)).expect("a running node lists itself").into_owned();
    member.incarnation = incarnation(1, counter);
    member.state = state;
    member
}

impl Fixture {
    pub(crate) fn new(members: usize, check: &'static str) -> Self {
        Self::configured(members, check, |_| {})
    }

    /// Like [`new`](Self::new), with the changes that `configure` makes to the settings of all members.
    pub(crate) fn configured(
        members: usize,
        check: &'static str,
        configure: impl FnOnce(&mut Config),
    ) -> Self {
        let mut config = config();
        configure(&mut config);

        // The check gets only the events that a sweep would pass to it, so its tests fail if it needs more.
        let checks = Checks::new(&config, Duration::from_millis(30), 50_000).only(&[check]);
        let checks = if SAMPLED.contains(&check) { checks } else { checks.sampled() };

        let mut fixture = Self { id: check, checks, cluster: FakeCluster::default(), violation: None };
        for id in 1..=members {
            fixture.starts(node(id as u64, 1, config.clone()));
        }
        fixture
    }

    pub(crate) fn with_leases(members: usize, check: &'static str) -> Self {
        Self::configured(members, check, |config| config.election.mode = ElectionMode::Lease)
    }

    /// Makes the check record its misses, and returns them through the audit.
    pub(crate) fn grades(&self) -> Audit {
        self.checks.audit.tolerate_misses();
        self.checks.audit()
    }

    pub(crate) fn bounds(&self) -> Bounds {
        *self.checks.bounds()
    }

    pub(crate) fn observes(&mut self, event: &Happening<'_>) -> &mut Self {
        let result = self.checks.observe(event, &self.cluster);
        self.violation = self.violation.take().or(result.err());
        self
    }

    pub(crate) fn ends(&mut self) -> &mut Self {
        let result = self.checks.conclude(&self.cluster);
        self.violation = self.violation.take().or(result.err());
        self
    }

    pub(crate) fn after(&mut self, duration: Duration) -> &mut Self {
        self.cluster.now = self.cluster.now + duration;
        self
    }

    pub(crate) fn after_secs(&mut self, seconds: u64) -> &mut Self {
        self.after(Duration::from_secs(seconds))
    }

    /// Waits until the members must agree.
    pub(crate) fn settles(&mut self) -> &mut Self {
        self.after(self.bounds().agreement)
    }

    pub(crate) fn starts(&mut self, node: Node) -> &mut Self {
        let index = self.cluster.nodes.len();
        self.cluster.nodes.push(Some(node));
        self.observes(&Happening::Started { node: Index::new(index) }).joins(index)
    }

    pub(crate) fn joins(&mut self, index: usize) -> &mut Self {
        self.receives_command(index, &Command::Join { seeds: vec![virtual_addr(1), virtual_addr(2)] })
    }

    /// Starts a second process with the id of process `index`.
    pub(crate) fn cloned(&mut self, index: usize) -> &mut Self {
        let duplicate = self.cluster.nodes[index].clone().expect("only a running process is duplicated");
        let id = duplicate.id();
        let index = self.cluster.nodes.len();
        self.cluster.nodes.push(Some(duplicate));
        self.observes(&Happening::Cloned { node: Index::new(index), id }).joins(index)
    }

    pub(crate) fn receives_command(&mut self, node: usize, command: &Command) -> &mut Self {
        self.observes(&Happening::Command { node: Index::new(node), command })
    }

    pub(crate) fn answers(&mut self, node: usize, answer: Result<Answer, Rejected>) -> &mut Self {
        self.observes(&Happening::Answered { node: Index::new(node), answer: &answer })
    }

    /// Process `node` receives a KV write, and accepts it with the timestamp 7.
    pub(crate) fn writes_kv(&mut self, node: usize, command: &Command) -> &mut Self {
        let answer = Answer::Kv { version: Version { epoch: 7, number: 0 }, replaced: 0 };
        self.receives_command(node, command).answers(node, Ok(answer))
    }

    /// Makes the node of a process execute a command. The check observes neither the command nor its notices.
    pub(crate) fn executes(&mut self, index: usize, command: Command) -> &mut Self {
        let node = self.cluster.nodes[index].as_mut().expect("only a running process executes a command");
        node.handle(Event::Command(command), self.cluster.now);
        self.handles(index)
    }

    /// Makes each process report all members that it does not know yet as Up.
    pub(crate) fn all_members_up(&mut self) -> &mut Self {
        for observer in 0..self.cluster.nodes.len() {
            for id in 1..=self.cluster.nodes.len() as u64 {
                if id != observer as u64 + 1 && !self.cluster.views.contains_key(&(observer, NodeId(id))) {
                    self.reports(observer, MemberChange::Up, id);
                }
            }
        }
        self
    }

    /// Makes `observer` report a change of member `id` at its first incarnation, and updates its view.
    pub(crate) fn reports(&mut self, observer: usize, change: MemberChange, id: u64) -> &mut Self {
        self.reports_at(observer, change, id, 0)
    }

    /// Like [`reports`](Self::reports), at this incarnation counter.
    pub(crate) fn reports_at(
        &mut self,
        observer: usize,
        change: MemberChange,
        id: u64,
        counter: u32,
    ) -> &mut Self {
        let shown = self.cluster.views.get(&(observer, NodeId(id))).copied();
        let state = match change {
            MemberChange::Suspected => MemberState::Suspect,
            MemberChange::Down => MemberState::Down,
            MemberChange::Left => MemberState::Left,
            MemberChange::Updated | MemberChange::Restarted | MemberChange::Forgotten => {
                shown.unwrap_or(MemberState::Alive)
            }
            _ => MemberState::Alive,
        };
        self.shows(observer, id, state);

        let (restarts, updates) = self.cluster.versions.entry((observer, NodeId(id))).or_default();
        match change {
            MemberChange::Restarted => *restarts += 1,
            MemberChange::Updated => *updates += 1,
            _ => {}
        }

        let mut member = self
            .cluster
            .member(Index::new(observer), NodeId(id))
            .expect("the member was just added to the view")
            .into_owned();
        member.incarnation.counter = counter;
        if change == MemberChange::Forgotten {
            self.cluster.views.remove(&(observer, NodeId(id)));
        }
        self.notices(observer, &Notice::Member { change, member })
    }

    /// Sets the state of a member in the view of `observer`, without a notice.
    pub(crate) fn shows(&mut self, observer: usize, id: u64, state: MemberState) -> &mut Self {
        self.cluster.views.insert((observer, NodeId(id)), state);
        self
    }

    pub(crate) fn hides_for_bad_link(&mut self, observer: usize, id: u64) -> &mut Self {
        self.cluster.bad_link = Some(NodeId(id));
        self.reports(observer, MemberChange::Down, id)
    }

    pub(crate) fn puts_on_probation(&mut self, observer: usize, id: u64) -> &mut Self {
        self.cluster.on_probation = Some(NodeId(id));
        self.reports(observer, MemberChange::Down, id)
    }

    pub(crate) fn has_root_hash(&mut self, node: usize, root: u64) -> &mut Self {
        self.cluster.roots.insert(node, root);
        self
    }

    pub(crate) fn notices(&mut self, node: usize, notice: &Notice<'_>) -> &mut Self {
        self.observes(&Happening::Notice { node: Index::new(node), notice })
    }

    /// Replaces the node of a process.
    pub(crate) fn sets_node(&mut self, index: usize, node: Node) -> &mut Self {
        self.cluster.nodes[index] = Some(node);
        self.handles(index)
    }

    /// Writes a slot, and makes it durable.
    pub(crate) fn writes_slot(&mut self, node: usize, slot: Slot, content: &str) -> &mut Self {
        let node = Index::new(node);
        self.observes(&Happening::Storing { node, slot, serial: 1 });
        self.cluster.disks.entry(node).or_default().insert(slot, content.into());
        self.observes(&Happening::Durable { node, slot, serial: 1 })
    }

    /// Copies the slots of an archive.
    pub(crate) fn archives(&mut self, node: usize, tag: ArchiveTag) -> &mut Self {
        let node = Index::new(node);
        let mut slots = self.cluster.disks.get(&node).cloned().unwrap_or_default();
        slots.retain(|slot, _| tag.slots().contains(slot));
        self.cluster.archives.entry(node).or_default().push((tag, slots));
        self
    }

    pub(crate) fn crashes(&mut self, node: usize) -> &mut Self {
        self.cluster.nodes[node] = None;
        self.cluster.views.retain(|(observer, _), _| *observer != node);
        self.cluster.cached.retain(|(holder, _)| *holder != node);
        self.observes(&Happening::Crashed { node: Index::new(node) })
    }

    /// Restarts a process in this epoch, with an empty disk.
    pub(crate) fn restarts(&mut self, index: usize, epoch: u64) -> &mut Self {
        self.restarts_with(index, epoch, Memory::Amnesia)
    }

    pub(crate) fn restarts_with(&mut self, index: usize, epoch: u64, memory: Memory) -> &mut Self {
        let node = node(index as u64 + 1, epoch, self.checks.config.clone());
        self.cluster.nodes[index] = Some(node);
        self.observes(&Happening::Restarted { node: Index::new(index), memory })
    }

    pub(crate) fn pauses(&mut self, node: usize) -> &mut Self {
        self.cluster.paused.insert(node);
        self.observes(&Happening::Paused { node: Index::new(node) })
    }

    pub(crate) fn resumes(&mut self, node: usize) -> &mut Self {
        self.cluster.paused.remove(&node);
        self.observes(&Happening::Resumed { node: Index::new(node) })
    }

    pub(crate) fn moves(&mut self, node: usize) -> &mut Self {
        self.observes(&Happening::Moved { node: Index::new(node), addr: virtual_addr(node as u64 + 100) })
    }

    /// Changes the address of a process without informing that process or any other.
    pub(crate) fn moves_silently(&mut self, node: usize) -> &mut Self {
        self.cluster.silently_moved.insert(node);
        self.moves(node)
    }

    pub(crate) fn handles(&mut self, node: usize) -> &mut Self {
        self.observes(&Happening::Handled { node: Index::new(node) })
    }

    /// Stops the node of a process without a notice.
    pub(crate) fn stops(&mut self, node: usize) -> &mut Self {
        self.cluster.stopped.insert(node);
        self.handles(node)
    }

    /// Disables the detection of overdue timers, so that a test need not tick its nodes.
    pub(crate) const fn without_timers(&mut self) -> &mut Self {
        self.cluster.ignores_timers = true;
        self
    }

    pub(crate) fn ticks(&mut self, node: usize) -> &mut Self {
        self.observes(&Happening::Ticked { node: Index::new(node) })
    }

    pub(crate) fn partitions(&mut self, a: usize, b: usize) -> &mut Self {
        self.cluster.blocked_links.extend([(a, b), (b, a)]);
        let cut = Partition::Pair { a: Index::new(a), b: Index::new(b) };
        self.observes(&Happening::CutMade { id: PartitionId(1), cut: &cut })
    }

    pub(crate) fn flaps(&mut self, a: usize, b: usize) -> &mut Self {
        self.cluster.is_flapping = true;
        self.partitions(a, b)
    }

    pub(crate) fn heals(&mut self) -> &mut Self {
        for _ in 0..core::mem::take(&mut self.cluster.blocked_links).len() / 2 {
            self.observes(&Happening::Healed { id: PartitionId(1) });
        }
        self
    }

    pub(crate) fn sends(&mut self, from: usize, bytes: &[u8]) -> &mut Self {
        let to: SocketAddr = virtual_addr(1);
        let fate = Fate::Carried { arrives: self.cluster.now, copies: 1, damaged: false };
        self.observes(&Happening::Sent { from: Index::new(from), to, port: BRUIT_PORT, bytes, fate })
    }

    /// Makes a spoofer impersonate a process. Datagrams from `Fixture::sends` go to the spoofer's address.
    pub(crate) fn is_spoofed(&mut self, name: usize, bytes: &[u8]) -> &mut Self {
        let name = Index::new(name);
        let from = virtual_addr(1);
        let to = virtual_addr(2);
        let fate = Fate::Carried { arrives: self.cluster.now, copies: 1, damaged: false };
        self.observes(&Happening::Forged { name, from, to, bytes, fate })
    }

    pub(crate) fn delivers(&mut self, from: usize, to: usize, bytes: &[u8]) -> &mut Self {
        let from = Index::new(from);
        let to = Index::new(to);
        let sent = self.cluster.now;
        self.observes(&Happening::Delivered { from, to, port: BRUIT_PORT, bytes, sent, damaged: false })
    }

    /// Sets the shortest delay of all links.
    pub(crate) fn has_link_delay(&mut self, delay: Duration) -> &mut Self {
        self.cluster.delay_min = delay;
        self
    }

    /// Sets the traffic statistics of the network.
    pub(crate) fn has_traffic(&mut self, traffic: Traffic) -> &mut Self {
        self.cluster.traffic = Some(traffic);
        self
    }

    /// Sets the loss of all links.
    pub(crate) fn loses_datagrams(&mut self, loss_ppm: u32) -> &mut Self {
        self.cluster.loss_ppm = loss_ppm;
        self.network_changes()
    }

    pub(crate) fn network_changes(&mut self) -> &mut Self {
        self.observes(&Happening::NetworkChanged)
    }

    /// Asserts that the check has reported a violation that contains this text.
    #[track_caller]
    pub(crate) fn assert_violation(&self, expected: &str) {
        let violation = self.violation.as_ref().expect("the check should have reported a violation");
        assert_eq!(violation.check, self.id, "{violation}");
        assert!(violation.text.contains(expected), "{violation}");
    }

    /// Asserts that the check has reported no violation.
    #[track_caller]
    pub(crate) fn assert_passes(&self) {
        if let Some(violation) = &self.violation {
            panic!("{violation}");
        }
    }
}
