//! What the channels offer to the registers, whose long messages they carry (rule I17).

use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX};
use crate::base::time::Time;
use crate::transport::congestion::INITIAL_WINDOW_BYTES;

/// The first byte of a message for the registers. The other types are those of requests.
pub(crate) const REGISTER_MESSAGE: u8 = 3;

/// A member that uses the registers has this much further room for partial messages, so that even the compact
/// budget takes a long entry beside a long value.
pub(super) const REGISTER_PARTIAL_BYTES: usize = 3 * FRAGMENTS_MAX * FRAGMENT_BYTES;

/// The lanes take turns, so that a voter's own long reads and writes do not delay its replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum RegisterLane {
    /// The entries of rounds.
    Entries,
    /// Long requests and their results.
    Values,
}

#[derive(Clone, Debug)]
pub(crate) struct RegisterMessage {
    pub(crate) to: NodeId,
    pub(crate) lane: RegisterLane,
    /// The message, which starts with [`REGISTER_MESSAGE`].
    pub(crate) bytes: Vec<u8>,
    /// The channel drops the message at this time.
    pub(crate) deadline: Time,
}

/// The state of one lane of the channel to a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LaneLoad {
    /// The congestion window of the channel.
    pub(crate) window: usize,
    /// The size of the messages that are not acknowledged yet.
    pub(crate) bytes: usize,
    /// When the oldest of them was queued.
    pub(crate) oldest: Option<Time>,
    /// False if the member has stopped responding, or if the path drops full datagrams.
    pub(crate) delivers: bool,
}

impl LaneLoad {
    pub(crate) const UNUSED: Self =
        Self { window: INITIAL_WINDOW_BYTES, bytes: 0, oldest: None, delivers: true };

    /// Returns whether a message that was queued at this time may still be on its way.
    pub(crate) fn may_hold(self, queued_at: Time) -> bool {
        self.oldest.is_some_and(|oldest| oldest <= queued_at)
    }
}
