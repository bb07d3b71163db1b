//! Requests from clients of the socket to the owners of shards.

use std::time::Duration;

use bruit::core::Node;
use bruit::core::election::WaitReason;
use bruit::core::requests::ShardRequest;
use bruit::errors::{LockWait, RequestError};

use crate::base::bytes::Bytes;
use crate::base::label::quoted;
use crate::member::handler::RequestHandler;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{Reply, warnings};

impl RequestHandler {
    pub(crate) fn shard_request(
        &self,
        set: &str,
        key: &Bytes,
        payload: &Bytes,
        timeout: Option<Duration>,
    ) -> Result<Reply, Refusal> {
        let key = key.to_vec().ok_or_else(|| Refusal::invalid("the key is not hexadecimal"))?;
        let payload = payload.to_vec().ok_or_else(|| Refusal::invalid("the payload is not hexadecimal"))?;

        self.await_maps()?;
        let shards = self.routers.open(&self.bruit, set).map_err(|rejected| self.refusal_for(&rejected))?;
        let shards = shards.ok_or_else(|| {
            Refusal::new(
                Code::NotFound,
                format!("unknown shard set {}: no live member has it open", quoted(set)),
            )
        })?;

        let response = shards.request_within(key, payload, timeout.unwrap_or(ShardRequest::TIMEOUT));
        response.map(|payload| Reply::ShardResponse { payload: Bytes::of(&payload) }).map_err(|error| {
            match error {
                RequestError::Unavailable => {
                    let wait = self.bruit.read(|node| self.wait(node)).map(|wait| format!("; {wait}"));
                    Refusal::new(Code::Unavailable, format!("{error}{}", wait.unwrap_or_default()))
                }
                RequestError::Overloaded => Refusal::new(Code::Overloaded, error.to_string()),
                RequestError::Rejected(rejected) => self.refusal_for(&rejected),
                RequestError::Failed(reason) => Refusal::new(Code::TaskFailed, reason),
                RequestError::Unknown | RequestError::Json(_) | _ => {
                    Refusal::new(Code::OutcomeUnknown, error.to_string())
                }
            }
        })
    }

    /// Names the wait that keeps the cluster from granting locks and shards, if there is one.
    pub(crate) fn wait(&self, node: &Node) -> Option<String> {
        let now = self.bruit.clock().now();
        let for_leader = LockWait::for_leader(node, &self.voters, now).map(|wait| wait.to_string());
        let for_locks = || node.startup_wait(now).filter(|wait| wait.reason == WaitReason::UnknownLocks);
        for_leader.or_else(|| for_locks().map(warnings::describe_wait))
    }
}
