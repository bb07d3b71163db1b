//! Decides which of several processes with the same id survives (rules A1, A2b, A2c and A3). This logic is
//! independent of the wire format, the table and the clock.
//!
//! An update about this node's id is *signed* if it identifies the process that had that incarnation (a
//! header, a record, an Accused with a boot), and otherwise *unsigned*. An update never stops a process. A
//! process stops only when a duplicate with a smaller rank responds to its pending challenge
//! ([`Identity::on_claim`]).
//!
//! ```text
//!        update about another process        a clone was detected
//! idle ──────────────────────────► challenging ◄───────────── quiet (for CHALLENGE_TIMEOUT_MAX)
//!    ▲                              │  │  │
//!    │  receives its own challenge  │  │  └── a claim with a smaller rank ──► stops
//!    ├──────────────────────────────┘  │
//!    └── timeout: takes a higher epoch ┘
//! ```
//!
//! `model` explores all orders in which these functions can be called.

use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;
use smallvec::SmallVec;

use crate::api::boot::{EPOCH_RANDOM_BITS, PLAUSIBLE_EPOCH_END};
use crate::base::id::{Incarnation, MemberState, Rank};
use crate::base::time::{Time, nanos};
use crate::transport::reconcile::Peer;

#[cfg(test)]
mod tests;

/// The longest supported round trip, and the timeout of the first challenge to a process. That process has
/// usually exited, and its successor should not wait longer.
pub(in crate::membership::swim) const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of every other challenge. A relayed challenge takes two round trips.
///
/// It must not grow with the round trip, because it also limits how long after its exit a process can stop
/// another one.
const CHALLENGE_TIMEOUT_MAX: Duration = CHALLENGE_TIMEOUT.saturating_mul(2);
/// The minimum interval between periodic self-challenges.
const SELF_CHALLENGE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of transmissions of a challenge within one timeout.
const CHALLENGE_ATTEMPTS: u8 = 3;
/// The interval between the transmissions of a challenge.
const CHALLENGE_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of challenges to an unresponsive duplicate, which take one minute. This process then
/// takes a higher epoch than the duplicate's.
const CHALLENGE_ROUNDS_MAX: u16 = 30;
/// The placeholder boot number for an update that does not identify its process.
const UNKNOWN_BOOT: u64 = 0;
/// The maximum number of duplicate processes that are remembered.
const DUPLICATES_MAX: usize = 4;
/// An epoch is plausible if it exceeds this process's first epoch by at most this margin: ten years in
/// nanoseconds.
const TEN_YEARS: u64 = 320_000_000_000_000_000;
/// An epoch at most this far above a member's stored epoch is always plausible.
const EPOCH_STEP_MAX: u64 = 1 << 32;
/// Each jump above the same duplicate makes the next challenge last this many times longer.
const CHALLENGE_BACKOFF_FACTOR: u16 = 4;

/// Where a duplicate process can be contacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Route {
    /// The duplicate's address.
    pub(in crate::membership::swim) addr: Option<SocketAddr>,
    /// The member that reported the duplicate, and can relay a challenge to it.
    pub(in crate::membership::swim) via: Option<Peer>,
}

/// An update about this node's id, with the boot number of the process that it concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::membership::swim) struct UpdateWithBoot {
    pub(in crate::membership::swim) boot: u64,
    pub(in crate::membership::swim) incarnation: Incarnation,
    /// The process's priority in an id conflict. Present only if the update is a record.
    pub(in crate::membership::swim) rank: Option<Rank>,
    /// The process's state according to the update's sender.
    pub(in crate::membership::swim) state: MemberState,
    /// Whether the update is a record that differs from the current local record.
    pub(in crate::membership::swim) differs: bool,
    pub(in crate::membership::swim) route: Route,
}

/// The reaction to an update about this node's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::membership::swim) enum Reaction {
    /// No reaction is needed.
    Nothing,
    /// The process refutes the accusation with its next incarnation.
    Refute,
    /// The process moves to an epoch after the given incarnation's epoch.
    Jump(Incarnation),
    /// A duplicate process is running, but loses the id conflict. If `above` is present, this process raises
    /// its incarnation beyond that value.
    Outrank { duplicate: u64, above: Option<Incarnation> },
    /// This process has a clone, or is no longer at its advertised address. It takes a new boot number and a
    /// rank that loses to `below`.
    Reseed { reported: Incarnation, below: Option<Rank>, route: Route },
    /// A duplicate with a smaller rank is running, so this process stops.
    Stop { duplicate: u64 },
}

/// The reaction to a challenge for this node's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::membership::swim) enum Answer {
    /// The process claims the id.
    Claim,
    /// The process has received its own challenge.
    Own(Reaction),
}

/// The next step of a pending challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::membership::swim) enum Step {
    /// Wait until this time.
    Sleep(Time),
    /// Send the challenge.
    Ask { nonce: u64, route: Route },
    /// The challenge has timed out. Take a higher epoch than that of this incarnation.
    Jump(Incarnation),
    /// No challenge is pending.
    Done,
}

/// A challenge to a duplicate process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct IdChallenge {
    /// The duplicate's boot number.
    duplicate: u64,
    /// The highest incarnation that has been reported for another process during this challenge.
    reported: Incarnation,
    route: Route,
    /// The challenge's nonce, or 0 before it is sent.
    nonce: u64,
    /// The number of transmissions with this nonce.
    sent: u8,
    /// How many times to repeat the challenge if there is no response.
    repeats_left: u16,
    /// How long a response to each nonce counts.
    timeout: Duration,
    due: Time,
    /// Whether the challenge was also sent in response to a datagram from the duplicate.
    is_sent_as_response: bool,
}

impl IdChallenge {
    /// Returns whether the challenge also goes to an address other than the local address `addr`.
    fn has_remote_target(&self, addr: SocketAddr) -> bool {
        self.is_sent_as_response || self.route.addr.is_some_and(|other| other != addr)
    }
}

/// A challenge that this process sends to the address that other members store for its id. It shows whether
/// that address still leads to this process (rule A2c).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct SelfChallenge {
    nonce: u64,
    until: Time,
}

/// A duplicate process, and how often this process has taken a higher epoch because a challenge to that
/// duplicate timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Duplicate {
    boot: u64,
    jumps: u8,
}

/// This process's incarnation, rank and pending challenges.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Identity {
    incarnation: Incarnation,
    rank: Rank,
    /// Whether this process's priority in id conflicts (its rank) may still change. It is fixed once another
    /// process could know it.
    is_rank_provisional: bool,
    /// The epoch in which the process started, which determines the highest plausible epoch. It never
    /// changes, so that forged epochs cannot raise that limit step by step (rule A3).
    first_epoch: u64,
    /// The first incarnation after the latest rejoin. Earlier incarnations had a different boot number.
    rejoined: Incarnation,
    challenge: Option<IdChallenge>,
    self_challenge: Option<SelfChallenge>,
    /// The recent duplicate processes, oldest first, each with how often it made this process raise its
    /// epoch.
    duplicates: SmallVec<Duplicate, DUPLICATES_MAX>,
}

impl Identity {
    /// Creates the identity of a process that starts in `epoch` and has not claimed its id yet.
    pub(in crate::membership::swim) fn new(epoch: u64, boot: u64) -> Self {
        Self {
            incarnation: Incarnation::first(epoch),
            rank: Rank { seniority: epoch, draws: 0, boot },
            is_rank_provisional: true,
            first_epoch: epoch,
            rejoined: Incarnation::NONE,
            challenge: None,
            self_challenge: None,
            duplicates: SmallVec::new(),
        }
    }

    pub(in crate::membership::swim) const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    pub(in crate::membership::swim) const fn rank(&self) -> Rank {
        self.rank
    }

    /// Returns whether `epoch` is plausible for a member whose stored epoch is `stored`, which is 0 for a new
    /// member (rule A3).
    pub(in crate::membership::swim) fn is_plausible(&self, epoch: u64, stored: u64) -> bool {
        epoch <= stored.saturating_add(EPOCH_STEP_MAX)
            || epoch <= self.first_epoch.max(PLAUSIBLE_EPOCH_END).saturating_add(TEN_YEARS)
    }

    /// Sets this process's seniority when it claims the id. The lower seniority wins an id conflict. It is
    /// the current epoch, unless reports about earlier processes have determined it.
    pub(in crate::membership::swim) fn init_seniority(&mut self, determined: Option<u64>) {
        self.rank.seniority = determined.unwrap_or(self.incarnation.epoch).min(Incarnation::EPOCH_END);
    }

    /// Finalises this process's priority in id conflicts (its rank) at its first contact with another
    /// process. Returns whether the rank changed (rule A2b).
    ///
    /// The time spent `alone` earns no seniority. If that member reports that a live process has the id,
    /// `holder` is that process's seniority. This process then loses to the holder, regardless of their
    /// clocks.
    pub(in crate::membership::swim) fn on_first_contact(
        &mut self,
        alone: Duration,
        holder: Option<u64>,
    ) -> bool {
        if !core::mem::take(&mut self.is_rank_provisional) {
            return false;
        }

        let before = self.rank.seniority;
        let below_holder = holder.map_or(0, |holder| holder.saturating_add(1));
        self.rank.seniority =
            before.saturating_add(nanos(alone)).max(below_holder).min(Incarnation::EPOCH_END);
        self.rank.seniority != before
    }

    /// Takes a new boot number for a rejoin, without changing the seniority.
    pub(in crate::membership::swim) fn renew(&mut self, boot: u64) {
        self.rejoined = self.incarnation;
        self.rank.boot = boot;
        self.cancel_challenges();
    }

    /// Cancels all pending challenges.
    pub(in crate::membership::swim) fn cancel_challenges(&mut self) {
        self.challenge = None;
        self.self_challenge = None;
    }

    /// Takes the next incarnation, with a changed record.
    pub(in crate::membership::swim) fn advance(&mut self) {
        self.incarnation = self.incarnation.next();
    }

    /// Takes the next incarnation, with the same record.
    pub(in crate::membership::swim) fn refute(&mut self) {
        self.incarnation = self.incarnation.refuted();
    }

    /// Moves to an epoch above `reported`, with random low bits. Returns false if there is no such epoch.
    pub(in crate::membership::swim) fn jump_epoch(&mut self, reported: Incarnation, random: u64) -> bool {
        let random = random & ((1 << EPOCH_RANDOM_BITS) - 1);
        let next = Incarnation::first(reported.epoch.max(self.incarnation.epoch) + 1 + random);
        if next.is_sane() {
            self.incarnation = next;
        }
        next.is_sane()
    }

    /// Decides how to react to an update about this node's id that does not identify a process.
    ///
    /// Until this process `has_joined`, it has published nothing that could be accused, so the update
    /// concerns a predecessor. Afterwards, a report that the id is alive at a higher incarnation may concern
    /// a running process, which is challenged first. So may a suspicion, once a challenge has timed out: a
    /// duplicate on a lossy link is suspected in every epoch, and must not bypass the backoff.
    pub(in crate::membership::swim) fn on_update_without_boot(
        &mut self,
        reported: Incarnation,
        state: MemberState,
        has_joined: bool,
        now: Time,
    ) -> Reaction {
        let is_accusation = state != MemberState::Alive;
        let may_be_running = !is_accusation || (state.is_live() && self.jumps_above(UNKNOWN_BOOT) > 0);

        if reported > self.incarnation && has_joined && may_be_running {
            self.start_challenge(UNKNOWN_BOOT, reported, Route::default(), now);
            Reaction::Nothing
        } else if reported > self.incarnation {
            Reaction::Jump(reported)
        } else if !is_accusation || reported < self.incarnation {
            Reaction::Nothing
        } else if has_joined {
            Reaction::Refute
        } else {
            Reaction::Jump(reported)
        }
    }

    /// Decides how to react to an update about this node's id that identifies a process. `addr` is this
    /// process's address.
    pub(in crate::membership::swim) fn on_update_with_boot(
        &mut self,
        update: UpdateWithBoot,
        addr: SocketAddr,
        now: Time,
    ) -> Reaction {
        let UpdateWithBoot { boot, incarnation, rank, state, differs, route } = update;
        if boot == self.rank.boot {
            // One process never publishes two different records with the same version, so such a pair reveals
            // a clone.
            let is_conflicting = differs && incarnation.published() == self.incarnation.published();
            return if incarnation > self.incarnation || is_conflicting {
                Reaction::Reseed { reported: incarnation, below: None, route }
            } else if state != MemberState::Alive && incarnation == self.incarnation {
                Reaction::Refute
            } else {
                Reaction::Nothing
            };
        }

        if incarnation.epoch < self.incarnation.epoch || incarnation < self.rejoined {
            return Reaction::Nothing;
        }

        // A process that is considered gone is not challenged. If it is still running, it challenges this
        // process.
        if !state.is_live() {
            return Reaction::Jump(incarnation);
        }

        // A duplicate with a greater rank loses the conflict, so it needs no challenge. The exception is a
        // duplicate at this node's own address: a challenge must show whether it has exited, or whether this
        // process is a clone that runs elsewhere.
        if route.addr != Some(addr) && rank.is_some_and(|rank| self.rank < rank) {
            return Reaction::Jump(incarnation);
        }

        self.start_challenge(boot, incarnation, route, now);
        Reaction::Nothing
    }

    /// Starts a challenge to the process `duplicate`, or updates the pending challenge.
    fn start_challenge(&mut self, duplicate: u64, reported: Incarnation, route: Route, now: Time) {
        if let Some(challenge) = &mut self.challenge {
            challenge.reported = challenge.reported.max(reported);
            challenge.route.addr = route.addr.or(challenge.route.addr);
            challenge.route.via = route.via.or(challenge.route.via);
            return;
        }

        // A duplicate that keeps raising its epoch above this process's is running, although challenges do
        // not reach it. Wait exponentially longer before raising the local epoch again.
        let jumps = self.jumps_above(duplicate);
        let rounds =
            CHALLENGE_BACKOFF_FACTOR.saturating_pow(jumps.into()).div_ceil(2).min(CHALLENGE_ROUNDS_MAX);
        let timeout = if jumps == 0 { CHALLENGE_TIMEOUT } else { CHALLENGE_TIMEOUT_MAX };
        self.challenge = Some(IdChallenge {
            duplicate,
            reported,
            route,
            nonce: 0,
            sent: 0,
            repeats_left: rounds - 1,
            timeout,
            due: now,
            is_sent_as_response: false,
        });
    }

    /// Returns the pending challenge's nonce, and records that it is sent in response to the duplicate's
    /// datagram.
    pub(in crate::membership::swim) fn respond_with_nonce(&mut self) -> Option<u64> {
        let challenge = self.challenge.as_mut().filter(|challenge| challenge.nonce != 0)?;
        challenge.is_sent_as_response = true;
        Some(challenge.nonce)
    }

    /// Advances the pending challenge. `nonce` must be a fresh random number.
    pub(in crate::membership::swim) fn step(&mut self, now: Time, nonce: u64) -> Step {
        let Some(challenge) = &mut self.challenge else { return Step::Done };
        if now < challenge.due {
            return Step::Sleep(challenge.due);
        }

        if challenge.sent == CHALLENGE_ATTEMPTS && challenge.repeats_left > 0 {
            challenge.sent = 0;
            challenge.repeats_left -= 1;
        }
        if challenge.sent < CHALLENGE_ATTEMPTS {
            if challenge.sent == 0 {
                challenge.nonce = nonce.max(1);
            }
            challenge.sent += 1;
            // The rest of the timeout is reserved for the response to the last transmission.
            challenge.due = now
                + if challenge.sent < CHALLENGE_ATTEMPTS {
                    CHALLENGE_INTERVAL
                } else {
                    challenge.timeout - CHALLENGE_INTERVAL * (CHALLENGE_ATTEMPTS - 1).into()
                };
            return Step::Ask { nonce: challenge.nonce, route: challenge.route };
        }

        let IdChallenge { duplicate, reported, .. } = *challenge;
        self.challenge = None;
        if reported.epoch < self.incarnation.epoch {
            return Step::Done;
        }
        self.count_jump(duplicate);
        Step::Jump(reported)
    }

    /// Returns how often a timeout has made this process move above the process `boot`.
    ///
    /// An unidentified process may be any duplicate. A separate count for it would restart the backoff
    /// whenever signed and unsigned reports of one duplicate alternate.
    fn jumps_above(&self, boot: u64) -> u8 {
        let may_be_same =
            |known: &&Duplicate| known.boot == boot || [known.boot, boot].contains(&UNKNOWN_BOOT);
        self.duplicates.iter().filter(may_be_same).map(|known| known.jumps).max().unwrap_or(0)
    }

    /// Records a move above the process `boot`, which takes over the count of the unidentified process.
    fn count_jump(&mut self, boot: u64) {
        let jumps = self.jumps_above(boot);
        self.duplicates.retain(|known| ![boot, UNKNOWN_BOOT].contains(&known.boot));
        if self.duplicates.len() == DUPLICATES_MAX {
            self.duplicates.remove(0);
        }
        self.duplicates.push(Duplicate { boot, jumps: jumps.saturating_add(1) });
    }

    /// Starts a challenge to the address that other members have for this id. Returns `None` while another
    /// challenge is open.
    pub(in crate::membership::swim) fn challenge_self(&mut self, now: Time, nonce: u64) -> Option<u64> {
        if self.challenge.is_some() {
            return None;
        }
        let nonce = nonce.max(1);
        self.self_challenge = Some(SelfChallenge { nonce, until: now + CHALLENGE_TIMEOUT_MAX });
        Some(nonce)
    }

    /// Returns whether this process has challenged itself within [`SELF_CHALLENGE_INTERVAL`].
    pub(in crate::membership::swim) fn has_recent_self_challenge(&self, now: Time) -> bool {
        self.self_challenge
            .is_some_and(|ask| now + CHALLENGE_TIMEOUT_MAX < ask.until + SELF_CHALLENGE_INTERVAL)
    }

    fn is_self_challenge(&self, nonce: u64, now: Time) -> bool {
        self.self_challenge.is_some_and(|ask| ask.nonce == nonce && now < ask.until)
    }

    /// Decides how to respond to a challenge for this node's id. `addr` is the address of this process.
    pub(in crate::membership::swim) fn on_id_challenge(
        &mut self,
        nonce: u64,
        addr: SocketAddr,
        now: Time,
    ) -> Answer {
        // The response reveals this process's rank, possibly to a clone, so the rank must not change
        // afterwards.
        self.is_rank_provisional = false;
        if self.is_self_challenge(nonce, now) {
            return Answer::Own(Reaction::Nothing);
        }

        let Some(challenge) = self.challenge.filter(|own| own.nonce != 0 && own.nonce == nonce) else {
            return Answer::Claim;
        };

        // The challenge may have come back only because the relaying member's record is outdated. Keep
        // waiting if the duplicate was also challenged at another address, or has shown that it runs by
        // moving above this process again.
        let is_above = challenge.reported.epoch >= self.incarnation.epoch;
        let is_above_again = is_above && self.jumps_above(challenge.duplicate) > 0;
        if challenge.has_remote_target(addr) || (is_above_again && challenge.route.addr.is_none()) {
            return Answer::Own(Reaction::Nothing);
        }

        // This process now has the duplicate's last known address, so the duplicate has exited.
        self.challenge = None;
        Answer::Own(if is_above { Reaction::Jump(challenge.reported) } else { Reaction::Nothing })
    }

    /// Handles the response of a process that uses this node's id.
    ///
    /// `route` is the route by which the response arrived, and `addr` is this process's address.
    pub(in crate::membership::swim) fn on_claim(
        &mut self,
        nonce: u64,
        rank: Rank,
        route: Route,
        addr: SocketAddr,
        now: Time,
    ) -> Reaction {
        let matched = self.challenge.filter(|challenge| challenge.nonce != 0 && challenge.nonce == nonce);
        if matched.is_none() && !self.is_self_challenge(nonce, now) {
            return Reaction::Nothing;
        }

        if rank.boot != self.rank.boot && rank < self.rank {
            return Reaction::Stop { duplicate: rank.boot };
        }
        if rank.boot == self.rank.boot || route.addr == Some(addr) {
            let reported =
                matched.map_or(self.incarnation, |challenge| challenge.reported.max(self.incarnation));
            return Reaction::Reseed { reported, below: Some(rank), route };
        }

        if matched.is_some() {
            self.challenge = None;
        }
        let above = matched
            .map(|challenge| challenge.reported)
            .filter(|reported| reported.epoch >= self.incarnation.epoch);
        Reaction::Outrank { duplicate: rank.boot, above }
    }

    /// Takes a new boot number, and a rank that loses to both the previous rank and `below`. The process then
    /// waits for [`CHALLENGE_TIMEOUT_MAX`], so that no Claim with its old rank still counts, and challenges
    /// the old boot number.
    pub(in crate::membership::swim) fn reseed(
        &mut self,
        boot: u64,
        below: Option<Rank>,
        route: Route,
        now: Time,
    ) {
        let duplicate = self.rank.boot;
        let Rank { seniority, draws, .. } = below.unwrap_or(self.rank);
        self.rank.boot = boot;
        self.rank.seniority = self.rank.seniority.max(seniority);
        self.rank.draws = self.rank.draws.max(draws).saturating_add(1);

        self.self_challenge = None;
        self.challenge = Some(IdChallenge {
            duplicate,
            reported: Incarnation::default(),
            route,
            nonce: 0,
            sent: 0,
            repeats_left: 0,
            timeout: CHALLENGE_TIMEOUT_MAX,
            due: now + CHALLENGE_TIMEOUT_MAX,
            is_sent_as_response: false,
        });
    }

    /// Cancels and repeats all open challenges, because their responses may have been queued while this
    /// process was paused.
    pub(in crate::membership::swim) fn restart_challenges(&mut self) {
        self.self_challenge = None;
        if let Some(challenge) = &mut self.challenge {
            challenge.nonce = 0;
            challenge.sent = 0;
        }
    }
}
