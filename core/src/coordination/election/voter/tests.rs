//! Three real voters under random requests, slow disks, restarts and changes of the lease (rules E3, E5 and
//! E25).
//!
//! The test adds only the messages, the disks and the members' records. It keeps to the checklist of
//! `docs/guarantees.md`, and to the known limits of rule E3:
//!
//! - A member sees the advertised leases immediately.
//! - A directory whose stand-in had another lease is next used by the process that has left it, which rejoins.
//! - That process does not crash before the writes of its rejoin are complete.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Env, IncomingRequest, Outcome, Voter};
use crate::api::action::Action;
use crate::api::boot::Boot;
use crate::api::config::{ElectionConfig, ElectionMode};
use crate::api::generation::Generation;
use crate::base::id::{NodeId, Slot};
use crate::base::rng::{Rng, Stream};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Time, WallClock};
use crate::coordination::election::acceptor::{Owner, VoteRequest};
use crate::coordination::election::waits::SeenVoter;
use crate::membership::quorum::RosterVersion;
use crate::transport::link::Outbox;
use crate::wire::{LeaseTrailer, LockSummary, Step};

const SHORT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(6);
const MOMENT: Duration = Duration::from_millis(1);
const STEPS: usize = 60;
const WALL_CLOCK: WallClock = WallClock::new(1_800_000_000_000_000_000, Time::ZERO);

type Directory = Vec<(Slot, Vec<u8>)>;

#[derive(Debug)]
struct Process {
    voter: Voter,
    settings: ElectionConfig,
    owner: Owner,
    epoch: u64,
    directory: Directory,
    unwritten: VecDeque<(Slot, u64, Vec<u8>)>,
    /// The round of this process's own requests.
    round: u64,
    leads_until: Time,
}

impl Process {
    fn start(id: NodeId, mut directory: Directory, lease: Duration, now: Time) -> Self {
        let settings = ElectionConfig {
            mode: ElectionMode::Lease,
            durable: true,
            lease,
            patience: lease,
            ..ElectionConfig::standard()
        };
        let epoch = WALL_CLOCK.at(now);
        let mut boot = Boot::new(id, "voter", ([127, 0, 0, 1], 7).into(), epoch, [1; 32]);
        boot.restore(|slot| {
            directory.iter().find(|(other, _)| *other == slot).map(|(_, bytes)| bytes.clone())
        });

        let voter = Voter::restore(&boot, epoch, epoch, &settings, now).expect("the directory is intact");
        write(&mut directory, Slot::Epoch, epoch.to_le_bytes().into());
        let (owner, unwritten) = (Owner { id, boot: epoch }, VecDeque::new());
        let mut process =
            Self { voter, settings, owner, epoch, directory, unwritten, round: epoch, leads_until: now };

        process.call(now, |voter, env, out| {
            voter.on_new_voters([1, 0], env);
            voter.on_started(epoch, env, out)
        });
        process
    }

    /// Calls the voter, and queues its writes.
    fn call<R>(&mut self, now: Time, call: impl FnOnce(&mut Voter, Env<'_>, &mut Outbox) -> R) -> R {
        let env = Env {
            first_roster_delay: Duration::ZERO,
            now,
            wall_clock: WALL_CLOCK,
            settings: &self.settings,
            is_voter: true,
            is_sole_voter: false,
            is_confirmed: true,
            roster: Some((RosterVersion::NONE, Generation::UNKNOWN)),
            digest: self.settings.lease.as_secs(),
        };

        let mut out = Outbox::new();
        let result = call(&mut self.voter, env, &mut out);
        for action in out.iter() {
            let Action::Store { slot, serial, bytes } = action else { panic!("a voter only writes") };
            self.unwritten.push_back((slot, serial, bytes.into()));
        }
        result
    }

    /// Completes the oldest write, and returns the requests that have waited for the disk.
    fn complete_write(&mut self) -> Vec<IncomingRequest> {
        let Some((slot, serial, bytes)) = self.unwritten.pop_front() else { return Vec::new() };
        write(&mut self.directory, slot, bytes);

        let is_confirmed = matches!(slot, Slot::Ballot | Slot::Lease);
        if is_confirmed { self.voter.on_stored(slot, serial) } else { Vec::new() }
    }

    fn flush(&mut self) {
        while !self.unwritten.is_empty() {
            self.complete_write();
        }
    }
}

fn write(directory: &mut Directory, slot: Slot, bytes: Vec<u8>) {
    directory.retain(|(other, _)| *other != slot);
    directory.push((slot, bytes));
}

/// The processes with one member id. At most one of them runs.
#[derive(Debug)]
struct Seat {
    own: Process,
    /// When that process has left the cluster.
    left_at: Option<Time>,
    stand_in: Option<Process>,
}

impl Seat {
    fn running(&mut self) -> Option<&mut Process> {
        if self.left_at.is_some() { self.stand_in.as_mut() } else { Some(&mut self.own) }
    }
}

/// One request to all voters.
struct Attempt {
    sent_at: Time,
    lease: Duration,
    granted_by: SortedSet<usize>,
}

struct World {
    seed: u64,
    rng: Rng,
    now: Time,
    seats: [Seat; 3],
    attempts: SortedMap<u64, Attempt>,
    delayed: Vec<(usize, IncomingRequest)>,
    leases_granted: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());

        let seats = [1, 2, 3].map(|id| {
            let long_voters = [&[2][..], &[2], &[1, 2], &[]][usize::from(bytes[0] % 4)];
            let lease = if long_voters.contains(&id) { LONG } else { SHORT };
            let own = Process::start(NodeId(id), Vec::new(), lease, Time::ZERO);
            Seat { own, left_at: None, stand_in: None }
        });

        let (rng, attempts) = (Rng::new(bytes, Stream::Election), SortedMap::new());
        Self { seed, rng, now: Time::ZERO, seats, attempts, delayed: Vec::new(), leases_granted: 0 }
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.rng.below(100) < percent
    }

    /// Injects a series of faults, lets some time pass, and then lets each voter try to become the leader.
    fn step(&mut self) {
        for _ in 0..self.rng.below(4) {
            // Most faults hit the first voter, whose vote then decides between the two others.
            let seat = if self.seed % 5 == 4 { self.rng.below(3) } else { 0 };
            self.disturb(seat);
            self.now = self.now + MOMENT;
            self.gossip();
            self.complete_writes();
        }

        // A wait that is too short does harm directly after its end.
        let wait_end = self.seats[0].running().map(|process| process.voter.waits().abstention().until);
        let pause = [MOMENT, SHORT / 2, SHORT * 2, LONG * 2][self.rng.below(4)];
        self.now =
            if self.chance(70) { wait_end.unwrap_or(self.now).max(self.now) } else { self.now + pause };

        let mut candidates = [0, 1, 2];
        self.rng.shuffle(&mut candidates);
        for candidate in candidates {
            self.now = self.now + MOMENT;
            self.gossip();
            self.request(candidate);
            self.complete_writes();
        }

        if !self.delayed.is_empty() {
            let (seat, request) = self.delayed.swap_remove(self.rng.below(self.delayed.len()));
            self.deliver(seat, request);
        }
    }

    /// Completes most of the queued writes.
    fn complete_writes(&mut self) {
        for seat in 0..3 {
            let count = if self.chance(80) { 3 } else { self.rng.below(2) };
            for _ in 0..count {
                let requests = self.seats[seat].running().map(Process::complete_write);
                for request in requests.into_iter().flatten() {
                    self.deliver(seat, request);
                }
            }
        }
    }

    fn disturb(&mut self, index: usize) {
        let (choice, is_long) = (self.rng.below(10), self.chance(70));
        let (now, seat) = (self.now, &mut self.seats[index]);
        let Process { owner, epoch, .. } = seat.own;
        let start = |directory, lease| Process::start(owner.id, directory, lease, now);
        let (lease, other_lease) =
            (seat.own.settings.lease, if seat.own.settings.lease == LONG { SHORT } else { LONG });

        // A run that changes the lease or loses a directory rarely has the other faults in the right order.
        let has_all_faults = self.seed % 7 < 3;

        match (seat.left_at, &seat.stand_in, choice) {
            // A crash loses the queued writes.
            (None, _, 0..4) => seat.own = start(seat.own.directory.clone(), lease),
            (None, _, 4) if has_all_faults => seat.own = start(seat.own.directory.clone(), other_lease),
            (None, _, 5) if has_all_faults => seat.own = start(Vec::new(), SHORT),
            (None, ..) => self.leave(index),
            (Some(_), None, 0..6) => {
                seat.stand_in = Some(start(Vec::new(), if is_long { LONG } else { SHORT }))
            }
            (Some(left_at), None, 6..9) => {
                seat.own = start(seat.own.directory.clone(), lease);
                seat.left_at = None;
                if choice == 6 {
                    seat.own.voter.on_predecessor_ended(owner.boot, now.since(left_at), now);
                }
            }
            // The voter has run without its volume, and returns with it. Its saved votes know nothing of that run.
            (Some(_), Some(stand_in), 0..5) if stand_in.settings.lease == lease => {
                seat.own = start(seat.own.directory.clone(), lease);
                (seat.left_at, seat.stand_in) = (None, None);
            }
            (Some(_), ..) => {
                (seat.left_at, seat.stand_in) = (None, None);
                seat.own.owner.boot = WALL_CLOCK.at(now);
                seat.own.call(now, |voter, env, out| {
                    voter.on_started(epoch, env, out);
                    voter.store_lease(env, out)
                });
                seat.own.flush();
            }
        }
    }

    fn leave(&mut self, index: usize) {
        let (now, seat) = (self.now, &mut self.seats[index]);
        let Process { owner, epoch, .. } = seat.own;
        seat.left_at = Some(now);
        seat.own.leads_until = now;

        seat.own.call(now, |voter, env, out| {
            voter.on_left(owner, now);
            voter.save_state(epoch, owner.boot, env, out);
            voter.on_stopped(now);
        });
        seat.own.flush();

        for process in self.seats.iter_mut().filter_map(Seat::running) {
            process.voter.on_left(owner, now);
        }
    }

    /// Shows each voter the records of all.
    fn gossip(&mut self) {
        let now = self.now;
        let seen = self.seats.each_ref().map(|seat| {
            let process = seat.stand_in.as_ref().unwrap_or(&seat.own);
            SeenVoter {
                id: process.owner.id,
                boot: Some(process.owner.boot),
                grant: Some(process.settings.advertised_grant()),
                has_left: seat.left_at.is_some() && seat.stand_in.is_none(),
                leads: now < process.leads_until,
            }
        });

        for process in self.seats.iter_mut().filter_map(Seat::running) {
            process.voter.on_voters_seen(&seen, now);
            process.call(now, |voter, env, out| voter.store_lease(env, out));
        }
    }

    fn request(&mut self, candidate: usize) {
        let step = if self.chance(20) { Step::Prepare } else { Step::Propose };
        let Some(process) = self.seats[candidate].running() else { return };
        if process.leads_until <= self.now {
            process.round = WALL_CLOCK.at(self.now);
        }

        let ticket = self.attempts.len() as u64;
        let vote_request = VoteRequest { step, ticket, round: process.round, ended: 0, term: None };
        let request = IncomingRequest { from: None, owner: process.owner, vote_request, is_forwarded: false };
        let attempt =
            Attempt { sent_at: self.now, lease: process.settings.lease, granted_by: SortedSet::new() };
        self.attempts.insert(ticket, attempt);

        for seat in 0..3 {
            // The second and the third voter often cannot reach each other.
            if seat + candidate == 3 && self.chance(70) {
                continue;
            }
            match self.rng.below(20) {
                0 => {}
                1 => self.delayed.push((seat, request)),
                _ => self.deliver(seat, request),
            }
        }
    }

    fn deliver(&mut self, seat: usize, request: IncomingRequest) {
        let (now, VoteRequest { step, ticket, .. }) = (self.now, request.vote_request);
        let attempt = self.attempts.get_mut(&ticket).expect("the request was sent");

        // Members with different leases ignore each other's requests.
        let process = self.seats[seat].running().filter(|process| process.settings.lease == attempt.lease);
        let Some(process) = process else { return };

        let summary = LockSummary::default().encode();
        let cookie = process.voter.summary_store().trailer().cookie;
        let trailer = LeaseTrailer { cookie, summary: &summary };
        let outcome = process.call(now, |voter, env, out| voter.on_request(request, trailer, env, out));

        let is_granted = matches!(outcome, Outcome::Handled(Some(vote)) if vote.granted);
        if is_granted
            && step == Step::Propose
            && attempt.granted_by.insert(seat)
            && attempt.granted_by.len() == 2
        {
            let until = attempt.sent_at + attempt.lease;
            self.elect(request.owner, until);
        }
    }

    fn elect(&mut self, owner: Owner, until: Time) {
        let mut leaders = 0;
        for process in self.seats.iter_mut().filter_map(Seat::running) {
            if process.owner == owner {
                process.leads_until = process.leads_until.max(until);
            }
            leaders += usize::from(self.now < process.leads_until);
        }

        assert!(leaders <= 1, "seed {}: two leaders at {}: {:#?}", self.seed, self.now, self.seats);
        self.leases_granted += leaders;
    }
}

fn search(seeds: u64) {
    let mut leases_granted = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            world.step();
        }
        leases_granted += world.leases_granted as u64;
    }

    assert!(leases_granted > 5 * seeds, "only {leases_granted} leases were granted");
}

// Rules E3, E5 and E25.
#[test]
fn three_voters_never_elect_two_leaders() {
    search(1_000);
}

#[test]
#[ignore = "long"]
fn three_voters_never_elect_two_leaders_in_many_runs() {
    search(20_000);
}
