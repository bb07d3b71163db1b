//! A small cluster in which the fuzz input makes every decision of the network.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::quorum::Voters;
use bruit_core::{Action, Boot, Broadcast, Command, Config, ElectionMode, Event, Node, NodeId, Outbox, Time};

use super::choices::Choices;
use super::keyring;
use crate::base::Index;
use crate::checks::{Bounds, Checks, Nodes};
use crate::kernel::payload::payload;
use crate::kernel::{Check, Happening, Memory, alive_count};
use crate::process::Epochs;

/// Runs the fuzz target `cluster`. The input reorders, drops, duplicates and delays the datagrams of three to
/// five nodes. It also makes the nodes crash, restart, leave, change their metadata and broadcast. The
/// network then heals, and the nodes must converge within the bound of their configuration. The checks CB1,
/// CB2, CB3, CB4 and CB7 apply throughout.
///
/// # Panics
/// One of these guarantees, or an invariant of a node, is violated.
pub fn cluster(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut world = World::new(&mut choices, Config::local("fuzz"), &["CB1", "CB2", "CB3", "CB4", "CB7"]);
    while !choices.is_empty() {
        world.step(&mut choices);
    }
    world.heal();
}

/// Like [`cluster`], but with lease-based leader election. Checks that leases never overlap (CE1), that
/// fencing tokens increase (CE2), and that members agree on a leader (CE3).
pub(super) fn elections(choices: &mut Choices<'_>) {
    let mut config = Config::local("fuzz");
    config.election.mode = ElectionMode::Lease;
    let mut world = World::new(choices, config, &["CE1", "CE2", "CE3"]);

    while !choices.is_empty() {
        world.step(choices);
    }
    world.heal();
}

struct Member {
    node: Option<Node>,
    epoch: u64,
    /// Whether the member has received a leave command.
    left: bool,
}

/// The cluster as the checks see it. It has no partitions.
struct View<'a> {
    now: Time,
    members: &'a [Member],
}

impl Nodes for View<'_> {
    fn now(&self) -> Time {
        self.now
    }

    fn len(&self) -> usize {
        // Members that were not started yet do not count.
        self.members.iter().take_while(|member| member.epoch > 0).count()
    }

    fn node(&self, index: Index) -> Option<&Node> {
        self.members.get(index.get())?.node.as_ref()
    }

    fn connected(&self, _: Index, _: Index) -> bool {
        true
    }

    fn loss_ppm(&self) -> u32 {
        0
    }
}

struct Datagram {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

struct World {
    config: Config,
    checks: Checks,
    members: Vec<Member>,
    /// The number of payloads generated so far.
    serial: u64,
    events: u64,
    datagrams: Vec<Datagram>,
    out: Outbox,
    now: Time,
    /// Whether the members encrypt their datagrams.
    has_keys: bool,
}

/// A node checks its invariants after one in this many events, because that costs more than the event. The
/// number is prime, so that it does not always select the same member.
const SELF_CHECK_INTERVAL: u64 = 7;

/// The maximum number of datagrams in flight. Beyond this limit, the oldest datagrams are dropped.
const DATAGRAMS_MAX: usize = 256;
/// The round trip of the healed network.
const ROUND_TRIP: Duration = Duration::from_millis(2);

fn addr(number: usize) -> SocketAddr {
    SocketAddr::from((
        [10, 0, 0, u8::try_from(number + 1).expect("the cluster has at most five members")],
        7_569,
    ))
}

fn number(addr: SocketAddr) -> Option<usize> {
    (0..5).find(|number| self::addr(*number) == addr)
}

impl World {
    /// Starts three to five members that join each other.
    fn new(choices: &mut Choices<'_>, config: Config, checks: &[&str]) -> Self {
        let first = choices.byte();
        let count = 3 + first % 3;
        let has_keys = first >= 128;
        let members = (0..count).map(|_| Member { node: None, epoch: 0, left: false }).collect();
        let checks = Checks::new(&config, ROUND_TRIP, 0).only(checks);
        let datagrams = Vec::new();
        let out = Outbox::new();
        let now = Time::ZERO;

        let mut world = Self { config, checks, members, serial: 0, events: 0, datagrams, out, now, has_keys };
        for member in 0..world.members.len() {
            world.start(member);
        }
        world
    }

    /// Starts a new boot of a member; all other members are its seeds.
    fn start(&mut self, member: usize) {
        let state = &mut self.members[member];
        state.epoch += 1;
        state.left = false;

        let mut seed = [0; 32];
        seed[0] = u8::try_from(member).expect("the cluster has at most five members");
        seed[1..9].copy_from_slice(&state.epoch.to_le_bytes());
        let id = NodeId(member as u64 + 1);
        let boot = Boot::new(id, id.to_string(), addr(member), Epochs::of_boot(state.epoch), seed);
        state.node = Some(Node::new(boot, self.config.clone(), self.now).expect("a preset is valid"));

        let node = Index::new(member);
        let first = state.epoch == 1;
        self.observe(&if first {
            Happening::Started { node }
        } else {
            Happening::Restarted { node, memory: Memory::Amnesia }
        });

        if self.has_keys {
            self.dispatch(member, Event::Command(Command::SetKeyring(keyring(false))));
        }
        if self.config.election.mode == ElectionMode::Lease {
            let voters = (1..=self.members.len() as u64).map(|id| (NodeId(id), NodeId(id).to_string()));
            self.dispatch(member, Event::Command(Command::NameVoters(Voters::with_ids(voters))));
            if first {
                self.dispatch(member, Event::Command(Command::NewCluster));
            }
        }

        let seeds = (0..self.members.len()).filter(|other| *other != member).map(addr).collect();
        self.dispatch(member, Event::Command(Command::Join { seeds }));
    }

    fn observe(&mut self, happening: &Happening<'_>) {
        let Self { checks, members, now, .. } = self;
        let result = checks.observe(happening, &View { now: *now, members });
        result.unwrap_or_else(|violation| panic!("{violation}"));
    }

    fn dispatch(&mut self, member: usize, event: Event<'_>) {
        if self.members[member].node.is_none() {
            return;
        }

        let index = Index::new(member);
        if let Event::Command(command) = &event {
            self.observe(&Happening::Command { node: index, command });
        }

        let Some(node) = self.members[member].node.as_mut() else { return };
        let mut out = core::mem::take(&mut self.out);
        out.clear();
        node.handle_into(event, self.now, &mut out);
        self.events += 1;
        if self.events.is_multiple_of(SELF_CHECK_INTERVAL) {
            node.check();
        }

        for action in out.iter() {
            match action {
                Action::Send { to, bytes } | Action::SendFromNewPort { to, bytes, .. } => {
                    assert!(bytes.len() <= usize::from(self.config.mtu), "a datagram fits the mtu");
                    self.datagrams.push(Datagram { from: addr(member), to, bytes: bytes.into_owned() });
                }
                Action::Answer(answer) => self.observe(&Happening::Answered { node: index, answer: &answer }),
                Action::Notify(notice) => self.observe(&Happening::Notice { node: index, notice: &notice }),
                Action::Store { slot, serial, .. } | Action::Append { slot, serial, .. } => {
                    self.observe(&Happening::Storing { node: index, slot, serial })
                }
                Action::Archive { .. } | Action::ChangeKeys(_) | Action::Reseed | Action::WakeAt(_) => {}
            }
        }
        self.out = out;

        self.observe(&Happening::Handled { node: index });
        if self.datagrams.len() > DATAGRAMS_MAX {
            self.datagrams.drain(..self.datagrams.len() - DATAGRAMS_MAX);
        }
    }

    fn deliver(&mut self, datagram: Datagram) {
        if let Some(member) = number(datagram.to).filter(|member| *member < self.members.len()) {
            self.dispatch(member, Event::Datagram { from: datagram.from, bytes: &datagram.bytes });
        }
    }

    fn tick(&mut self, member: usize) {
        self.dispatch(member, Event::Tick);
        let wake = self.members[member].node.as_ref().and_then(Node::next_wake);
        assert!(wake.is_none_or(|wake| wake > self.now), "after a tick, the next timer is in the future");
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        let action = choices.byte();
        match action % 16 {
            0..=4 => self.with_datagram(choices, Self::deliver),
            5 => self.with_datagram(choices, |_, _| {}),
            6 => self.with_datagram(choices, |world, datagram| {
                world.datagrams.push(Datagram { bytes: datagram.bytes.clone(), ..datagram });
                world.deliver(datagram);
            }),
            7 => self.now = self.now + Duration::from_millis(u64::from(choices.byte())),
            8..=11 => self.advance(),
            12 => self.deliver_all(),
            _ => self.act(choices),
        }
    }

    fn with_datagram(&mut self, choices: &mut Choices<'_>, apply: impl FnOnce(&mut Self, Datagram)) {
        if !self.datagrams.is_empty() {
            let position = choices.position(self.datagrams.len());
            let datagram = self.datagrams.remove(position);
            apply(self, datagram);
        }
    }

    fn act(&mut self, choices: &mut Choices<'_>) {
        let member = choices.position(self.members.len());
        let act = choices.byte();

        if act >= 128 && self.config.election.mode == ElectionMode::Lease {
            let command = match act % 4 {
                0 => Command::SetPriority(u32::from(act / 4 % 3)),
                1 => Command::Resign,
                2 if act & 4 != 0 => Command::KeepVote,
                2 => Command::GiveUpVote,
                _ => Command::Stand,
            };
            return self.dispatch(member, Event::Command(command));
        }
        if act >= 128 {
            return self.broadcast(member, usize::from(act - 128) * 32);
        }

        match act % 4 {
            0 if self.members[member].node.take().is_some() => {
                self.observe(&Happening::Crashed { node: Index::new(member) });
            }
            0 => {}
            1 if self.members[member].node.is_none() => self.start(member),
            2 => {
                self.members[member].left = true;
                self.dispatch(member, Event::Command(Command::Leave { within: Duration::from_secs(1) }));
            }
            _ => self.dispatch(member, Event::Command(Command::SetMeta(choices.bytes(40).to_vec()))),
        }
    }

    fn broadcast(&mut self, member: usize, len: usize) {
        self.serial += 1;
        let payload = payload(NodeId(member as u64 + 1), self.serial, len);
        self.dispatch(member, Event::Command(Command::Broadcast(Broadcast::new("", payload))));
    }

    /// Advances to the earliest timer of any member, and ticks that member.
    fn advance(&mut self) {
        let wakes = self.members.iter().map(|member| member.node.as_ref().and_then(Node::next_wake));
        let due = wakes.enumerate().filter_map(|(member, wake)| Some((wake?, member))).min();
        if let Some((wake, member)) = due {
            self.now = self.now.max(wake);
            self.tick(member);
        }
    }

    fn deliver_all(&mut self) {
        for datagram in core::mem::take(&mut self.datagrams) {
            self.deliver(datagram);
        }
    }

    /// Restarts the members that crashed or left, and runs without loss. All members must converge within the
    /// time limit that follows from the configuration.
    fn heal(&mut self) {
        for member in 0..self.members.len() {
            let state = &self.members[member];
            if state.left || state.node.is_none() {
                self.start(member);
            }
        }

        let members = u32::try_from(self.members.len()).expect("the cluster has at most five members");
        let deadline = self.now + Bounds::new(&self.config, members, ROUND_TRIP, 0).agreement;
        while !self.has_converged() {
            assert!(self.now < deadline, "no agreement by {deadline} after everything healed");
            self.advance_to(self.now + ROUND_TRIP / 2);
        }

        self.finish_broadcasts();
        let Self { checks, members, now, .. } = self;
        checks.conclude(&View { now: *now, members }).unwrap_or_else(|violation| panic!("{violation}"));
    }

    /// Runs until the delivery deadline of every broadcast has passed.
    fn finish_broadcasts(&mut self) {
        let members = u32::try_from(self.members.len()).expect("the cluster has at most five members");
        let bounds = Bounds::new(&self.config, members, ROUND_TRIP, 0).broadcast;
        let end = self.now + bounds.repair + bounds.transfer(self.serial * 4_096, members) + ROUND_TRIP;
        while self.now < end {
            let wake = self.members.iter().filter_map(|member| member.node.as_ref()?.next_wake()).min();
            let next =
                if self.datagrams.is_empty() { wake.unwrap_or(end) } else { self.now + ROUND_TRIP / 2 };
            self.advance_to(next.max(self.now).min(end));
        }
    }

    /// Delivers all datagrams at this time, and then ticks the members that are due.
    fn advance_to(&mut self, now: Time) {
        self.now = now;
        self.deliver_all();
        let wakes = self.members.iter().map(|member| member.node.as_ref().and_then(Node::next_wake));
        let is_due: Vec<bool> = wakes.map(|wake| wake.is_some_and(|wake| wake <= now)).collect();
        for member in (0..self.members.len()).filter(|member| is_due[*member]) {
            self.tick(member);
        }
    }

    fn has_converged(&self) -> bool {
        let count = self.members.len();
        let nodes = || self.members.iter().filter_map(|member| member.node.as_ref());
        let mut roots = nodes().map(Node::roots);
        let first = roots.next();
        roots.all(|root| Some(root) == first) && nodes().all(|node| alive_count(node) == count)
    }
}
