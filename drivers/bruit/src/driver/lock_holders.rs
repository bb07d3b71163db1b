//! The callers that ask the leader for the holder of a lock.

use std::time::Duration;

use bruit_core::locks::{LockQueue, LockState};
use bruit_core::{Command, Event, NodeId, Outbox, Rejected};

use super::Driver;
use crate::base::oneshot::Call;
use crate::error::lock_wait::LockWait;

/// How long a caller waits for the leader before it asks again, and how often it asks.
pub(crate) const HOLDER_TIMEOUT: Duration = Duration::from_millis(500);
pub(crate) const HOLDER_ATTEMPTS: usize = 10;

/// The holder of a lock, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockHolder {
    /// The member that holds the lock.
    pub member: NodeId,
    /// The fencing token of its grant.
    pub token: u64,
}

impl Driver {
    /// Explains why no leader has named a holder.
    pub(crate) fn holder_wait(&self) -> LockWait {
        let waiting = Some(LockState::Waiting { holder: None });
        LockWait::of(self.node(), &self.monitoring.voters, "", waiting, self.clock().now())
    }

    /// Sends one request, which may be lost.
    pub(crate) fn ask_for_holder(
        &mut self,
        name: &str,
        out: &mut Outbox,
    ) -> Call<Option<LockHolder>, Rejected> {
        let (sender, call) = Call::channel();
        self.callers.lock_holders.retain(|(_, sender)| !sender.is_abandoned());
        self.callers.lock_holders.push((name.to_owned(), sender));

        match self.step(Event::Command(Command::ListLocks { from: name.to_owned(), skip: 0 }), out) {
            Some(Ok(_)) => call,
            Some(Err(rejected)) => Call::failed(rejected),
            None => Call::failed(Rejected::Stopped),
        }
    }

    /// Handles the list of locks that starts at `name`.
    pub(super) fn on_lock_list(&mut self, name: &str, lines: &[LockQueue]) {
        let mut own = lines.iter().filter(|line| line.name == name);
        let holder = own.find_map(|line| Some(LockHolder { member: line.member, token: line.token? }));
        for (_, sender) in self.callers.lock_holders.extract_if(.., |(asked, _)| asked == name) {
            sender.send(Ok(holder));
        }
    }
}
