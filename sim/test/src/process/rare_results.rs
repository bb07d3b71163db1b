//! Returns the rare results that the API documents, without the load or the timing that they need in
//! production.

use core::fmt;

use bruit_core::election::Leadership;
use bruit_core::registers::{RegisterError, RegisterRequest, RegisterResponse, RegisterState};
use bruit_core::requests::RequestFailure;
use bruit_core::sorted::SortedSet;
use bruit_core::{Answer, Command, Node, Notice, Phase, Rejected, Time};
use serde::{Deserialize, Serialize};

/// A documented result that ordinary faults hardly ever cause. Each has only the effects that it may have in
/// production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RareResult {
    /// The unread changes of the KV store are gone. `kv_changes` fails, and a watch gets a new snapshot.
    KvResync,
    /// The same for the member maps.
    MapResync,
    /// A reader of a Tokio service misses the notice that is queued before a broadcast, and gets `Lagged` or
    /// a count in `Message::missed`.
    Lagged,
    /// A broadcast or a KV delete is rejected as `Busy`. The first one of a process never is.
    Busy,
    /// A register request fails as `Unavailable`, and has no effect.
    RegisterUnavailable,
    /// A register write is stored, but ends as `Unknown`.
    StoredWriteUnknown,
    /// A register write is not stored, and ends as `Unknown`.
    LostWriteUnknown,
    /// A request to a shard fails as `Overloaded`, and is not handled.
    RequestOverloaded,
    /// A request to a shard fails as `Unavailable`, and is not handled.
    RequestUnavailable,
    /// A request to a shard is handled, but ends as `Unknown`.
    HandledRequestUnknown,
    /// A request to a shard is not handled, and ends as `Unknown`.
    LostRequestUnknown,
}

impl RareResult {
    /// All rare results.
    pub const ALL: &'static [Self] = &[
        Self::KvResync,
        Self::MapResync,
        Self::Lagged,
        Self::Busy,
        Self::RegisterUnavailable,
        Self::StoredWriteUnknown,
        Self::LostWriteUnknown,
        Self::RequestOverloaded,
        Self::RequestUnavailable,
        Self::HandledRequestUnknown,
        Self::LostRequestUnknown,
    ];
}

impl fmt::Display for RareResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KvResync => "`Resync` or a new snapshot, instead of the KV changes",
            Self::MapResync => "`Resync` or a new snapshot, instead of the map changes",
            Self::Lagged => "`Lagged`, instead of a queued notice",
            Self::Busy => "`Busy` for a broadcast or a KV delete",
            Self::RegisterUnavailable => "`Unavailable` for a register request",
            Self::StoredWriteUnknown => "`Unknown` for a register write that is stored",
            Self::LostWriteUnknown => "`Unknown` for a register write that is not stored",
            Self::RequestOverloaded => "`Overloaded` for a request",
            Self::RequestUnavailable => "`Unavailable` for a request",
            Self::HandledRequestUnknown => "`Unknown` for a request that was handled",
            Self::LostRequestUnknown => "`Unknown` for a request that was not handled",
        })
    }
}

/// What the application gets for a command that never reaches its node.
pub(crate) struct Interception {
    pub(crate) result: RareResult,
    pub(crate) answer: Result<Answer, Rejected>,
    pub(crate) notice: Option<Notice<'static>>,
}

/// The rare results of one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct RareResults {
    /// Each of these replaces the next result that it fits.
    pub(crate) due: SortedSet<RareResult>,
    /// The number of requests that have got an id without the node.
    intercepted_requests: u64,
    /// The boot number of the latest process that has deleted a KV key.
    deleting_boot: Option<u64>,
    /// The time of the healing, which withdraws all results.
    #[cfg_attr(not(feature = "tokio"), allow(dead_code, reason = "only a service can exit with an error"))]
    healed_at: Option<Time>,
}

impl RareResults {
    /// Replaces the results that are due.
    pub(crate) fn set_due(&mut self, results: Vec<RareResult>, now: Time) {
        self.healed_at = results.is_empty().then_some(now);
        self.due = results.into_iter().collect();
    }

    /// Returns whether an earlier rare result can still be the reason for an exit.
    #[cfg(feature = "tokio")]
    pub(crate) fn can_explain_exit(&self, now: Time) -> bool {
        /// A service may get a result just before the healing, and needs this time for its shutdown.
        const EXIT_TIME_MAX: core::time::Duration = core::time::Duration::from_secs(10);

        self.healed_at.is_none_or(|at| now < at + EXIT_TIME_MAX)
    }

    fn take(&mut self, result: RareResult) -> Option<RareResult> {
        self.due.remove(&result).then_some(result)
    }

    /// Returns the result of a command, if a rare one is due that keeps the command from the node.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other commands have no rare result")]
    pub(crate) fn intercept(&mut self, command: &Command, node: &Node) -> Option<Interception> {
        if node.phase() != Phase::Running {
            return None;
        }

        match command {
            Command::Broadcast(_) if node.stats().broadcasts_submitted > 0 => {
                self.reject_as_busy(node.config().broadcast.pending_bytes_max as usize)
            }
            Command::Kv(writes) if writes.iter().any(|write| write.value.is_none()) => {
                self.deleting_boot.replace(node.boot()).filter(|boot| *boot == node.boot())?;
                self.reject_as_busy(node.config().store.quota_bytes as usize)
            }
            Command::Register(request) | Command::RegisterWithin { request, .. } => {
                self.fail_register_request(request, node)
            }
            Command::Request(request) if node.shards(&request.set).is_some() => self.fail_request(node),
            _ => None,
        }
    }

    fn reject_as_busy(&mut self, max: usize) -> Option<Interception> {
        let result = self.take(RareResult::Busy)?;
        Some(Interception { result, answer: Err(Rejected::Busy { pending: max + 1, max }), notice: None })
    }

    fn fail_register_request(&mut self, request: &RegisterRequest, node: &Node) -> Option<Interception> {
        request.validate().ok()?;
        let leader = match node.election().elected() {
            Leadership::Leading { .. } => node.id(),
            Leadership::Following { leader, .. } => leader,
            Leadership::Vacant | Leadership::NoQuorum | _ => return None,
        };

        let is_write = request.is_write();
        let (result, error) = match is_write.then(|| self.take(RareResult::LostWriteUnknown)).flatten() {
            Some(result) => (result, RegisterError::Unknown),
            None => (
                self.take(RareResult::RegisterUnavailable)?,
                RegisterError::Unavailable(RegisterState::Overloaded(leader)),
            ),
        };

        self.intercepted_requests += 1;
        let (id, _) = node.unused_request_ids(self.intercepted_requests);
        let notice = Notice::Register { id, result: Err(error) };
        Some(Interception { result, answer: Ok(Answer::Requested(id)), notice: Some(notice) })
    }

    fn fail_request(&mut self, node: &Node) -> Option<Interception> {
        let failures = [
            (RareResult::RequestOverloaded, RequestFailure::Overloaded),
            (RareResult::RequestUnavailable, RequestFailure::Unavailable),
            (RareResult::LostRequestUnknown, RequestFailure::Unknown),
        ];
        let (result, failure) = failures.into_iter().find(|(result, _)| self.due.remove(result))?;

        self.intercepted_requests += 1;
        let (_, id) = node.unused_request_ids(self.intercepted_requests);
        let notice = Notice::RequestEnded { id, result: Err(failure) };
        Some(Interception { result, answer: Ok(Answer::RequestStarted(id)), notice: Some(notice) })
    }

    /// Returns a rare result that is due for a notice, and the notice that the application gets instead.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other notices have no rare result")]
    pub(crate) fn replace(
        &mut self,
        notice: &Notice<'_>,
        node: &mut Node,
    ) -> Option<(RareResult, Notice<'static>)> {
        match *notice {
            Notice::KvChanged => {
                let result = self.take(RareResult::KvResync)?;
                node.evict_kv_changes();
                Some((result, Notice::KvChanged))
            }
            Notice::StoreChanged => {
                let result = self.take(RareResult::MapResync)?;
                node.evict_map_changes();
                Some((result, Notice::StoreChanged))
            }
            Notice::Register { id, result: Ok(RegisterResponse::Written(_)) } => {
                let unknown = Notice::Register { id, result: Err(RegisterError::Unknown) };
                Some((self.take(RareResult::StoredWriteUnknown)?, unknown))
            }
            Notice::RequestEnded { id, result: Ok(_) } => {
                let unknown = Notice::RequestEnded { id, result: Err(RequestFailure::Unknown) };
                Some((self.take(RareResult::HandledRequestUnknown)?, unknown))
            }
            _ => None,
        }
    }
}
