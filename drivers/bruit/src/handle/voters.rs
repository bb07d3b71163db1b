//! The handles' wait for the removal of this member's vote.

use bruit_core::{Command, Rejected};

use crate::handle::shared::{Shared, WakeUp};

/// A request for the removal of this member's vote. Dropping it withdraws the request.
#[derive(Debug)]
pub(crate) struct VoteRemoval<'a, W: WakeUp>(&'a Shared<W>);

impl<'a, W: WakeUp> VoteRemoval<'a, W> {
    /// Requests the removal.
    ///
    /// # Errors
    /// The node rejects the request, or has stopped.
    pub(crate) fn request(shared: &'a Shared<W>) -> Result<Self, Rejected> {
        shared.command(Command::GiveUpVote)?;
        Ok(Self(shared))
    }

    /// Ends the wait, and returns whether the cluster no longer depends on this member's vote.
    #[must_use]
    pub(crate) fn finish(self) -> bool {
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
