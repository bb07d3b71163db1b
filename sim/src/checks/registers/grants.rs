//! The fencing tokens that members have received, which CR1 needs to explain a refusal (rule I9).

use std::collections::BTreeSet;

use bruit_core::Notice;
use bruit_core::election::Leadership;
use bruit_core::limits::LOCK_TOKENS;
use bruit_core::locks::LockState;
use bruit_core::registers::Fence;
use bruit_core::shards::ShardChange;

/// The token and the lock of each lease and each grant that a notice has reported.
#[derive(Clone, Debug, Default)]
pub(super) struct Grants(BTreeSet<(u64, u64)>);

impl Grants {
    pub(super) fn on_notice(&mut self, notice: &Notice<'_>) {
        let fence = match notice {
            Notice::Leadership(Leadership::Leading { token }) => Fence::leader(*token),
            Notice::Lock { name, state: LockState::Held { token } } => Fence::lock(name, *token),
            Notice::Shard { set, shard, change: ShardChange::Gained { token } } => {
                Fence::shard(set, *shard, *token)
            }
            _ => return,
        };
        self.0.insert((fence.token, fence.lock));
    }

    /// Returns whether a leader may have issued a token for a lock.
    pub(super) fn may_include(&self, lock: u64, token: u64) -> bool {
        let is_named = lock != Fence::leader(token).lock;
        self.0.contains(&(token, lock)) || is_named && self.may_be_lost(token)
    }

    /// Returns whether a leader may have issued a token for any lock.
    pub(super) fn may_include_any(&self, token: u64) -> bool {
        self.has_received(token) || self.may_be_lost(token)
    }

    /// A grant raises its fence even if it never arrives. Its token then belongs to a lease, and to no member.
    fn may_be_lost(&self, token: u64) -> bool {
        let lease = Fence::leader(token - token % LOCK_TOKENS);
        self.0.contains(&(lease.token, lease.lock)) && !self.has_received(token)
    }

    fn has_received(&self, token: u64) -> bool {
        self.0.range((token, 0)..=(token, u64::MAX)).next().is_some()
    }
}
