//! The methods of the handle that have a successor.

use bruit_core::Rejected;
use bruit_core::quorum::{RosterChange, RosterVersion};
use tokio::task::coop::consume_budget;

use crate::handle::Bruit;

/// # Superseded
///
/// These methods keep working, but new code should use their successors.
impl Bruit {
    /// Changes the roster, and returns its new version. **Use
    /// [`Admin::change_roster`](crate::Admin::change_roster) instead**, which works on any member.
    ///
    /// With lease elections, a change of the voters waits until a majority of the next voters has responded,
    /// so that an undetected crash cannot end the quorum. Dropping the future until then cancels the change.
    /// The call also waits for a majority to store it, as [`change_roster`](Self::change_roster) does.
    ///
    /// # Errors
    ///
    /// Fails like [`change_roster`](Self::change_roster), or with [`Rejected::AwaitingVoters`] after two
    /// lease durations.
    pub async fn change_roster_checked(&self, change: RosterChange) -> Result<RosterVersion, Rejected> {
        consume_budget().await;
        let version = self.adopt_roster(change).await?;
        for delay in self.shared.commit_delays(version) {
            tokio::time::sleep(delay).await;
        }
        Ok(version)
    }

    async fn adopt_roster(&self, change: RosterChange) -> Result<RosterVersion, Rejected> {
        for delay in self.shared.roster_retry_delays() {
            match self.shared.try_change_roster(change.clone()) {
                Err(Rejected::AwaitingVoters) => tokio::time::sleep(delay).await,
                result => return result,
            }
        }
        self.shared.try_change_roster(change)
    }

    bruit_driver::leader_methods!(@superseded);
}
