//! Rate limit for notices about encryption keys. Any host can send datagrams under any key, so only a few
//! notices are issued.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::key_id::KeyId;
use crate::base::time::Time;
use crate::wire::KeyIds;

/// In so much time there is one notice of each sender under an unknown key.
const INTERVAL: Duration = Duration::from_secs(600);
/// The most of them of which the application is told in that time.
const SENDERS_MAX: usize = 8;
/// The most members that are remembered because they share no key with this node.
const APART_MAX: usize = 64;

/// The recently issued notices.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NoticeLimiter {
    senders: VecDeque<(NodeId, KeyId, Time)>,
    /// The members that share no key with this node, and what they read.
    apart: BTreeMap<NodeId, KeyIds>,
}

impl NoticeLimiter {
    /// Whether the application is to be told of a datagram of this sender under this key, which cannot be read.
    pub(super) fn may_tell_of(&mut self, sender: NodeId, key: KeyId, now: Time) -> bool {
        self.senders.retain(|(.., at)| now.since(*at) < INTERVAL);
        let is_told = self.senders.iter().any(|told| (told.0, told.1) == (sender, key));
        if self.senders.len() == SENDERS_MAX || is_told {
            return false;
        }
        self.senders.push_back((sender, key, now));
        true
    }

    /// Whether the application is to be told that a member shares no key with this node: once for each change of its keys.
    pub(super) fn is_news(&mut self, id: NodeId, reads: KeyIds, is_shared: bool) -> bool {
        if is_shared {
            self.apart.remove(&id);
            return false;
        }
        let is_full = self.apart.len() >= APART_MAX && !self.apart.contains_key(&id);
        !is_full && self.apart.insert(id, reads) != Some(reads)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_unknown_keys_makes_eight_notices_in_ten_minutes() {
        let mut told = NoticeLimiter::default();
        let mut count = |from: u32, now| {
            (from..from + 100).filter(|id| told.may_tell_of(NodeId(1), KeyId(*id), now)).count()
        };
        assert_eq!(count(1, Time::ZERO), SENDERS_MAX);
        assert_eq!(count(1, Time::ZERO + INTERVAL / 2), 0);
        assert_eq!(count(1, Time::ZERO + INTERVAL), SENDERS_MAX);
    }

    #[test]
    fn a_member_without_a_shared_key_is_told_of_once_for_each_change() {
        let (mut told, id) = (NoticeLimiter::default(), NodeId(1));
        let [old, new] = [7, 8].map(|id| KeyIds::new([KeyId(id)]));
        let news = [(old, false), (old, false), (new, false), (new, true), (new, false)];
        assert_eq!(
            news.map(|(reads, is_shared)| told.is_news(id, reads, is_shared)),
            [true, false, true, false, true]
        );
    }
}
