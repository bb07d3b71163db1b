//! Rate limit for notices about encryption keys. Any host can send datagrams under any key, so only a few
//! notices are issued.

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::key_id::KeyId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::wire::KeyIds;

/// The minimum interval between notices about the same sender and key.
const INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of notices about rejected datagrams per `INTERVAL`.
const NOTICES_MAX: usize = 8;
/// The maximum number of tracked members that share no key with this node.
const MISMATCHES_MAX: usize = 64;

/// The recently issued notices.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct NoticeLimiter {
    reported: VecDeque<(NodeId, KeyId, Time)>,
    /// The members that share no key with this node, each with the keys that it accepts.
    mismatches: SortedMap<NodeId, KeyIds>,
}

impl NoticeLimiter {
    /// Returns whether to notify the application of a rejected datagram, and if so records the notice.
    pub(super) fn admit_rejection_notice(&mut self, sender: NodeId, key: KeyId, now: Time) -> bool {
        self.reported.retain(|(.., at)| now.since(*at) < INTERVAL);
        let is_reported = self.reported.iter().any(|notice| (notice.0, notice.1) == (sender, key));
        if self.reported.len() == NOTICES_MAX || is_reported {
            return false;
        }

        self.reported.push_back((sender, key, now));
        true
    }

    /// Drops the mismatches of departed members if they leave no room for another one.
    pub(super) fn make_room_for_mismatch(&mut self, is_live: impl Fn(NodeId) -> bool) {
        if self.mismatches.len() >= MISMATCHES_MAX {
            self.mismatches.retain(|id, _| is_live(*id));
        }
    }

    /// Returns whether to notify the application that a member shares no key with this node. The result is
    /// true once per change of the member's keys.
    pub(super) fn admit_mismatch_notice(&mut self, id: NodeId, accepted: KeyIds, is_shared: bool) -> bool {
        if is_shared {
            self.mismatches.remove(&id);
            return false;
        }

        let is_full = self.mismatches.len() >= MISMATCHES_MAX && !self.mismatches.contains_key(&id);
        !is_full && self.mismatches.insert(id, accepted) != Some(accepted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_key_notices_are_limited_to_eight_in_ten_minutes() {
        let mut limiter = NoticeLimiter::default();
        let mut count = |from: u32, now| {
            (from..from + 100).filter(|id| limiter.admit_rejection_notice(NodeId(1), KeyId(*id), now)).count()
        };

        assert_eq!(count(1, Time::ZERO), NOTICES_MAX);
        assert_eq!(count(1, Time::ZERO + INTERVAL / 2), 0);
        assert_eq!(count(1, Time::ZERO + INTERVAL), NOTICES_MAX);
    }

    #[test]
    fn departed_members_do_not_silence_the_mismatch_of_a_live_one() {
        let mut limiter = NoticeLimiter::default();
        for id in (1..200).map(NodeId) {
            limiter.make_room_for_mismatch(|other| other == id);
            assert!(limiter.admit_mismatch_notice(id, KeyIds::UNSEALED, false), "{id}");
        }
    }

    #[test]
    fn missing_shared_key_is_reported_once_per_key_change() {
        let mut limiter = NoticeLimiter::default();
        let id = NodeId(1);
        let [old, new] = [7, 8].map(|id| KeyIds::new([KeyId(id)]));
        let updates = [(old, false), (old, false), (new, false), (new, true), (new, false)];

        assert_eq!(
            updates.map(|(accepted, is_shared)| limiter.admit_mismatch_notice(id, accepted, is_shared)),
            [true, false, true, false, true]
        );
    }
}
