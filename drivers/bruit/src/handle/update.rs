//! The caller's side of an update of a register. The driver combines it with the member's other updates of that key.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::{RegisterError as ErrorKind, RegisterRequest, RegisterState};
use bruit_core::{Time, Version};

use crate::driver::{Application, Offer, Progress, ProgressCall, Terms};
use crate::error::register::RegisterError;
use crate::handle::shared::{Shared, WakeUp};

/// What the caller of an update must do next.
pub(crate) enum Next {
    Change(Offer),
    Wait(ProgressCall),
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Waiting,
    /// A turn has read this version, and has invited the caller.
    Invited(Option<Version>),
    Committed,
}

/// One update. Dropping it frees its place in the turns of its key.
#[derive(Debug)]
pub(crate) struct Update<'a, W: WakeUp> {
    shared: &'a Shared<W>,
    key: Arc<str>,
    application: Application,
    phase: Phase,
    conflicts: u32,
    last_conflict: Option<ErrorKind>,
    /// The time from which a conflict ends the update.
    gives_up_at: Option<Time>,
}

impl<'a, W: WakeUp> Update<'a, W> {
    pub(super) fn new(shared: &'a Shared<W>, key: &str, terms: Terms, within: Option<Duration>) -> Self {
        let mut driver = shared.lock();
        let deadline = within.map(|within| driver.clock().now() + within.min(driver.register_timeout()));
        let application = Application { id: driver.next_update_id(), terms, deadline, misses: 0 };

        let (key, phase) = (key.into(), Phase::Waiting);
        Self { shared, key, application, phase, conflicts: 0, last_conflict: None, gives_up_at: None }
    }

    /// Returns the value to change if it is this update's turn, and otherwise applies for one.
    ///
    /// # Errors
    /// The update has missed its turns for `registers.timeout`, or until its own deadline.
    pub(crate) fn next_step(&mut self) -> Result<Next, RegisterError> {
        if let Phase::Invited(version) = self.phase {
            if self.is_overdue() {
                let message =
                    "registers unavailable: the update's time has ended before it wrote; allow more time";
                return Err(RegisterError::new(
                    ErrorKind::Unavailable(RegisterState::KeyBacklog),
                    message.to_owned(),
                ));
            }

            let offer = self.shared.lock().update_offer(&self.key, self.application.id);
            if let Some(offer) = offer {
                return Ok(Next::Change(offer));
            }

            self.application.misses = self.application.misses.saturating_add(1);
            self.on_conflict(ErrorKind::Conflict { version })?;
        }

        self.phase = Phase::Waiting;
        Ok(Next::Wait(
            self.shared.change(|driver, out| driver.apply_for_turn(&self.key, self.application, out)),
        ))
    }

    /// Passes a new value through, unless it is too long for the key.
    ///
    /// # Errors
    /// The key and the value exceed the limit of a register.
    pub(crate) fn check<V: AsRef<[u8]>, E: From<RegisterError>>(&self, value: V) -> Result<V, E> {
        match RegisterRequest::put(&*self.key, value.as_ref()).validate() {
            Ok(()) => Ok(value),
            Err(rejected) => Err(RegisterError::from(ErrorKind::Rejected(rejected)).into()),
        }
    }

    /// Submits the result of the change, or `None` if it has failed. Returns `None` if the offer is outdated.
    pub(crate) fn propose(&mut self, offer: &Offer, value: Option<&[u8]>) -> Option<ProgressCall> {
        let caller = self.application;
        let call =
            self.shared.change(|driver, out| driver.propose_update(&self.key, caller, offer, value, out))?;
        self.phase = Phase::Waiting;
        Some(call)
    }

    /// Handles the result of a wait. Returns whether the proposal is committed.
    ///
    /// # Errors
    /// The update has failed.
    pub(crate) fn on_progress(
        &mut self,
        progress: Result<Progress, RegisterError>,
    ) -> Result<bool, RegisterError> {
        match progress {
            Ok(Progress::Invited(version)) => self.phase = Phase::Invited(version),
            Ok(Progress::Committed) => self.phase = Phase::Committed,
            Ok(Progress::Retry) => {}
            Ok(Progress::RetryAlone) => self.application.terms.alone = Some(self.application.id),
            Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => {
                self.on_conflict(error.kind().clone())?;
            }
            // The pauses after the conflicts have used up the time.
            Err(error) if *error.kind() == ErrorKind::Unavailable(RegisterState::KeyBacklog) => {
                return Err(self
                    .last_conflict
                    .take()
                    .map_or(error, |conflict| self.conflict_error(conflict)));
            }
            Err(error) => return Err(error),
        }
        Ok(matches!(self.phase, Phase::Committed))
    }

    fn is_overdue(&self) -> bool {
        self.application.deadline.is_some_and(|deadline| deadline <= self.shared.lock().clock().now())
    }

    fn on_conflict(&mut self, conflict: ErrorKind) -> Result<(), RegisterError> {
        self.conflicts = self.conflicts.saturating_add(1);

        // The default time counts from the first conflict, so that a preceding failover does not use it up.
        let driver = self.shared.lock();
        let now = driver.clock().now();
        let gives_up_at = *self.gives_up_at.get_or_insert(now + driver.register_timeout());
        if now >= self.application.deadline.unwrap_or(gives_up_at) {
            return Err(self.conflict_error(conflict));
        }

        self.last_conflict = Some(conflict);
        Ok(())
    }

    fn conflict_error(&self, conflict: ErrorKind) -> RegisterError {
        let message = format!(
            "conflict: other writes intervened in all {} attempts of the update, which changed nothing; retry \
             later, or update the register under a lock",
            self.conflicts
        );
        RegisterError::new(conflict, message)
    }
}

impl<W: WakeUp> Drop for Update<'_, W> {
    fn drop(&mut self) {
        if !matches!(self.phase, Phase::Committed) {
            self.shared.change(|driver, out| driver.leave_turns(&self.key, self.application.id, out));
        }
    }
}
