//! A model checker for processes that share an id. It runs the real [`Identity`] code.
//!
//! There are three processes: the old process, a newcomer that claims the id at any time (possibly after a
//! wrong report that the id is free), and a clone that resumes from a snapshot of the old process. The
//! network may deliver any sent message at any time, any number of times, or never. All interleavings are
//! explored breadth first, up to a bound on the number of states. From every state, a *fair* ending is run,
//! in which all running processes can communicate.
//!
//! - **Safe**: a process stops only if it has overlapped with a duplicate, and the processes never all stop.
//! - **Stable**: all messages with the same boot number carry the same rank.
//! - **Established**: a newcomer that was isolated until after the old process started never stops the old
//!   process.
//! - **Live**: exactly one process survives the fair ending, within a few epochs.
//!
//! A process that has had an earlier contact fixes its rank at startup, and never calls
//! [`Identity::on_first_contact`].
//!
//! `BRUIT_MODEL_STATES=2000000 cargo test --release -p bruit-core model -- --nocapture` explores deeper.

use alloc::collections::{BTreeSet, VecDeque};
use core::net::SocketAddr;
use std::collections::HashSet;
use std::string::String;
use std::vec::Vec;
use std::{format, println};

use crate::membership::swim::id_claim::identity::*;

/// The indexes of the old process, the newcomer and the clone.
const OLD: usize = 0;
const NEW: usize = 1;
const CLONE: usize = 2;

/// Returns the index of the process at `addr`.
fn index_of(addr: SocketAddr) -> usize {
    usize::from(addr.port() - 7_000)
}

fn addr(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 7_000 + u16::try_from(index).expect("there are three processes")))
}

/// A message on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Packet {
    Record {
        index: usize,
        incarnation: Incarnation,
        rank: Rank,
    },
    /// A challenge from process `index` to process `to`.
    Ask {
        index: usize,
        to: usize,
        nonce: u64,
    },
    /// The response of process `from` to a challenge from process `index`.
    Claim {
        from: usize,
        index: usize,
        nonce: u64,
        rank: Rank,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Status {
    Absent,
    Running,
    Stopped,
    Crashed,
}

/// A process, with its time normalised to zero.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Process {
    identity: Identity,
    status: Status,
    /// Whether a duplicate has run at the same time as this process.
    has_overlapped: bool,
    ranking: Ranking,
}

/// When a process's priority in id conflicts (its rank) becomes final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Ranking {
    /// The rank is fixed when the id is claimed, because the process had an earlier contact.
    AtStart,
    /// The rank is fixed at the first contact, after `alone` nanoseconds. The process publishes nothing
    /// before that.
    AtContact { alone: u64, holder: Option<u64> },
}

/// The remaining allowance for each kind of event. These limits keep the search finite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    newcomer: bool,
    clones: bool,
    crashes: u8,
    refutations: u8,
    waits: u8,
    nonces: u64,
    epochs: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    processes: [Process; 3],
    wire: BTreeSet<Packet>,
    saved: Option<Identity>,
    /// Whether a process crashed after overlapping with a duplicate, in which case there may be no survivor.
    has_crashed_after_overlap: bool,
    /// Whether the old process must outlive the newcomer.
    must_old_process_survive: bool,
    boots: u64,
    nonces: u64,
    budget: Budget,
}

/// Simulates the passing of time by moving an identity's deadlines earlier by `by`.
fn shift(identity: &mut Identity, by: Duration) {
    if let Some(challenge) = &mut identity.challenge {
        challenge.due = Time::ZERO + challenge.due.since(Time::ZERO + by);
    }
    if let Some(ask) = &mut identity.self_challenge {
        ask.until = Time::ZERO + ask.until.since(Time::ZERO + by);
    }
    identity.self_challenge = identity.self_challenge.filter(|ask| ask.until > Time::ZERO);
}

impl World {
    fn new(old_epoch: u64, new_epoch: u64, boots: [u64; 2], budget: Budget) -> Self {
        let process = |epoch, boot, status| {
            let mut identity = Identity::new(epoch, boot);
            identity.init_seniority(None);
            Process { identity, status, has_overlapped: false, ranking: Ranking::AtStart }
        };
        let processes = [
            process(old_epoch, boots[0], Status::Running),
            process(new_epoch, boots[1], Status::Absent),
            process(0, 0, Status::Absent),
        ];

        let mut world = Self {
            processes,
            wire: BTreeSet::new(),
            saved: None,
            has_crashed_after_overlap: false,
            must_old_process_survive: false,
            boots: 100,
            nonces: 0,
            budget,
        };
        world.publish(OLD);
        world
    }

    /// Creates a world in which both processes run from the start, with the given rankings.
    fn with_both(epochs: [u64; 2], rankings: [Ranking; 2], budget: Budget) -> Self {
        let mut world = Self::new(epochs[OLD], epochs[NEW], [11, 22], budget);
        world.wire.clear();
        for index in [OLD, NEW] {
            world.processes[index].status = Status::Running;
            world.processes[index].ranking = rankings[index];
            world.publish(index);
        }

        // The old process serves a cluster.
        world.on_first_contact(OLD);
        world.must_old_process_survive = rankings[NEW] != Ranking::AtStart;
        world.note_overlaps();
        world
    }

    /// Simulates a process's first contact with another process. Later calls have no effect.
    fn on_first_contact(&mut self, index: usize) {
        let Process { identity, ranking, .. } = &mut self.processes[index];
        if let Ranking::AtContact { alone, holder } = core::mem::replace(ranking, Ranking::AtStart) {
            identity.on_first_contact(Duration::from_nanos(alone), holder);
            self.publish(index);
        }
    }

    /// Whether no boot number appears on the wire with two ranks.
    fn has_stable_ranks(&self) -> bool {
        let ranks: BTreeSet<Rank> = (self.wire.iter())
            .filter_map(|sent| match *sent {
                Packet::Record { rank, .. } | Packet::Claim { rank, .. } => Some(rank),
                Packet::Ask { .. } => None,
            })
            .collect();
        ranks.iter().map(|rank| rank.boot).collect::<BTreeSet<u64>>().len() == ranks.len()
    }

    fn runs(&self, index: usize) -> bool {
        self.processes[index].status == Status::Running
    }

    fn running(&self) -> Vec<usize> {
        (0..3).filter(|index| self.runs(*index)).collect()
    }

    fn record(&self, index: usize) -> Packet {
        let identity = &self.processes[index].identity;
        // A clone does not know its real address, so its record has the old process's address.
        let index = if index == CLONE { OLD } else { index };
        Packet::Record { index, incarnation: identity.incarnation(), rank: identity.rank() }
    }

    fn publish(&mut self, index: usize) {
        if self.processes[index].ranking == Ranking::AtStart {
            let record = self.record(index);
            self.wire.insert(record);
        }
    }

    fn advertised_addr(index: usize) -> SocketAddr {
        addr(if index == CLONE { OLD } else { index })
    }

    fn react(&mut self, index: usize, reaction: Reaction) {
        let boot = self.boots + 1;
        let identity = &mut self.processes[index].identity;
        match reaction {
            Reaction::Nothing => return,
            Reaction::Refute => identity.refute(),
            Reaction::Jump(reported) | Reaction::Outrank { above: Some(reported), .. } => {
                assert!(identity.jump_epoch(reported, 0), "the model's epochs are small");
            }
            Reaction::Outrank { above: None, .. } => return,
            Reaction::Reseed { reported, below, route } => {
                identity.reseed(boot, below, route, Time::ZERO);
                assert!(identity.jump_epoch(reported, 0), "the model's epochs are small");
                self.boots = boot;
            }
            Reaction::Stop { .. } => {
                self.processes[index].status = Status::Stopped;
                return;
            }
        }

        self.publish(index);
    }

    /// Takes the steps that are due now.
    fn steps(&mut self, index: usize) {
        while self.runs(index) {
            let nonce = self.nonces + 1;
            match self.processes[index].identity.step(Time::ZERO, nonce) {
                Step::Sleep(_) | Step::Done => return,
                Step::Jump(reported) => self.react(index, Reaction::Jump(reported)),
                Step::Ask { nonce, route } => {
                    self.nonces = self.nonces.max(nonce);
                    let to = index_of(route.addr.unwrap_or(Self::advertised_addr(index)));
                    self.wire.insert(Packet::Ask { index, to, nonce });
                }
            }
        }
    }

    fn deliver(&mut self, index: usize, sent: Packet) {
        self.on_first_contact(index);

        let local = Self::advertised_addr(index);
        let identity = &mut self.processes[index].identity;
        let reaction = match sent {
            Packet::Record { index, incarnation, rank } => {
                let route = Route { addr: Some(addr(index)), via: None };
                let boot = rank.boot;
                let update = UpdateWithBoot {
                    boot,
                    incarnation,
                    rank: Some(rank),
                    state: MemberState::Alive,
                    differs: false,
                    route,
                };
                identity.on_update_with_boot(update, local, Time::ZERO)
            }
            Packet::Ask { index: requester, nonce, .. } => {
                match identity.on_id_challenge(nonce, local, Time::ZERO) {
                    Answer::Own(reaction) => reaction,
                    Answer::Claim => {
                        let rank = identity.rank();
                        self.wire.insert(Packet::Claim { from: index, index: requester, nonce, rank });
                        Reaction::Nothing
                    }
                }
            }
            Packet::Claim { from, nonce, rank, .. } => {
                let route = Route { addr: Some(addr(from)), via: None };
                identity.on_claim(nonce, rank, route, local, Time::ZERO)
            }
        };

        self.react(index, reaction);
        self.steps(index);
    }

    /// Advances time to a process's next step.
    fn wait(&mut self, index: usize) {
        let identity = &mut self.processes[index].identity;
        let due =
            identity.challenge.map_or(CHALLENGE_TIMEOUT_MAX, |challenge| challenge.due.since(Time::ZERO));
        shift(identity, due.max(Duration::from_nanos(1)));
        self.steps(index);
    }

    /// Makes a process challenge its advertised address. The process at that address responds.
    fn challenge_self(&mut self, index: usize) {
        let nonce = self.nonces + 1;
        let Some(nonce) = self.processes[index].identity.challenge_self(Time::ZERO, nonce) else { return };
        self.nonces = nonce;

        if index == CLONE
            && self.runs(OLD)
            && self.processes[OLD].identity.on_id_challenge(nonce, addr(OLD), Time::ZERO) == Answer::Claim
        {
            let rank = self.processes[OLD].identity.rank();
            self.deliver(index, Packet::Claim { from: OLD, index, nonce, rank });
        }
    }

    fn note_overlaps(&mut self) {
        let running = self.running();
        if running.len() > 1 {
            for index in running {
                self.processes[index].has_overlapped = true;
            }
        }
    }

    fn claim_id(&mut self, reported: Option<(Incarnation, u64)>) {
        let newcomer = &mut self.processes[NEW];
        newcomer.status = Status::Running;
        newcomer.identity.init_seniority(reported.map(|(_, seniority)| seniority.saturating_sub(1)));
        if let Some((incarnation, _)) =
            reported.filter(|(reported, _)| *reported >= newcomer.identity.incarnation())
        {
            assert!(newcomer.identity.jump_epoch(incarnation, 0), "the model's epochs are small");
        }
        self.publish(NEW);
    }

    /// Returns all successor states, each with a description of its transition.
    fn next(&self) -> Vec<(String, Self)> {
        let mut all = Vec::new();
        let mut add = |label: String, change: &dyn Fn(&mut Self)| {
            let mut world = self.clone();
            change(&mut world);
            world.note_overlaps();
            if world != *self {
                all.push((label, world));
            }
        };

        if self.budget.newcomer && self.processes[NEW].status == Status::Absent {
            add("the newcomer takes the id, told nothing".into(), &|world| world.claim_id(None));
            for sent in &self.wire {
                if let Packet::Record { incarnation, rank, .. } = *sent {
                    let label = format!("the newcomer takes the id above {incarnation}");
                    add(label, &|world| world.claim_id(Some((incarnation, rank.seniority))));
                }
            }
        }

        if self.budget.clones && self.saved.is_none() && self.runs(OLD) {
            add("the old one is saved".into(), &|world| {
                world.saved = Some(world.processes[OLD].identity.clone());
            });
        }
        if self.processes[CLONE].status == Status::Absent
            && let Some(saved) = &self.saved
        {
            add("the copy is resumed".into(), &|world| {
                let mut identity = saved.clone();
                // A process that resumes from a snapshot always detects a pause, and therefore restarts its
                // challenges.
                identity.restart_challenges();
                world.processes[CLONE] = Process {
                    identity,
                    status: Status::Running,
                    has_overlapped: false,
                    ranking: Ranking::AtStart,
                };
                world.publish(CLONE);
            });
        }

        for index in self.running() {
            for sent in &self.wire {
                match *sent {
                    Packet::Claim { index: to, .. } if to != index => {}
                    // A process receives its own challenge only if it is at the destination address.
                    Packet::Ask { index: from, to, .. } if from == index && to != index => {}
                    sent @ (Packet::Record { .. } | Packet::Ask { .. } | Packet::Claim { .. }) => {
                        add(format!("{index} gets {sent:?}"), &|world| world.deliver(index, sent));
                    }
                }
            }

            if self.budget.waits > 0 {
                add(format!("{index} waits"), &|world| {
                    world.budget.waits -= 1;
                    world.wait(index);
                });
            }
            add(format!("{index} meets a member"), &|world| world.on_first_contact(index));
            add(format!("{index} asks itself"), &|world| world.challenge_self(index));
            if self.budget.refutations > 0 {
                add(format!("{index} refutes"), &|world| {
                    world.budget.refutations -= 1;
                    world.react(index, Reaction::Refute);
                });
            }
            if self.budget.crashes > 0 {
                add(format!("{index} crashes"), &|world| {
                    world.budget.crashes -= 1;
                    world.has_crashed_after_overlap |= world.processes[index].has_overlapped;
                    world.processes[index].status = Status::Crashed;
                });
            }
        }

        all
    }

    fn highest_epoch(&self) -> u64 {
        self.processes
            .iter()
            .map(|process| process.identity.incarnation().epoch)
            .max()
            .expect("there are three processes")
    }

    /// Delivers all challenges and their responses.
    fn deliver_challenges(&mut self) {
        while let Some(sent) = self.wire.pop_first() {
            match sent {
                Packet::Ask { to, .. } if self.runs(to) => self.deliver(to, sent),
                Packet::Claim { index, .. } if self.runs(index) => self.deliver(index, sent),
                Packet::Record { .. } | Packet::Ask { .. } | Packet::Claim { .. } => {}
            }
        }
    }

    /// Finishes the run with a fair schedule, in which all running processes exchange records while time
    /// passes. Returns the number of survivors and the number of epochs used.
    fn finish_with_fair_schedule(&self) -> (usize, u64) {
        let mut world = self.clone();
        let before = world.highest_epoch();
        for index in 0..3 {
            world.on_first_contact(index);
        }
        world.wire.clear();

        for _ in 0..40 {
            for index in 0..3 {
                for other in 0..3 {
                    if index != other && world.runs(index) && world.runs(other) {
                        let record = world.record(other);
                        world.deliver(index, record);
                        world.deliver_challenges();
                    }
                }
                if world.runs(index) {
                    world.challenge_self(index);
                }
                if world.runs(index) {
                    world.wait(index);
                    world.deliver_challenges();
                }
            }
        }

        assert!(
            world.runs(OLD) || !world.must_old_process_survive,
            "a lone newcomer stops the old process: {self:#?}"
        );
        (world.running().len(), world.highest_epoch() - before)
    }
}

/// Explores the interleavings from `start`, up to `states` states. Returns the number of states, whether the
/// search was exhaustive, and the maximum number of epochs in a fair ending.
fn explore(start: World, states: usize) -> (usize, bool, u64) {
    let mut seen = HashSet::from([start.clone()]);
    let mut queue = VecDeque::from([(start, Vec::<String>::new())]);
    let mut epochs = 0;

    while let Some((world, trace)) = queue.pop_front() {
        if seen.len() > states {
            return (seen.len(), false, epochs);
        }
        for (label, next) in world.next() {
            let bounded = next.nonces <= next.budget.nonces && next.highest_epoch() <= next.budget.epochs;
            if !bounded || !seen.insert(next.clone()) {
                continue;
            }

            let mut trace = trace.clone();
            trace.push(label);
            assert!(next.has_stable_ranks(), "a published rank has changed: {trace:#?}");

            let stopped = (0..3).find(|index| {
                next.processes[*index].status == Status::Stopped
                    && world.processes[*index].status == Status::Running
            });
            if let Some(index) = stopped {
                assert!(
                    next.processes[index].has_overlapped,
                    "{index} stops, without ever having had a duplicate: {trace:#?}"
                );
                assert!(
                    !next.running().is_empty() || next.has_crashed_after_overlap,
                    "all have stopped: {trace:#?}"
                );
            }

            if !next.running().is_empty() {
                let (survivors, epochs_used) = next.finish_with_fair_schedule();
                assert_eq!(survivors, 1, "exactly one process must survive: {trace:#?}\n{next:#?}");
                epochs = epochs.max(epochs_used);
            }
            queue.push_back((next, trace));
        }
    }
    (seen.len(), true, epochs)
}

fn states_max() -> usize {
    std::env::var("BRUIT_MODEL_STATES").ok().and_then(|states| states.parse().ok()).unwrap_or(3_000)
}

// Rule A2b.
#[test]
#[ignore = "long"]
fn exactly_one_duplicate_survives_every_interleaving() {
    let budget =
        Budget { newcomer: true, clones: false, crashes: 0, refutations: 1, waits: 6, nonces: 3, epochs: 14 };
    let clones = Budget { newcomer: false, clones: true, refutations: 2, ..budget };

    let starts = [
        ("a newcomer, its clock set back", World::new(4, 2, [11, 22], budget)),
        ("a newcomer", World::new(4, 6, [11, 22], budget)),
        ("a newcomer, equal clocks", World::new(4, 4, [22, 11], budget)),
        ("a newcomer, a crash", World::new(4, 6, [11, 22], Budget { crashes: 1, ..budget })),
        ("a copy", World::new(4, 0, [11, 22], clones)),
        ("a copy, a crash", World::new(4, 0, [11, 22], Budget { crashes: 1, ..clones })),
        ("a copy and a newcomer", World::new(4, 6, [11, 22], Budget { clones: true, ..budget })),
        (
            "a copy and a newcomer, its clock set back, a crash",
            World::new(4, 2, [11, 22], Budget { clones: true, crashes: 1, ..budget }),
        ),
    ];

    for (name, start) in starts {
        let (states, is_exhaustive, epochs) = explore(start, states_max());
        println!(
            "{name}: {states} states{}, fair endings within {epochs} epochs",
            if is_exhaustive { ", all" } else { "" }
        );
        assert!(epochs <= 4, "{name}: {epochs} epochs");
    }
}

// Rule A2b.
#[test]
#[ignore = "long"]
fn isolated_process_yields_to_serving_process_in_every_interleaving() {
    let budget = Budget {
        newcomer: false,
        clones: false,
        crashes: 0,
        refutations: 1,
        waits: 6,
        nonces: 3,
        epochs: 14,
    };

    let alone = |alone, holder| Ranking::AtContact { alone, holder };
    let starts = [
        ("a lone process that started first", [4, 2], [alone(1, None), alone(4, None)]),
        ("the same, and a serving process with a fixed rank", [4, 2], [Ranking::AtStart, alone(3, None)]),
        ("a lone process that started later", [4, 6], [alone(1, None), alone(1, None)]),
        ("a lone process with its clock set back", [6, 1], [Ranking::AtStart, alone(1, Some(6))]),
        // The process that started earlier wins here, so only safety and liveness hold.
        ("a lone process with a fixed rank", [4, 2], [alone(1, None), Ranking::AtStart]),
    ];

    for (name, epochs, rankings) in starts {
        let (states, _, epochs) = explore(World::with_both(epochs, rankings, budget), states_max());
        println!("{name}: {states} states, fair endings within {epochs} epochs");
        assert!(epochs <= 4, "{name}: {epochs} epochs");
    }
}
