//! An exhaustive search: two members want one name, leaders follow each other, and each datagram may arrive at any later time, again, or never. The
//! rules are those of the node, [`LockRequest`] and [`LockTable`]; time goes on by whole leases.

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;
use std::collections::HashSet;
use std::vec::Vec;

use super::client::{LockRequest, ResponseOutcome};
use super::counters::Reservation;
use super::table::{LockTable, Requester};
use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::config::ElectionConfig;
use crate::wire::{LockEntry, LockOp};

const LEASE: Duration = Duration::from_secs(10);
const LASTS: u32 = 3;
const RESERVED: u32 = 4;
const NAME: &str = "x";
const MEMBERS: usize = 2;
/// The search goes through so many states, the nearest ones first.
const STATES: usize = 150_000;
/// The depth bounds of the model: leases, lock requests per member, and leaders.
const TICKS: u32 = 10;
const WISHES: [u8; MEMBERS] = [2, 1];
const LEADERS: u64 = 2;
/// So many datagrams are under way, and the oldest are lost.
const WIRES: usize = 4;

/// The content of a request or response: operation, request time and number.
type Says = (LockOp, u64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Sent {
    Question { from: usize, lease: u64, at: Time, says: (u8, u64, u64) },
    Answer { to: usize, at: Time, says: (u8, u64, u64) },
}

impl Sent {
    const fn at(&self) -> Time {
        let (Self::Question { at, .. } | Self::Answer { at, .. }) = self;
        *at
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    now: Time,
    places: LockTable,
    leaders: u64,
    own: [Option<LockRequest>; MEMBERS],
    wishes: [u8; MEMBERS],
    last_wish: [Time; MEMBERS],
    wires: BTreeSet<Sent>,
    /// The greatest token that a member has held.
    highest: u64,
}

const fn number(says: LockOp) -> u8 {
    says as u8
}

fn entry((says, requested_at, number): (u8, u64, u64)) -> LockEntry<'static> {
    let says = [LockOp::Nothing, LockOp::Waits, LockOp::Holds][usize::from(says)];
    LockEntry { says, wish: requested_at, number, age: 0, name: NAME }
}

fn settings() -> ElectionConfig {
    ElectionConfig { lease: LEASE, ..crate::Config::lan("model").election }
}

impl World {
    fn new(confirmations: u8) -> Self {
        let mut places = LockTable::default();
        places.limits.confirmations = confirmations;
        // All locks of earlier leaders have ended.
        places.begin(LOCK_TOKENS, None, &settings(), Time::ZERO);
        let (own, wishes) = ([None; MEMBERS], [0; MEMBERS]);
        let now = Time::ZERO + LEASE * 5;
        let last_wish = [Time::ZERO; MEMBERS];
        Self { now, places, leaders: 1, own, wishes, last_wish, wires: BTreeSet::new(), highest: 0 }
    }

    fn asker(&self, from: usize, at: Time) -> Requester {
        Requester { id: NodeId(from as u64 + 1), boot: 7, sent: at.as_nanos() }
    }

    fn grant(&mut self) {
        if let Some(won) = self.places.grant(NAME, |_| true, self.now) {
            let to = usize::try_from(won.asker.id.0 - 1).expect("a member");
            let says = (number(LockOp::Holds), won.requested_at, won.token);
            self.respond(to, Time::from_nanos(won.asker.sent), says);
        }
    }

    /// Sends a response to a request of the time `at`. The member counts its lock from then, so a reservation
    /// must cover the lock and the time to stop.
    fn respond(&mut self, to: usize, at: Time, says: (u8, u64, u64)) {
        let is_covered = self.places.reserved_until(NAME).is_some_and(|until| at + LEASE * RESERVED <= until);
        assert!(says.0 != number(LockOp::Holds) || is_covered, "no reservation covers {at}: {self:#?}");
        self.wires.insert(Sent::Answer { to, at, says });
    }

    fn ask(&mut self, from: usize) {
        let Some(own) = self.own[from] else { return };
        let LockEntry { says, wish: requested_at, number: token, .. } = own.entry(NAME, self.now);
        let says: Says = (says, requested_at, token);
        let says = (number(says.0), says.1, says.2);
        self.wires.insert(Sent::Question { from, lease: self.places.lease, at: self.now, says });
    }

    /// The worlds that may follow.
    fn next(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            change(&mut next);
            all.push(next);
        };
        for (member, most) in WISHES.into_iter().enumerate() {
            if self.wishes[member] < most {
                add(&|next| {
                    next.wishes[member] += 1;
                    next.own[member] =
                        Some(LockRequest::new(&mut next.last_wish[member], LEASE * LASTS, next.now));
                    next.ask(member);
                });
            }
            if self.own[member].is_some() {
                add(&|next| next.ask(member));
            }
            if self.own[member].is_some_and(|own| own.state.is_some()) {
                add(&|next| {
                    let until = next.now + Reservation::longest(&settings()).lasts;
                    next.own[member].iter_mut().for_each(|own| own.give_up(until));
                    next.ask(member);
                });
            }
        }
        if self.now < Time::ZERO + LEASE * TICKS {
            add(&|next| {
                next.now = next.now + LEASE;
                next.grant();
            });
        }
        if self.leaders < LEADERS {
            add(&|next| {
                next.leaders += 1;
                next.places.begin(next.leaders * LOCK_TOKENS, None, &settings(), next.now);
            });
        }
        for sent in &self.wires {
            add(&|next| next.deliver(*sent));
        }
        all
    }

    fn deliver(&mut self, sent: Sent) {
        match sent {
            Sent::Question { from, lease, at, says } if lease == self.places.lease => {
                let asker = self.asker(from, at);
                let Some(heard) =
                    self.places.on_request(asker, entry(says), Reservation::longest(&settings()), self.now)
                else {
                    return;
                };
                self.grant();
                let LockEntry { says, wish: requested_at, number: token, .. } =
                    self.places.answer(asker, heard);
                self.respond(from, at, (number(says), requested_at, token));
                self.places.counters.take_pending(u64::MAX);
                self.grant();
            }
            Sent::Question { .. } => {}
            Sent::Answer { to, at, says } => {
                let Some(own) = &mut self.own[to] else { return };
                match own.on_response(entry(says), at, LEASE * LASTS, self.now) {
                    ResponseOutcome::Lost(_) | ResponseOutcome::Over => self.own[to] = None,
                    ResponseOutcome::Nothing | ResponseOutcome::News(_) | ResponseOutcome::Confirmed => {}
                }
            }
        }
    }

    /// The tokens of those that hold the name now.
    fn held(&self) -> Vec<u64> {
        self.own.iter().flatten().filter_map(|own| own.token(self.now)).collect()
    }
}

#[test]
#[ignore = "long"]
fn one_member_at_a_time_holds_a_name_under_tokens_that_rise() {
    // With 0, the leader stops confirming a grant at the first request that does not acknowledge it.
    [0, 8].map(World::new).into_iter().for_each(search);
}

fn search(first: World) {
    let (mut seen, mut open) = (HashSet::new(), VecDeque::from([first]));
    while let Some(world) = open.pop_front()
        && seen.len() < STATES
    {
        for mut next in world.next() {
            let held = next.held();
            assert!(held.len() <= 1, "{held:?} are held at a time: {world:#?} goes on as {next:#?}");
            if let Some(token) = held.first() {
                assert!(*token >= next.highest, "{token} comes after {}: {next:#?}", next.highest);
                next.highest = *token;
            }
            // What has no effect any more makes no difference.
            let now = next.now;
            next.wires.retain(|sent| match sent {
                Sent::Question { lease, .. } => *lease == next.places.lease,
                Sent::Answer { at, .. } => *at + LEASE * LASTS > now,
            });
            while next.wires.len() > WIRES {
                let oldest = next.wires.iter().min_by_key(|sent| sent.at()).copied();
                oldest.into_iter().for_each(|sent| _ = next.wires.remove(&sent));
            }
            if seen.insert(next.clone()) {
                open.push_back(next);
            }
        }
    }
    assert!(seen.len() >= STATES || open.is_empty(), "{} states", seen.len());
}
