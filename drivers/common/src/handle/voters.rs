//! The handles' waits for a roster change, and for the removal of this member's vote.

use std::time::Duration;
use std::{iter, thread};

use bruit_core::Backoff;
use bruit_core::quorum::{RosterChange, RosterVersion};
use bruit_core::{Answer, Command, Rejected};

use crate::handle::shared::{Shared, WakeUp};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(1);
/// How long a handle waits for the next voters, in leases. The node asks them again every half lease.
const RESPONSE_TIMEOUT_LEASES: u32 = 2;

/// Returns the delays between the attempts of a roster change, which add up to `within`.
///
/// The backoff stops far below half a lease, because the voters' responses expire after that time.
fn roster_retry_delays(lease: Duration, within: Duration) -> impl Iterator<Item = Duration> {
    let backoff = Backoff::new(FIRST_RETRY_DELAY, FIRST_RETRY_DELAY.max(lease / 16));
    let mut next = FIRST_RETRY_DELAY;
    let mut remaining = within;

    iter::from_fn(move || {
        let delay = next.min(remaining);
        remaining -= delay;
        next = backoff.after(next);
        (!delay.is_zero()).then_some(delay)
    })
}

impl<W: WakeUp> Shared<W> {
    /// Changes the roster. Blocks until the next voters have responded, unless that could block the node too.
    ///
    /// # Errors
    /// The node rejects the change, or the voters do not respond in time.
    pub fn change_roster(&self, change: RosterChange) -> Result<RosterVersion, Rejected> {
        if self.wake_up().shares_runtime() {
            return self.command(Command::ChangeRoster(change)).map(|answer| version_of(&answer));
        }

        let version = self.adopt_roster(change)?;
        for delay in self.commit_delays(version) {
            thread::sleep(delay);
        }
        Ok(version)
    }

    /// Yields delays until a majority of the voters has stored a roster with leases, or the time is up.
    pub fn commit_delays(&self, version: RosterVersion) -> impl Iterator<Item = Duration> {
        self.roster_retry_delays().take_while(move |_| {
            let driver = self.lock();
            let quorum = driver.node().quorum();
            quorum.roster().is_some_and(|roster| roster.leased) && quorum.is_committing(version)
        })
    }

    fn adopt_roster(&self, change: RosterChange) -> Result<RosterVersion, Rejected> {
        for delay in self.roster_retry_delays() {
            match self.try_change_roster(change.clone()) {
                Err(Rejected::AwaitingVoters) => thread::sleep(delay),
                result => return result,
            }
        }
        self.try_change_roster(change)
    }

    /// Makes one attempt at a roster change that needs fresh responses.
    ///
    /// # Errors
    /// The node rejects the change, or the voters have not responded yet.
    pub fn try_change_roster(&self, change: RosterChange) -> Result<RosterVersion, Rejected> {
        self.command(Command::ChangeRosterChecked(change)).map(|answer| version_of(&answer))
    }

    /// Returns the delays between a handle's calls of [`try_change_roster`](Self::try_change_roster).
    pub fn roster_retry_delays(&self) -> impl Iterator<Item = Duration> + use<W> {
        let lease = self.lock().node().config().election.lease;
        roster_retry_delays(lease, lease * RESPONSE_TIMEOUT_LEASES)
    }
}

fn version_of(answer: &Answer) -> RosterVersion {
    let Answer::Roster(version) = answer else {
        unreachable!("a change of the roster is answered with a version, not with {answer:?}")
    };
    *version
}

/// A request for the removal of this member's vote. Dropping it withdraws the request.
#[derive(Debug)]
pub struct VoteRemoval<'a, W: WakeUp>(&'a Shared<W>);

impl<'a, W: WakeUp> VoteRemoval<'a, W> {
    /// Requests the removal.
    ///
    /// # Errors
    /// The node rejects the request, or has stopped.
    pub fn request(shared: &'a Shared<W>) -> Result<Self, Rejected> {
        shared.command(Command::GiveUpVote)?;
        Ok(Self(shared))
    }

    /// Ends the wait, and returns whether the cluster no longer depends on this member's vote.
    #[must_use]
    pub fn finish(self) -> bool {
        let is_pending = self.0.lock().node().quorum().gives_up_vote();
        !is_pending && !self.is_voter()
    }

    fn is_voter(&self) -> bool {
        let driver = self.0.lock();
        driver.node().quorum().votes(driver.node().id())
    }
}

impl<W: WakeUp> Drop for VoteRemoval<'_, W> {
    fn drop(&mut self) {
        // A removal that is in the roster cannot be withdrawn. Its request stays, so that the next caller
        // also waits for its completion.
        if self.is_voter() {
            // This fails only if the member is leaving or has stopped.
            let _ = self.0.command(Command::KeepVote);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_back_off_but_do_not_outlive_the_responses() {
        for lease in [Duration::from_millis(100), Duration::from_secs(500)] {
            let delays: Vec<_> = roster_retry_delays(lease, lease * 2).collect();

            assert_eq!(delays.iter().sum::<Duration>(), lease * 2);
            assert!(delays.len() < 50 && delays.iter().all(|delay| *delay < lease / 4), "{delays:?}");
        }
    }
}
