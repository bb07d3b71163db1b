//! An exhaustive model of the channel and the at-most-once rule (rules J2 and J4).
//!
//! One request of two pieces goes to one of two owners. The network keeps every frame for ever, and may deliver
//! it at any time, which covers loss, duplicates and reordering. Owners gain and lose the shard at will, and
//! restart. Either side may be copied from a snapshot, and the copy then takes a new boot number.
//!
//! The request must be taken at most once, and never if its sender has reported it as unhandled.

use std::collections::BTreeSet;
use std::vec::Vec;

/// The sender stops after this many attempts.
const ATTEMPTS: u8 = 3;

/// A rule that the model leaves out, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    AcceptsDuplicates,
    ForgetsPiecesOfLiveSender,
    IgnoresReceiverBoot,
    ResendsAfterTimeout,
    ReportsSentRequestAsUnhandled,
    HandsBackTakenRequest,
    CopyKeepsWaitingRequests,
    CopyKeepsUnsentRequests,
}

/// An attempt has the pieces `2 * attempt` and `2 * attempt + 1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Frame {
    Piece { owner: usize, boot: u8, number: u8 },
    Moved { attempt: u8 },
    Expired { attempt: u8 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    Waiting,
    Sending { owner: usize, boot: u8, sent: u8 },
    Unhandled,
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Owner {
    boot: u8,
    /// One bit for each accepted piece.
    accepted: u8,
    waiting: Option<u8>,
    taken: Option<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    sender: Sender,
    attempt: u8,
    owners: [Owner; 2],
    network: BTreeSet<Frame>,
    takes: u8,
    /// Whether a process was restarted or copied. One such fault is enough to break each rule.
    has_fault: bool,
}

impl State {
    const fn is_safe(&self) -> bool {
        self.takes <= if matches!(self.sender, Sender::Unhandled) { 0 } else { 1 }
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    const fn start_again(&mut self) {
        self.attempt += 1;
        self.sender = if self.attempt < ATTEMPTS { Sender::Waiting } else { Sender::Unhandled };
    }

    fn sender_steps(&self, flaw: Option<Flaw>, next: &mut Vec<Self>) {
        let attempt = self.attempt;
        match self.sender {
            Sender::Waiting => {
                next.push(self.with(|state| state.sender = Sender::Unhandled));
                for (owner, Owner { boot, .. }) in self.owners.into_iter().enumerate() {
                    next.push(self.with(|state| state.sender = Sender::Sending { owner, boot, sent: 0 }));
                }
            }
            Sender::Sending { owner, boot, sent } => {
                if sent < 2 {
                    next.push(self.with(|state| {
                        state.network.insert(Frame::Piece { owner, boot, number: 2 * attempt + sent });
                        state.sender = Sender::Sending { owner, boot, sent: sent + 1 };
                    }));
                }

                let has_moved = self.network.contains(&Frame::Moved { attempt });
                if sent < 2 || has_moved || flaw == Some(Flaw::ResendsAfterTimeout) && attempt == 0 {
                    next.push(self.with(Self::start_again));
                }

                let has_expired = self.network.contains(&Frame::Expired { attempt });
                if sent < 2 || has_expired || flaw == Some(Flaw::ReportsSentRequestAsUnhandled) {
                    next.push(self.with(|state| state.sender = Sender::Unhandled));
                }
                next.push(self.with(|state| state.sender = Sender::Ended));
            }
            Sender::Unhandled | Sender::Ended => {}
        }

        // The model follows the copy. Its original goes on, and its request is taken.
        if self.sender == Sender::Waiting && !self.has_fault && self.takes == 0 {
            next.push(self.with(|state| {
                state.has_fault = true;
                state.takes += 1;
                if flaw != Some(Flaw::CopyKeepsUnsentRequests) {
                    state.sender = Sender::Ended;
                }
            }));
        }
    }

    fn receive_steps(&self, flaw: Option<Flaw>, next: &mut Vec<Self>) {
        for frame in &self.network {
            let Frame::Piece { owner, boot, number } = *frame else { continue };
            let is_addressed = boot == self.owners[owner].boot || flaw == Some(Flaw::IgnoresReceiverBoot);
            let is_new =
                self.owners[owner].accepted >> number & 1 == 0 || flaw == Some(Flaw::AcceptsDuplicates);

            if is_addressed && is_new {
                next.push(self.with(|state| {
                    let owner = &mut state.owners[owner];
                    owner.accepted |= 1 << number;
                    if owner.accepted >> (number ^ 1) & 1 == 1 {
                        owner.waiting = Some(number / 2);
                    }
                }));
            }
        }
    }

    fn owner_steps(&self, index: usize, flaw: Option<Flaw>, next: &mut Vec<Self>) {
        let owner = self.owners[index];
        let replaced = |owner: Owner| self.with(|state| state.owners[index] = owner);
        let dequeued = Owner { waiting: None, ..owner };

        if let Some(attempt) = owner.waiting {
            next.push(replaced(Owner { taken: Some(attempt), ..dequeued }).with(|state| state.takes += 1));
            for refusal in [Frame::Moved { attempt }, Frame::Expired { attempt }] {
                next.push(replaced(dequeued).with(|state| state.network.extend([refusal])));
            }
        }
        if let Some(attempt) = owner.taken.filter(|_| flaw == Some(Flaw::HandsBackTakenRequest)) {
            next.push(self.with(|state| state.network.extend([Frame::Moved { attempt }])));
        }
        if flaw == Some(Flaw::ForgetsPiecesOfLiveSender) {
            next.push(replaced(Owner { accepted: 0, ..owner }));
        }
        if self.has_fault {
            return;
        }

        let restarted = Owner { boot: owner.boot + 1, ..Owner::default() };
        next.push(replaced(restarted).with(|state| state.has_fault = true));

        // The model follows the copy. Its original takes the request that was waiting.
        if owner.waiting.is_some() {
            let waiting = owner.waiting.filter(|_| flaw == Some(Flaw::CopyKeepsWaitingRequests));
            next.push(replaced(Owner { boot: owner.boot + 1, waiting, ..owner }).with(|state| {
                state.has_fault = true;
                state.takes += 1;
            }));
        }
    }
}

/// Returns the number of reachable states, or the first that is unsafe.
fn explore(flaw: Option<Flaw>) -> Result<usize, State> {
    let start = State {
        sender: Sender::Waiting,
        attempt: 0,
        owners: [Owner::default(); 2],
        network: BTreeSet::new(),
        takes: 0,
        has_fault: false,
    };
    let mut seen = BTreeSet::from([start.clone()]);
    let mut frontier = std::vec![start];

    while !frontier.is_empty() {
        let mut next = Vec::new();
        for state in frontier {
            if !state.is_safe() {
                return Err(state);
            }
            state.sender_steps(flaw, &mut next);
            state.receive_steps(flaw, &mut next);
            state.owner_steps(0, flaw, &mut next);
            state.owner_steps(1, flaw, &mut next);
        }

        next.retain(|state| seen.insert(state.clone()));
        frontier = next;
    }
    Ok(seen.len())
}

#[test]
fn request_is_taken_at_most_once_and_never_after_a_refusal() {
    let states = explore(None).expect("every state is safe");
    assert!(states > 10_000, "{states} states");
}

#[test]
fn each_rule_is_needed() {
    for flaw in [
        Flaw::AcceptsDuplicates,
        Flaw::ForgetsPiecesOfLiveSender,
        Flaw::IgnoresReceiverBoot,
        Flaw::ResendsAfterTimeout,
        Flaw::ReportsSentRequestAsUnhandled,
        Flaw::HandsBackTakenRequest,
        Flaw::CopyKeepsWaitingRequests,
        Flaw::CopyKeepsUnsentRequests,
    ] {
        assert!(explore(Some(flaw)).is_err(), "{flaw:?} is harmless");
    }
}
