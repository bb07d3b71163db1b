//! The runtime-independent part of the handle for administration.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::NodeId;
use bruit_core::admin::{AdminError, AdminOp, AdminRequest, AdminResponse};

use crate::base::oneshot::Call;
use crate::handle::shared::{Shared, WakeUp};

/// How often an observer is told of a wait. A shorter wait is not worth a message.
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(250);

/// An administrative request that has started.
pub(crate) type AdminCall = Call<AdminResponse, AdminError>;

/// Starts administrative requests with one target and timeout.
#[derive(Debug)]
pub(crate) struct AdminClient<W: WakeUp> {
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
    pub(crate) fn new(shared: &Arc<Shared<W>>) -> Self {
        Self { shared: Arc::clone(shared), member: None, within: AdminRequest::TIMEOUT }
    }

    /// Starts a request.
    pub(crate) fn start(&self, op: AdminOp) -> AdminCall {
        let mut request = AdminRequest::new(op).within(self.within);
        request.member = self.member;
        self.shared.change(|driver, out| driver.start_admin_request(request, out)).0
    }

    /// Blocks until a request has ended. `observe` regularly gets what it waits for, and can cancel it.
    pub(crate) fn run_observed(
        &self,
        request: AdminRequest,
        mut observe: impl FnMut(Option<String>) -> ControlFlow<()>,
    ) -> Result<AdminResponse, AdminError> {
        let (call, id) = self.shared.change(|driver, out| driver.start_admin_request(request, out));
        let Some(id) = id else { return call.wait() };

        loop {
            if let Some(result) = call.take_within(OBSERVATION_INTERVAL) {
                return result;
            }
            let wait = self.shared.lock().node().explain_admin_wait(id).map(str::to_owned);
            if observe(wait).is_break() {
                self.shared.change(|driver, out| driver.cancel_admin_request(id, out));
            }
        }
    }
}

/// Defines the methods of a driver's `Admin`, whose field `client` must hold an `AdminClient`. The async driver
/// passes `async await`. The function `wait`, which waits for an `AdminCall`, must be in scope.
macro_rules! admin_methods {
    ($($async:tt $await:tt)?) => {
        /// Makes the operations of this handle run on one member, and on no other. Use it to force a roster on a
        /// member that has no command line.
        #[must_use]
        pub const fn on(mut self, member: bruit_core::NodeId) -> Self {
            self.client.member = Some(member);
            self
        }

        /// Sets how long each operation waits for its result, including an election or a join that it needs.
        /// The default is one minute.
        #[must_use]
        pub const fn within(mut self, within: std::time::Duration) -> Self {
            self.client.within = within;
            self
        }

        /// Changes the roster on the leader, and returns the new version. The change waits until the previous one
        /// is committed, and until a majority of the next voters has responded.
        ///
        /// [`Force`](crate::coordination::RosterChange::Force) runs on this member instead, unless [`on`](Self::on) names another.
        ///
        /// # Errors
        ///
        /// Fails if the change is refused or cannot run in time, or if its outcome is unknown.
        pub $($async)? fn change_roster(
            &self,
            change: bruit_core::quorum::RosterChange,
        ) -> Result<bruit_core::quorum::RosterVersion, bruit_core::admin::AdminError> {
            self.roster_op(bruit_core::admin::AdminOp::ChangeRoster(change))$(.$await)?
        }

        /// Gives a vote to a running member, and keeps the rest of the roster.
        ///
        /// # Errors
        ///
        /// Fails like [`change_roster`](Self::change_roster), or if the member does not join in time.
        pub $($async)? fn add_voter(
            &self,
            member: bruit_core::NodeId,
        ) -> Result<bruit_core::quorum::RosterVersion, bruit_core::admin::AdminError> {
            self.roster_op(bruit_core::admin::AdminOp::AddVoter(member))$(.$await)?
        }

        /// Takes the vote from a voter, whether or not it runs. The quorum shrinks accordingly.
        ///
        /// # Errors
        ///
        /// Fails like [`change_roster`](Self::change_roster), or if the node is no voter or the last one.
        pub $($async)? fn remove_voter(
            &self,
            voter: bruit_core::NodeId,
        ) -> Result<bruit_core::quorum::RosterVersion, bruit_core::admin::AdminError> {
            self.roster_op(bruit_core::admin::AdminOp::RemoveVoter(voter))$(.$await)?
        }

        $($async)? fn roster_op(
            &self,
            op: bruit_core::admin::AdminOp,
        ) -> Result<bruit_core::quorum::RosterVersion, bruit_core::admin::AdminError> {
            let bruit_core::admin::AdminResponse::Roster(version) = wait(self.client.start(op))$(.$await)?? else {
                return Err(bruit_core::admin::AdminError::Unknown);
            };
            Ok(version)
        }

        /// Returns the leader's report of the registers, with each voter's copy. Without a leader,
        /// returns this member's own report.
        ///
        /// # Errors
        ///
        /// Fails if the leader does not respond in time, or if the node is leaving or has stopped.
        pub $($async)? fn register_status(
            &self,
        ) -> Result<bruit_core::admin::RegisterReport, bruit_core::admin::AdminError> {
            let call = self.client.start(bruit_core::admin::AdminOp::RegisterStatus);
            let bruit_core::admin::AdminResponse::Registers(report) = wait(call)$(.$await)?? else {
                return Err(bruit_core::admin::AdminError::Unknown);
            };
            Ok(report)
        }

        /// Returns how full the registers are, according to the leader.
        ///
        /// # Errors
        ///
        /// Fails if the leader does not respond in time, or runs 0.2.0.
        pub $($async)? fn register_usage(
            &self,
        ) -> Result<bruit_core::admin::RegisterUsage, bruit_core::admin::AdminError> {
            let call = self.client.start(bruit_core::admin::AdminOp::RegisterUsage);
            let bruit_core::admin::AdminResponse::RegisterUsage(usage) = wait(call)$(.$await)?? else {
                return Err(bruit_core::admin::AdminError::Unknown);
            };
            Ok(usage)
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
            source: bruit_core::registers::Recovery,
        ) -> Result<usize, bruit_core::admin::AdminError> {
            self.recovery_op(bruit_core::admin::AdminOp::RecoverRegisters(source))$(.$await)?
        }

        /// Recovers from the permanent loss of a majority: makes the survivors the only voters, waits for their
        /// leader, and recovers the registers. Returns the number of keys. **Acknowledged writes may be lost.**
        ///
        /// Make sure that the other voters have stopped. If they are only partitioned away, a lock can have two holders.
        ///
        /// # Errors
        ///
        /// Fails if another voter is alive, if the survivors are a majority, or if a step fails or times out. The
        /// message says if the roster is already forced. It is safe to repeat the call.
        pub $($async)? fn recover_majority(
            &self,
            survivors: &[bruit_core::NodeId],
        ) -> Result<usize, bruit_core::admin::AdminError> {
            self.recovery_op(bruit_core::admin::AdminOp::RecoverMajority(survivors.to_vec()))$(.$await)?
        }

        /// Waits until it is safe to stop a voter, or any one voter if `voter` is `None`. All others must be ready and
        /// form a majority, and the registers must serve or be unused.
        ///
        /// Returns warnings for the operator, such as differing leases. The check reserves nothing, so stop only one
        /// voter at a time.
        ///
        /// # Errors
        ///
        /// Fails with the obstacle if the stop is not safe within the timeout.
        pub $($async)? fn can_stop(
            &self,
            voter: Option<bruit_core::NodeId>,
        ) -> Result<Vec<String>, bruit_core::admin::AdminError> {
            let call = self.client.start(bruit_core::admin::AdminOp::CheckStop(voter));
            let bruit_core::admin::AdminResponse::SafeToStop { warnings, .. } = wait(call)$(.$await)?? else {
                return Err(bruit_core::admin::AdminError::Unknown);
            };
            Ok(warnings)
        }

        $($async)? fn recovery_op(
            &self,
            op: bruit_core::admin::AdminOp,
        ) -> Result<usize, bruit_core::admin::AdminError> {
            let call = self.client.start(op);
            let bruit_core::admin::AdminResponse::Recovered { keys } = wait(call)$(.$await)?? else {
                return Err(bruit_core::admin::AdminError::Unknown);
            };
            Ok(keys)
        }
    };
}
