//! Runs the protocol alone under random faults, with an election that names several leaders at once.
//!
//! Real leases rarely overlap, so simulations of whole nodes seldom reach these interleavings.

use core::ops::Range;
use core::time::Duration;
use std::string::{String, ToString};
use std::vec::Vec;
use std::{format, vec};

use super::history::{Call, assert_linearizable};
use crate::api::command::Expect;
use crate::api::config::RegistersConfig;
use crate::api::generation::Generation;
use crate::api::notice::Notice;
use crate::api::slot_write::{MemorySlots, SlotWrite};
use crate::api::write::Write;
use crate::base::id::{NodeId, Slot, Version};
use crate::base::limits::REGISTER_REQUESTS_MAX;
use crate::base::rng::{Rng, Stream};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Time;
use crate::coordination::registers::codec::Codec as _;
use crate::coordination::registers::env::{Directory, Env, Limits, Output};
use crate::coordination::registers::message::{Ballot, Message, Reader, ReplicaSet};
use crate::coordination::registers::pending::Timeout;
use crate::coordination::registers::prior_use::PriorUse;
use crate::coordination::registers::protocol::Protocol;
use crate::coordination::registers::replica::Replica;
use crate::coordination::registers::window::Window;
use crate::coordination::registers::{Fence, Register, RegisterError, RegisterRequest, RegisterResponse};
use crate::transport::congestion::INITIAL_WINDOW_BYTES;

const MEMBERS: [NodeId; 5] = [NodeId(0), NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const GENERATION: Generation = Generation::from_random(0);
const KEYS: usize = 6;
/// The prefix of the keys that are only written together, each with the same value.
const GROUP: &str = "group/";
/// The type and the origin that precede a message in the channel.
const LONG_HEAD_BYTES: usize = 9;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(800);
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(25);
/// After a loss, each window of results may take this many response timeouts.
const TIMEOUTS_PER_WINDOW: usize = 3;

enum Event {
    Message { from: NodeId, bytes: Vec<u8> },
    Stored { boot: u64, write: SlotWrite },
    Tick,
}

/// What a member believes about the cluster. It is updated at random times.
#[derive(Clone, Default)]
struct ClusterView {
    leader: Option<(NodeId, u64)>,
    voters: Vec<NodeId>,
    boots: SortedMap<NodeId, u64>,
}

impl Directory for ClusterView {
    fn live_boot(&self, id: NodeId) -> Option<u64> {
        self.boots.get(&id).copied()
    }

    fn unloaded_round_trip(&self, _: NodeId) -> Option<Duration> {
        None
    }

    fn table_holders(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn candidate_priority(&self, _: NodeId) -> Option<u32> {
        None
    }

    fn gives_up_vote(&self, _: NodeId) -> bool {
        false
    }

    fn has_current_roster(&self, _: NodeId) -> bool {
        true
    }

    fn last_token(&self, _: u64) -> u64 {
        u64::MAX
    }
}

#[derive(Default)]
struct Host {
    protocol: Option<Protocol>,
    view: ClusterView,
    prior_use: PriorUse,
    next_wake: Option<Time>,
    /// The contents of the snapshot slot and the log slot.
    slots: [Vec<u8>; 2],
    disk: MemorySlots,
    backup: [Vec<u8>; 2],
    is_partitioned: bool,
    /// The latest snapshot of the watch of [`GROUP`].
    snapshot: Option<Vec<(String, Register)>>,
}

struct World {
    rng: Rng,
    now: Time,
    event_count: u64,
    events: SortedMap<(Time, u64), (NodeId, Event)>,
    hosts: SortedMap<NodeId, Host>,
    current_view: ClusterView,
    settings: RegistersConfig,
    limits: Limits,
    /// The percentage of messages that are lost, of those that are duplicated, and of those that are very late.
    fault_percent: usize,
    /// The member whose writes each take 400 ms.
    slow_disk: Option<NodeId>,
    /// The calls, by boot number and sequence number.
    calls: SortedMap<(u64, u64), Call>,
    /// The member whose disk has lost data, until the member is admitted again.
    damaged: Option<NodeId>,
    /// The replica sets that the leader with the highest ballot has committed.
    committed_sets: (Ballot, Vec<ReplicaSet>),
    /// The highest version of [`GROUP`] that a watch had shown by each event.
    watched: SortedMap<u64, Option<Version>>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(crate::tests::lan::boot(1, seed).seed, Stream::Registers);
        let mut world = Self {
            now: Time::ZERO,
            event_count: 0,
            events: SortedMap::new(),
            hosts: SortedMap::new(),
            current_view: ClusterView {
                leader: Some((NodeId(0), 1)),
                voters: MEMBERS[..3].to_vec(),
                boots: SortedMap::new(),
            },
            settings: RegistersConfig { trust_disk: seed.is_multiple_of(2), ..RegistersConfig::default() },
            limits: if rng.below(2) == 0 {
                Limits::DEFAULT
            } else {
                Limits { fences: KEYS + 1, ..Limits::TINY }
            },
            fault_percent: rng.below(15),
            calls: SortedMap::new(),
            damaged: None,
            slow_disk: None,
            committed_sets: Default::default(),
            watched: SortedMap::new(),
            rng,
        };

        for id in MEMBERS {
            world.restart(id);
        }
        world
    }

    fn host(&mut self, id: NodeId) -> &mut Host {
        self.hosts.entry(id).or_default()
    }

    fn is_faulty(&mut self) -> bool {
        self.rng.below(100) < self.fault_percent
    }

    fn schedule(&mut self, at: Time, id: NodeId, event: Event) {
        self.event_count += 1;
        self.events.insert((at, self.event_count), (id, event));
    }

    fn schedule_with_delay(&mut self, usual_millis: u64, late_millis: u64, id: NodeId, event: Event) {
        let longest = if self.is_faulty() { late_millis } else { usual_millis };
        let at = self.now + self.rng.jitter(Duration::from_millis(longest));
        self.schedule(at, id, event);
    }

    fn restart(&mut self, id: NodeId) {
        let boot = self.rng.next_u64();
        self.current_view.boots.insert(id, boot);

        let host = self.host(id);
        let replica = Replica::restore(&host.slots[0], &host.slots[1], boot).expect("the slots are valid");
        host.protocol = Some(Protocol::new(replica));
        host.prior_use = PriorUse::default();
        self.update_view(id);
    }

    /// Gives a member the current view, and starts the member if it is down.
    fn update_view(&mut self, id: NodeId) {
        if self.host(id).protocol.is_none() {
            return self.restart(id);
        }
        self.host(id).view = self.current_view.clone();
        self.step(id, &mut |_, _| {});
    }

    fn step(&mut self, me: NodeId, input: &mut dyn FnMut(&mut Protocol, &mut Env<'_>)) {
        let Some(Host { protocol: Some(protocol), view, prior_use, .. }) = self.hosts.get_mut(&me) else {
            return;
        };
        let mut env = Env {
            now: self.now,
            me,
            boot: view.boots[&me],
            origin: GENERATION.origin(),
            is_origin_unstored: false,
            generation: GENERATION,
            prior_use,
            view: 0,
            is_forwarded: false,
            leader: view.leader,
            voters: &view.voters,
            is_in_use: true,
            directory: view,
            settings: &self.settings,
            limits: &self.limits,
            request_timeout: REQUEST_TIMEOUT,
            lease_duration: REQUEST_TIMEOUT / 2,
            response_timeout: RESPONSE_TIMEOUT,
            rng: &mut self.rng,
            out: Output::default(),
        };
        protocol.step(&mut env, input);

        let sets = protocol.leader.committed_sets();
        let ballot = protocol.replica.promised;
        if !sets.is_empty() && ballot.boot == env.boot && ballot >= self.committed_sets.0 {
            self.committed_sets = (ballot, sets.to_vec());
        }

        let out = env.out;
        self.perform(me, out);
    }

    fn perform(&mut self, from: NodeId, out: Output) {
        let boot = self.current_view.boots[&from];
        let short = out.messages.into_iter().chain(out.bulk).map(|(to, message, _)| (to, message.encode()));

        // The channel repairs and orders its messages, but no safety rule relies on that.
        let long = out.long.into_iter().map(|long| (long.to, long.bytes[LONG_HEAD_BYTES..].to_vec()));
        for (to, bytes) in short.chain(long) {
            for _ in 0..=usize::from(self.is_faulty()) {
                if !self.is_faulty() && self.host(from).is_partitioned == self.host(to).is_partitioned {
                    self.schedule_with_delay(5, 2_000, to, Event::Message { from, bytes: bytes.clone() });
                }
            }
        }

        if let Some(write) = out.write {
            let event = Event::Stored { boot, write };
            if self.slow_disk == Some(from) {
                self.schedule(self.now + Duration::from_millis(400), from, event);
            } else {
                self.schedule_with_delay(15, 200, from, event);
            }
        }
        if core::mem::replace(&mut self.host(from).next_wake, out.next_wake) != out.next_wake
            && let Some(at) = out.next_wake
        {
            self.schedule(at, from, Event::Tick);
        }

        for notice in out.notices {
            if let Notice::RegistersChanged { result: Ok(snapshot), .. } = notice {
                self.on_snapshot(from, snapshot.to_map().into_iter().collect());
            } else if let Notice::Register { id, result } = notice {
                self.on_result((boot, id.0), result);
            }
        }
    }

    fn on_snapshot(&mut self, watcher: NodeId, rows: Vec<(String, Register)>) {
        assert_whole(&rows);
        let version = version_of(&rows);
        let earlier = self.host(watcher).snapshot.replace(rows);
        assert!(earlier.and_then(|rows| version_of(&rows)) <= version, "a watch goes back");

        self.event_count += 1;
        self.watched.insert(self.event_count, version.max(self.watched_before(u64::MAX)));
    }

    fn watched_before(&self, event: u64) -> Option<Version> {
        *self.watched.range(..event).next_back()?.1
    }

    fn on_result(&mut self, id: (u64, u64), result: Result<RegisterResponse, RegisterError>) {
        if let Ok(RegisterResponse::List(rows)) = &result {
            assert_whole(rows);
            let watched = self.watched_before(self.calls[&id].start);
            assert!(watched <= version_of(rows), "a watch has shown an uncommitted write");
        }

        let call = self.calls.get_mut(&id).expect("the request was submitted");
        assert_eq!(call.end, u64::MAX, "a request has only one result");
        self.event_count += 1;
        call.end = self.event_count;
        call.result = result;
    }

    fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((at, _), (id, event)) = entry.remove_entry();
            self.now = at;

            match event {
                Event::Message { from, bytes } => self.step(id, &mut |protocol, env| {
                    protocol.on_message(
                        from,
                        Message::decode(&bytes).filter(Message::is_valid).expect("valid"),
                        env,
                    );
                }),
                Event::Stored { boot, write } if self.current_view.boots[&id] == boot => {
                    let (SlotWrite { slot, serial, .. }, changes_slot) = (&write, write.changes_slot());
                    let (slot, serial, host) = (*slot, *serial, self.host(id));
                    host.disk.write(write);
                    if changes_slot {
                        host.slots[usize::from(slot == Slot::RegistersLog)]
                            .clone_from(&host.disk.slots[&slot]);
                    }
                    self.step(id, &mut |protocol, env| protocol.on_stored(slot, serial, env));
                }
                Event::Tick if self.host(id).next_wake == Some(at) => self.step(id, &mut |_, _| {}),
                Event::Stored { .. } | Event::Tick => {}
            }
        }
        self.now = end;
    }

    fn submit(&mut self, id: NodeId, request: RegisterRequest) {
        self.submit_shortened(id, request, Duration::ZERO);
    }

    fn submit_shortened(&mut self, id: NodeId, request: RegisterRequest, shortened_by: Duration) {
        let within = (!shortened_by.is_zero()).then(|| REQUEST_TIMEOUT.saturating_sub(shortened_by));
        let timeout = Timeout::new(self.now, REQUEST_TIMEOUT, within);
        let Some(protocol) = &mut self.host(id).protocol else { return };
        let seq = protocol.client.submit(request.clone(), Reader::Application, timeout);

        self.event_count += 1;
        let boot = self.current_view.boots[&id];
        let call = Call {
            boot,
            request,
            start: self.event_count,
            end: u64::MAX,
            result: Err(RegisterError::Unknown),
        };
        self.calls.insert((boot, seq), call);
        self.step(id, &mut |_, _| {});
    }

    fn submit_random_request(&mut self) {
        let key = self.rng.below(KEYS).to_string();
        let value = format!("{} ", self.rng.next_u64())
            .repeat(1 + self.rng.below(25) * if self.rng.below(8) == 0 { 6 } else { 1 });

        let mut request = match self.rng.below(4) {
            0 => RegisterRequest::put(&key, value),
            1 => {
                let calls = self.calls.values().filter(|call| call.request.key == key);
                let latest = calls.filter_map(Call::observed_version).max().unwrap_or_default();
                RegisterRequest::put(&key, value).expect(Expect::Version(latest))
            }
            _ => RegisterRequest::get(&key),
        };
        if self.rng.below(3) == 0 {
            request = request.fenced(Fence::lock(&key, self.now.as_millis() / 500 + self.rng.next_u64() % 3));
        }

        let id = MEMBERS[self.rng.below(MEMBERS.len())];
        let share = if self.rng.below(4) == 0 { self.rng.below(100) } else { 0 };
        self.submit_shortened(
            id,
            request,
            REQUEST_TIMEOUT * u32::try_from(share).expect("it is small") / 100,
        );
    }

    /// Writes or lists the keys of [`GROUP`], or starts to watch them.
    fn submit_group_request(&mut self) {
        let id = MEMBERS[self.rng.below(MEMBERS.len())];
        let value = format!("{} ", self.rng.next_u64()).repeat(1 + self.rng.below(40));
        match self.rng.below(8) {
            0 => self.step(id, &mut |protocol, env| {
                protocol.watches.start(GROUP.into(), env.now).expect("there is room")
            }),
            1 | 2 => self.submit(id, RegisterRequest::list(GROUP)),
            _ => self.submit(
                id,
                RegisterRequest::write((0..3).map(|key| Write::put(format!("{GROUP}{key}"), value.clone()))),
            ),
        }
    }

    /// Asserts that every watch gets a last change, and ends the watches (rule I18).
    fn assert_watches_are_current(&mut self) {
        for id in MEMBERS {
            self.step(id, &mut |protocol, env| {
                protocol.watches.start(GROUP.into(), env.now).expect("there is room")
            });
        }
        self.run(500);
        self.submit(
            MEMBERS[0],
            RegisterRequest::write((0..3).map(|key| Write::put(format!("{GROUP}{key}"), "last"))),
        );
        self.run(500);

        for id in MEMBERS {
            assert!(
                self.host(id).snapshot.as_ref().is_some_and(|rows| rows[0].1.value == b"last"),
                "{id} is behind"
            );
            self.step(id, &mut |protocol, _| protocol.watches.end(GROUP, &mut protocol.client));
        }
    }

    /// Returns whether the committed replica set lists the member's current process, or omits the member.
    fn is_admitted(&self, id: NodeId) -> bool {
        let [set] = &self.committed_sets.1[..] else { return false };
        set.get(&id).is_none_or(|listed| listed.boot == self.current_view.boots[&id])
    }

    /// Injects a fault. Only one disk at a time loses data, but anything else can happen at any time.
    fn inject_fault(&mut self) {
        let member = MEMBERS[self.rng.below(MEMBERS.len())];
        let voter = self.current_view.voters[self.rng.below(self.current_view.voters.len())];
        let is_settled =
            matches!(&self.committed_sets.1[..], [set] if set.keys().eq(&self.current_view.voters));
        self.damaged = self.damaged.filter(|id| !self.is_admitted(*id));

        let kind = self.rng.below(16);
        match kind {
            0..=2 => self.current_view.leader = Some((voter, self.rng.next_u64() % 50)),
            3 => self.host(member).protocol = None,
            4..=6 if self.damaged.is_none() && is_settled => self.damage_disk(voter),
            7 | 8 if is_settled => self.toggle_vote(member),
            _ => {}
        }
        for id in MEMBERS {
            match kind {
                9 | 10 => self.host(id).is_partitioned = self.rng.below(3) == 0,
                11..=13 => self.host(id).is_partitioned = false,
                14 => self.host(id).backup = self.host(id).slots.clone(),
                15 => self.restart(id),
                _ => {}
            }
        }
    }

    fn damage_disk(&mut self, id: NodeId) {
        let kind = self.rng.below(if self.settings.trust_disk { 3 } else { 8 });
        let host = self.host(id);
        match kind {
            0 | 1 => host.slots[kind].clear(),
            2 => host.slots = Default::default(),
            3 | 4 => host.slots[kind - 3] = host.backup[kind - 3].clone(),
            _ => host.slots = host.backup.clone(),
        }

        self.damaged = Some(id);
        self.restart(id);
    }

    fn toggle_vote(&mut self, id: NodeId) {
        let ClusterView { leader, voters, .. } = &mut self.current_view;
        match voters.binary_search(&id) {
            Ok(index) if voters.len() > 3 && leader.is_some_and(|(leader, _)| leader != id) => {
                _ = voters.remove(index)
            }
            Ok(_) => {}
            Err(index) => voters.insert(index, id),
        }
    }

    fn heal(&mut self) {
        self.fault_percent = 0;

        // The first pass may restart members, which changes the view again.
        for id in MEMBERS.into_iter().chain(MEMBERS) {
            self.host(id).is_partitioned = false;
            self.update_view(id);
        }
        self.run(4_000);
    }

    /// Asserts that every key can be read, and that nothing is sent or scheduled afterwards.
    fn assert_recovered(&mut self) {
        let before = self.event_count;
        for key in 0..KEYS {
            self.submit(MEMBERS[key % MEMBERS.len()], RegisterRequest::get(key.to_string()));
        }
        self.run(2_000);

        let running: SortedSet<u64> = self.current_view.boots.values().copied().collect();
        for call in self.calls.values().filter(|call| running.contains(&call.boot)) {
            assert!(
                call.end < u64::MAX && (call.start <= before || call.result.is_ok()),
                "no progress: {call:?}"
            );
        }
        assert!(self.current_view.voters.iter().all(|id| self.is_admitted(*id)), "a voter is not admitted");
        assert!(self.events.is_empty(), "idle registers are silent");
    }

    /// Interrupts a batch of requests for a moment, and asserts that all succeed soon afterwards (rule I14).
    fn assert_short_outage_is_repaired(&mut self) {
        let member = MEMBERS[self.rng.below(MEMBERS.len())];
        let bytes = 1 + self.rng.below(900);
        self.limits = Limits::DEFAULT;
        self.submit(member, RegisterRequest::put("long", vec![1; bytes]));
        self.run(100);

        // The bound below counts initial windows, but the earlier faults may have left a smaller one.
        let protocol = self.host(member).protocol.as_mut().expect("all members run");
        protocol.client.window = Window::default();

        let before = self.event_count;
        let count = 1 + self.rng.below(REGISTER_REQUESTS_MAX);
        let write_percent = self.rng.below(2) * 50;
        for number in 0..count {
            let write = RegisterRequest::put(format!("batch/{number}"), vec![1; bytes]);
            let is_write = self.rng.below(100) < write_percent;
            self.submit(member, if is_write { write } else { RegisterRequest::get("long") });
        }

        let start = self.rng.next_u64() % 10;
        self.run(start);
        self.host(member).is_partitioned = true;
        self.run(30);
        self.host(member).is_partitioned = false;

        // One further window is for the poll that the outage has swallowed.
        let windows = 1 + (count * bytes).div_ceil(INITIAL_WINDOW_BYTES);
        for _ in 0..windows * TIMEOUTS_PER_WINDOW {
            self.run(RESPONSE_TIMEOUT.subsec_millis().into());
        }
        let open = self.calls.values().filter(|call| call.start > before && call.result.is_err()).count();
        assert_eq!(open, 0, "of {count} requests for {bytes} bytes");
    }
}

fn version_of(rows: &[(String, Register)]) -> Option<Version> {
    rows.first().map(|(_, register)| register.version)
}

/// Asserts that a list of [`GROUP`] shows one whole write, or none (rule I17).
fn assert_whole(rows: &[(String, Register)]) {
    assert!(
        rows.is_empty() || rows.len() == 3 && rows.iter().all(|(_, register)| *register == rows[0].1),
        "{rows:?}"
    );
}

/// Asserts that each value of [`GROUP`] has one version, in all results (rule I8).
fn assert_no_group_write_is_repeated(world: &World) {
    let mut versions = SortedMap::new();
    for call in world.calls.values().filter(|call| matches!(call.request.key.as_str(), "" | GROUP)) {
        let seen = match &call.result {
            Ok(RegisterResponse::Written(version)) => {
                call.request.changes().next().map(|(_, value, _)| (value, *version))
            }
            Ok(RegisterResponse::List(rows)) => {
                rows.first().map(|(_, row)| (Some(row.value.as_slice()), row.version))
            }
            _ => None,
        };
        if let Some((value, version)) = seen {
            assert_eq!(*versions.entry(value).or_insert(version), version, "a write ran twice: {call:?}");
        }
    }
}

/// Runs one seed, and returns the number of acknowledged writes.
fn run_seed(seed: u64) -> usize {
    let mut world = World::new(seed);
    let steps_per_fault = 4 + world.rng.below(30);
    let steps_per_view_update = 2 + world.rng.below(40);

    for _ in 0..600 {
        if world.rng.below(steps_per_fault) == 0 {
            world.inject_fault();
        }
        for id in MEMBERS {
            if world.rng.below(steps_per_view_update) == 0 {
                world.update_view(id);
            }
        }
        world.submit_random_request();
        if seed % 4 >= 2 && world.rng.below(4) == 0 {
            world.submit_group_request();
        }

        // Requests that arrive during a round make the rounds overlap.
        if world.limits.overlap_bytes == 0 && world.rng.below(4) == 0 {
            for _ in 0..3 {
                world.run(4);
                world.submit_random_request();
            }
        }
        world.run(20);
    }

    world.heal();
    world.assert_watches_are_current();
    world.assert_recovered();
    world.assert_short_outage_is_repaired();
    assert_no_group_write_is_repeated(&world);
    for key in (0..KEYS).map(|key| key.to_string()) {
        assert_linearizable(&world.calls.values().filter(|call| call.request.key == key).collect::<Vec<_>>());
    }
    world.calls.values().filter(|call| matches!(call.result, Ok(RegisterResponse::Written(_)))).count()
}

fn run_seeds(seeds: Range<u64>) {
    let mut writes = 0;
    for seed in seeds.clone() {
        writes += std::panic::catch_unwind(|| run_seed(seed)).unwrap_or_else(|_| panic!("seed {seed} fails"));
    }

    println!("{writes} writes were acknowledged");
    assert!(writes > 50 * seeds.count(), "only {writes} writes were acknowledged");
}

// Rules I1 to I9, and rule I11.
#[test]
fn registers_are_linearizable_with_overlapping_leaders() {
    run_seeds(0..4);
}

#[test]
#[ignore = "long"]
fn registers_are_linearizable_in_2_000_random_runs() {
    run_seeds(0..2_000);
}

// Rule I14.
#[test]
fn requests_end_soon_after_a_short_outage() {
    for seed in 0..20 {
        let mut world = World::new(seed);
        world.heal();
        world.submit(NodeId(0), RegisterRequest::put("key", "first"));
        world.run(1_000);
        world.assert_short_outage_is_repaired();
    }
}

// Rule A3.
#[test]
fn forged_ballot_cannot_use_up_all_rounds() {
    for round in [(7 << 61) - 1, (1 << 61) + (1 << 32)] {
        let mut world = World::new(1);
        world.heal();
        world.submit(NodeId(0), RegisterRequest::put("key", "first"));
        world.run(1_000);
        world.step(NodeId(1), &mut |protocol, env| {
            protocol.on_message(
                NodeId(4),
                Message::Prepare { ballot: Ballot { round, boot: 1 }, ticket: 1 },
                env,
            );
        });

        world.assert_recovered();
        world.assert_recovered();
    }
}

// Rule I4.
#[test]
fn voter_with_a_slow_disk_is_admitted_under_constant_writes() {
    let mut world = World::new(2);
    world.limits = Limits::TINY;
    world.heal();
    world.slow_disk = Some(NodeId(3));

    for step in 0..200 {
        if step == 20 {
            world.toggle_vote(NodeId(3));
            world.update_view(NodeId(0));
        }
        world.submit(NodeId(0), RegisterRequest::put("key", [7; 900]));
        world.run(20);
    }
    assert!(world.committed_sets.1.iter().all(|set| set.contains_key(&NodeId(3))));
}
