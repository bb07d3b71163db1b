//! The fencing tokens that leaders have issued, which CR1 needs to explain a refusal (rule I9).

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::registers::Fence;
use bruit_core::shards::ShardChange;
use bruit_core::sorted::SortedMap;
use bruit_core::{Node, Notice};

use super::operation::EventNumber;

/// When each token and lock of a lease or a grant was first seen.
#[derive(Clone, Debug, Default)]
pub(super) struct Grants(SortedMap<(u64, u64), EventNumber>);

impl Grants {
    pub(super) fn on_notice(&mut self, notice: &Notice<'_>, event: EventNumber) {
        let fence = match notice {
            Notice::Leadership(Leadership::Leading { token }) => Fence::leader(*token),
            Notice::Lock { name, state: LockState::Held { token } } => Fence::lock(name, *token),
            Notice::Shard { set, shard, change: ShardChange::Gained { token } } => {
                Fence::shard(set, *shard, *token)
            }
            _ => return,
        };
        self.record(fence, event);
    }

    /// Records a leader's lock table, because a grant raises its fence even if it never arrives. So does a
    /// lease whose application does not lead yet.
    pub(super) fn observe_table(&mut self, node: &Node, event: EventNumber) {
        if let Some(token) = node.election().elected_token(node.now()) {
            self.record(Fence::leader(token), event);
        }
        if node.registers().is_in_use() {
            for (name, token) in node.locks().granted() {
                self.record(Fence::lock(name, token), event);
            }
        }
    }

    fn record(&mut self, fence: Fence, event: EventNumber) {
        self.0.entry((fence.token, fence.lock)).or_insert(event);
    }

    /// Returns the locks for which a token was issued, and when.
    pub(super) fn of_token(&self, token: u64) -> impl Iterator<Item = (u64, EventNumber)> {
        self.0.range((token, 0)..=(token, u64::MAX)).map(|((_, lock), event)| (*lock, *event))
    }
}
