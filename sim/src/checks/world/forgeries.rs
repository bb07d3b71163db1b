//! The messages that spoofers have forged. Without encryption, a member cannot tell them from real ones, so
//! they void the guarantees that depend on them (`SECURITY.md`).

use bruit_core::wire::{Kind, describe};

use crate::kernel::Happening;
use crate::network::Fate;

/// The kinds of forged messages that the network has carried.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Forgeries {
    /// Whether a spoofer has voted in place of a voter, which may itself vote for another candidate.
    pub(crate) has_vote: bool,
    /// Whether a spoofer has sent a lock message, such as a grant that the leader does not know.
    pub(crate) has_grant: bool,
    /// Whether a spoofer has responded in place of a register leader or replica.
    pub(crate) has_register_message: bool,
    /// Whether a spoofer has responded in place of a shard's owner.
    pub(crate) has_request_result: bool,
}

impl Forgeries {
    pub(super) fn observe(&mut self, event: &Happening<'_>) {
        let Happening::Forged { bytes, fate: Fate::Carried { .. }, .. } = *event else { return };
        let Ok(datagram) = describe(bytes) else { return };
        for kind in datagram.kinds() {
            self.has_vote |= kind == Kind::LeaseVote;
            self.has_grant |= kind == Kind::Lock;
            self.has_register_message |= matches!(kind, Kind::RegisterBatch | Kind::ChannelFrame);
            self.has_request_result |= matches!(kind, Kind::ChannelFrame | Kind::Response);
        }
    }
}
