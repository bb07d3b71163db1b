//! Detects an application that keeps simulated time from advancing.
//!
//! A callback has no result, so a loop ends in a panic, which the runner converts to a violation.

use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use core::time::Duration;

use bruit_core::{Notice, Time};

/// The maximum number of wake-ups within [`WAKE_WINDOW`].
const WAKES_MAX: u32 = 10_000;
const WAKE_WINDOW: Duration = Duration::from_millis(1);

/// The maximum number of notices that follow from an application's reactions to its own reactions, after one
/// input. An input and the reactions to its notices may cause any number, because they cannot repeat.
const FEEDBACK_MAX: usize = 20_000;

/// A loop of broadcasts fills the node's queue before it reaches [`FEEDBACK_MAX`], and resumes whenever there
/// is room. A broadcast that is rejected as busy after this many rounds of reactions therefore counts as a
/// loop.
const FLOOD_ROUNDS: u32 = 6;

const WAKE_LOOP: &str = "keeps requesting an immediate wake-up";
const NOTICE_LOOP: &str = "keeps causing the notices to which it reacts";

/// Returns whether a panic's message reports a busy loop.
pub(super) fn is_reported_by(message: &str) -> bool {
    message.contains(WAKE_LOOP) || message.contains(NOTICE_LOOP)
}

/// Counts the wake-ups in the current [`WAKE_WINDOW`].
pub(super) struct Wakes {
    since: Time,
    count: u32,
}

impl Wakes {
    pub(super) const NONE: Self = Self { since: Time::ZERO, count: 0 };

    /// Panics if the application wakes so often that simulated time barely advances.
    pub(super) fn count(&mut self, now: Time, app: &str) {
        if now.since(self.since) >= WAKE_WINDOW {
            *self = Self { since: now, count: 0 };
        }
        self.count += 1;
        assert!(
            self.count <= WAKES_MAX,
            "{app} {WAKE_LOOP}: {WAKES_MAX} times in {WAKE_WINDOW:?} (`Context::wake_in`)"
        );
    }
}

/// What a callback has done to its node. The backend records it while a `Context` borrows that backend.
#[derive(Default)]
pub(super) struct Effects {
    notices: AtomicUsize,
    has_met_back_pressure: AtomicBool,
}

impl Effects {
    pub(super) fn add_notices(&self, count: usize) {
        self.notices.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn add_back_pressure(&self) {
        self.has_met_back_pressure.store(true, Ordering::Relaxed);
    }

    fn take(&self) -> (usize, bool) {
        (self.notices.swap(0, Ordering::Relaxed), self.has_met_back_pressure.swap(false, Ordering::Relaxed))
    }
}

/// Follows the notices of one input. They arrive in rounds: the reactions to one round cause the next.
pub(super) struct Reactions<'a> {
    effects: &'a Effects,
    round: u32,
    left_in_round: usize,
    next_round: usize,
    /// The notices that the reactions have caused since the first round.
    feedback: usize,
}

impl<'a> Reactions<'a> {
    /// Starts with the notices that `effects` has recorded so far.
    pub(super) fn new(effects: &'a Effects) -> Self {
        let (notices, _) = effects.take();
        Self { effects, round: 1, left_in_round: notices, next_round: 0, feedback: 0 }
    }

    /// Calls `deliver` with the next notice. Panics if the application's reaction continues a loop.
    pub(super) fn watch(&mut self, app: &str, notice: Notice<'_>, deliver: impl FnOnce(Notice<'_>)) {
        if self.left_in_round == 0 {
            self.round += 1;
            self.left_in_round = core::mem::take(&mut self.next_round);
        }
        self.left_in_round = self.left_in_round.saturating_sub(1);

        let is_suspect = self.feedback >= FEEDBACK_MAX || self.round > FLOOD_ROUNDS;
        let text = if is_suspect { format!("{notice:?}") } else { String::new() };
        deliver(notice);
        let (caused, has_met_back_pressure) = self.effects.take();

        // Several kinds of notice may be queued, so wait for one that continues the loop.
        let is_endless = self.feedback >= FEEDBACK_MAX && caused > 0;
        let is_flood = self.round > FLOOD_ROUNDS && has_met_back_pressure;
        assert!(
            !is_endless && !is_flood,
            "{app} {NOTICE_LOOP}: `Notice::{}` still repeats after {} notices at one instant. A member's own \
             writes and broadcasts cause notices too, so react only to a real change",
            text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default(),
            self.feedback
        );

        self.next_round += caused;
        if self.round > 1 {
            self.feedback += caused;
        }
    }
}
