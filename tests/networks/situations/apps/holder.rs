//! Holds locks permanently, and requests each again after its loss.

use std::collections::BTreeSet;

use bruit_core::Command;
use bruit_core::locks::LockState;

use super::{Context, Timer};
use crate::situations::load::{Load, LoadKind};
use crate::situations::situation::whole;
use crate::situations::symptom::{Subject, Symptom};

/// All holders want this lock, so an event makes it change hands while its previous holder still runs.
pub(crate) const SINGLETON_LOCK: &str = "held/singleton";
const PREFIX: &str = "held/";

/// A node can have 1,024 locks, including those of the other loads.
const LOCKS_MAX: usize = 900;
/// The time between two first requests.
const REQUEST_INTERVAL: f64 = 0.005;
const RETRY_DELAY: f64 = 1.0;

/// The locks that only this member wants.
#[derive(Default)]
pub(super) struct Holder {
    wanted: usize,
    held: BTreeSet<String>,
}

pub(super) fn is_permanent(name: &str) -> bool {
    name.starts_with(PREFIX)
}

pub(super) fn acquire(name: String, cx: &mut Context<'_, '_>) {
    if cx.submit(Command::Lock(name.clone())).is_none() {
        cx.set_timer(RETRY_DELAY, Timer::Acquire(name));
    }
}

impl Holder {
    pub(super) fn start(&mut self, load: &Load, cx: &mut Context<'_, '_>) {
        self.wanted = whole(load.rate_per_member().ceil()).min(LOCKS_MAX);
        for number in 0..self.wanted {
            let name = format!("{PREFIX}{}/{number:016}", cx.member);
            cx.set_timer(number as f64 * REQUEST_INTERVAL, Timer::Acquire(name));
        }
        acquire(SINGLETON_LOCK.to_owned(), cx);
    }

    pub(super) fn on_lock(&mut self, name: &str, state: LockState, cx: &mut Context<'_, '_>) {
        if matches!(state, LockState::Held { .. }) && name != SINGLETON_LOCK {
            self.held.insert(name.to_owned());
        } else if matches!(state, LockState::Lost { .. }) {
            self.held.remove(name);
            cx.meter.note(format_args!("LockLost"));
            cx.set_timer(REQUEST_INTERVAL, Timer::Acquire(name.to_owned()));
        }
    }

    pub(super) fn find_missing_locks(&self, member: usize) -> Option<Symptom> {
        (self.held.len() < self.wanted).then(|| {
            let text = format!("m{member} holds {} of {}", self.held.len(), self.wanted);
            Symptom::new(Subject::Load(LoadKind::HeldLocks), text)
        })
    }
}
