//! The versions and fencing tokens that the simulated applications remember for their register requests.

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::registers::{Fence, RegisterError, RegisterResponse, RequestId};
use bruit_core::shards::ShardChange;
use bruit_core::sorted::SortedMap;
use bruit_core::{Expect, Notice, Version};
use serde::{Deserialize, Serialize};

use crate::base::Index;

/// The fencing token that [`Op::Register`](crate::Op::Register) uses. A member keeps using its latest token
/// after it has lost the lock, like an application that has not noticed the loss.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FenceSource {
    /// The member's latest lease as the leader.
    Leader,
    /// The member's latest grant of the lock with this name.
    Lock(String),
    /// The shard that the member has gained last in the set with this name.
    Shard(String),
}

/// The memory of all simulated applications. It survives restarts.
#[derive(Clone, Debug, Default)]
pub(crate) struct RegisterClients {
    /// The key of the request that is being submitted, and has no id yet.
    pub(crate) submitted_key: Option<String>,
    pending_keys: SortedMap<(Index, RequestId), String>,
    versions: SortedMap<(Index, String), Option<Version>>,
    fences: SortedMap<(Index, FenceSource), Fence>,
}

impl RegisterClients {
    pub(crate) fn latest_fence(&self, node: Index, source: FenceSource) -> Option<Fence> {
        self.fences.get(&(node, source)).copied()
    }

    /// Returns the precondition that a key still has the version that this member has last seen.
    pub(crate) fn last_seen(&self, node: Index, key: &str) -> Expect {
        self.versions.get(&(node, key.to_owned())).copied().flatten().map_or(Expect::Nothing, Expect::Version)
    }

    pub(super) fn on_accepted(&mut self, node: Index, id: RequestId) {
        if let Some(key) = self.submitted_key.take() {
            self.pending_keys.insert((node, id), key);
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few notices contain a token or a version")]
    pub(super) fn on_notice(&mut self, node: Index, notice: &Notice<'_>) {
        let (source, fence) = match notice {
            Notice::Leadership(Leadership::Leading { token }) => (FenceSource::Leader, Fence::leader(*token)),
            Notice::Lock { name, state: LockState::Held { token } } => {
                (FenceSource::Lock(name.to_string()), Fence::lock(name, *token))
            }
            Notice::Shard { set, shard, change: ShardChange::Gained { token } } => {
                (FenceSource::Shard(set.to_string()), Fence::shard(set, *shard, *token))
            }
            Notice::Register { id, result } => return self.on_result(node, *id, result),
            _ => return,
        };
        self.fences.insert((node, source), fence);
    }

    fn on_result(&mut self, node: Index, id: RequestId, result: &Result<RegisterResponse, RegisterError>) {
        let Some(key) = self.pending_keys.remove(&(node, id)) else { return };
        let version = match result {
            Ok(RegisterResponse::Value(register)) => register.as_ref().map(|register| register.version),
            Err(RegisterError::Conflict { version }) => *version,
            _ => return,
        };
        self.versions.insert((node, key), version);
    }
}
