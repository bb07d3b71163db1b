//! The runtime-independent part of the handle for administration.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::NodeId;
use bruit_core::admin::{AdminError, AdminOp, AdminRequest, AdminResponse};

use crate::base::oneshot::Call;
use crate::handle::shared::{Shared, WakeUp};

/// An administrative request that has started.
pub type AdminCall = Call<AdminResponse, AdminError>;

/// Starts administrative requests with one target and timeout.
#[derive(Debug)]
pub struct AdminClient<W: WakeUp> {
    shared: Arc<Shared<W>>,
    /// The member that must run the requests, if they have one.
    pub member: Option<NodeId>,
    /// The timeout of each request.
    pub within: Duration,
}

impl<W: WakeUp> Clone for AdminClient<W> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), ..*self }
    }
}

impl<W: WakeUp> AdminClient<W> {
    /// Creates a client with the default target and timeout.
    #[must_use]
    pub fn new(shared: &Arc<Shared<W>>) -> Self {
        Self { shared: Arc::clone(shared), member: None, within: AdminRequest::TIMEOUT }
    }

    /// Starts a request.
    pub fn start(&self, op: AdminOp) -> AdminCall {
        let mut request = AdminRequest::new(op).within(self.within);
        request.member = self.member;
        self.shared.change(|driver, out| driver.start_admin_request(request, out))
    }
}

/// Defines the methods of a driver's `Admin`, whose field `client` must hold an `AdminClient`. The async driver
/// passes `async await`. The function `wait`, which waits for an `AdminCall`, must be in scope.
#[doc(hidden)]
#[macro_export]
macro_rules! admin_methods {
    ($($async:tt $await:tt)?) => {
        /// Makes the operations of this handle run on one member, and on no other. Use it to force a roster on a
        /// member that has no command line.
        #[must_use]
        pub const fn on(mut self, member: $crate::core::NodeId) -> Self {
            self.client.member = Some(member);
            self
        }

        /// Sets how long each operation waits for its result. The default is one minute.
        #[must_use]
        pub const fn within(mut self, within: std::time::Duration) -> Self {
            self.client.within = within;
            self
        }

        /// Changes the roster on the leader, and returns the new version. The change waits until the previous one
        /// is committed, and until a majority of the next voters has responded.
        ///
        /// [`Force`](crate::RosterChange::Force) runs on this member instead, unless [`on`](Self::on) names another.
        ///
        /// # Errors
        ///
        /// Fails if the change is refused or cannot run in time, or if its outcome is unknown.
        pub $($async)? fn change_roster(
            &self,
            change: $crate::core::quorum::RosterChange,
        ) -> Result<$crate::core::quorum::RosterVersion, $crate::core::admin::AdminError> {
            self.roster_op($crate::core::admin::AdminOp::ChangeRoster(change))$(.$await)?
        }

        /// Gives a vote to a running member, and keeps the rest of the roster.
        ///
        /// # Errors
        ///
        /// Fails like [`change_roster`](Self::change_roster), or if the member is not running.
        pub $($async)? fn add_voter(
            &self,
            member: $crate::core::NodeId,
        ) -> Result<$crate::core::quorum::RosterVersion, $crate::core::admin::AdminError> {
            self.roster_op($crate::core::admin::AdminOp::AddVoter(member))$(.$await)?
        }

        /// Takes the vote from a voter, whether or not it runs. The quorum shrinks accordingly.
        ///
        /// # Errors
        ///
        /// Fails like [`change_roster`](Self::change_roster), or if the node is no voter or the last one.
        pub $($async)? fn remove_voter(
            &self,
            voter: $crate::core::NodeId,
        ) -> Result<$crate::core::quorum::RosterVersion, $crate::core::admin::AdminError> {
            self.roster_op($crate::core::admin::AdminOp::RemoveVoter(voter))$(.$await)?
        }

        $($async)? fn roster_op(
            &self,
            op: $crate::core::admin::AdminOp,
        ) -> Result<$crate::core::quorum::RosterVersion, $crate::core::admin::AdminError> {
            let $crate::core::admin::AdminResponse::Roster(version) = wait(self.client.start(op))$(.$await)?? else {
                return Err($crate::core::admin::AdminError::Unknown);
            };
            Ok(version)
        }

        /// Returns the leader's report of the registers, with each voter's copy. Without a leader, or with one of
        /// a release before 0.1.5, returns this member's own report.
        ///
        /// # Errors
        ///
        /// Fails if the leader does not respond in time, or if the node is leaving or has stopped.
        pub $($async)? fn register_status(
            &self,
        ) -> Result<$crate::core::admin::RegisterReport, $crate::core::admin::AdminError> {
            let call = self.client.start($crate::core::admin::AdminOp::RegisterStatus);
            let $crate::core::admin::AdminResponse::Registers(report) = wait(call)$(.$await)?? else {
                return Err($crate::core::admin::AdminError::Unknown);
            };
            Ok(report)
        }

        /// Makes the registers serve again after a majority of their copies is permanently lost, and returns the
        /// number of keys. **Acknowledged writes may be lost.** All voters must be running.
        ///
        /// # Errors
        ///
        /// Fails if the registers work without a recovery, if the source has no copy, if a voter does not
        /// respond, or if the outcome is unknown.
        pub $($async)? fn recover_registers(
            &self,
            source: $crate::core::registers::Recovery,
        ) -> Result<usize, $crate::core::admin::AdminError> {
            let call = self.client.start($crate::core::admin::AdminOp::RecoverRegisters(source));
            let $crate::core::admin::AdminResponse::Recovered { keys } = wait(call)$(.$await)?? else {
                return Err($crate::core::admin::AdminError::Unknown);
            };
            Ok(keys)
        }
    };
}
