//! The callers that wait for the results of commands.

use bruit_core::admin::{AdminError, AdminResponse};
use bruit_core::requests::{RequestId, TakenRequest};
use bruit_core::sorted::SortedMap;
use bruit_core::{Answer, Config, Notice, PingId, Rejected};

use super::register_callers::{self, RegisterCallers};
use super::register_watches::RegisterWatches;
use super::{LockHolder, PingResult};
use crate::base::oneshot::ResultSender;
use crate::error::RequestError;

type RequestCaller = ResultSender<Vec<u8>, RequestError>;
type AdminCaller = ResultSender<AdminResponse, AdminError>;

/// Who has issued the command of a step. The step must know, because the result can follow at once.
#[derive(Debug, Default)]
pub(super) enum Issuer {
    /// The application or the driver, which read the notices.
    #[default]
    Reader,
    Register(register_callers::Caller),
    Request(RequestCaller),
    Admin(AdminCaller),
    /// The task of a shard, which takes a request.
    ShardTask,
}

/// What a step returns to its issuer.
#[derive(Debug, Default)]
pub(super) struct StepResult {
    pub(super) answer: Option<Result<Answer, Rejected>>,
    /// Present only for [`Issuer::ShardTask`].
    pub(super) taken: Option<TakenRequest>,
}

#[derive(Debug)]
pub(super) struct Callers {
    pub(super) registers: RegisterCallers,
    pub(super) register_watches: RegisterWatches,
    /// The callers that wait for the holder of a lock, each with its name.
    pub(super) lock_holders: Vec<(String, ResultSender<Option<LockHolder>, Rejected>)>,
    pub(super) requests: SortedMap<RequestId, RequestCaller>,
    pub(super) admin: SortedMap<RequestId, AdminCaller>,
    pub(super) pings: SortedMap<PingId, Option<PingResult>>,
}

impl Callers {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            registers: RegisterCallers::new(config.registers.effective_timeout(config)),
            register_watches: RegisterWatches::default(),
            lock_holders: Vec::new(),
            requests: SortedMap::new(),
            admin: SortedMap::new(),
            pings: SortedMap::new(),
        }
    }

    /// Returns whether a notice about the registers is for a handle, and not for the application.
    pub(super) fn awaits(&self, notice: &Notice<'_>) -> bool {
        matches!(notice, Notice::Register { id, .. } if self.registers.in_flight.contains_key(id))
            || matches!(notice, Notice::RegistersChanged { prefix, .. } if self.register_watches.has(prefix))
    }

    /// Takes over the issuer if the answer has the id of its request.
    pub(super) fn on_accepted(&mut self, answer: Answer, issuer: &mut Issuer) {
        match (std::mem::take(issuer), answer) {
            (Issuer::Register(caller), Answer::Requested(id)) => self.registers.on_accepted(id, caller),
            (Issuer::Request(caller), Answer::RequestStarted(id)) => drop(self.requests.insert(id, caller)),
            (Issuer::Admin(caller), Answer::RequestStarted(id)) => drop(self.admin.insert(id, caller)),
            (other, _) => *issuer = other,
        }
    }

    /// Fails the requests to shards and to members, because the node handles no further events.
    pub(super) fn on_stopped(&mut self) {
        for caller in std::mem::take(&mut self.requests).into_values() {
            caller.send(Err(RequestError::Unknown));
        }
        for caller in std::mem::take(&mut self.admin).into_values() {
            caller.send(Err(AdminError::Unknown));
        }
    }
}
