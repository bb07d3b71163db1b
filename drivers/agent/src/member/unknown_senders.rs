//! Recent senders of datagrams that this agent cannot decrypt because it does not have their key. They may be
//! members with the wrong key file.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bruit::DriverNotice;
use bruit::core::{KeyId, MemberState, Node, NodeId, Notice};

use crate::base::duration::millis;
use crate::base::label::node_label;
use crate::protocol::unknown_senders::UnknownSenderView;

/// The maximum number of retained senders.
const SENDERS_MAX: usize = 64;
/// How long a sender stays listed after its latest notice. An active sender never expires, because the node
/// repeats the notice every ten minutes.
const RETENTION: Duration = Duration::from_secs(1_200);

#[derive(Clone, Copy, Debug)]
struct UnknownSender {
    addr: SocketAddr,
    key: KeyId,
    id: NodeId,
    noticed_at: Instant,
}

/// The senders from the most recent notices, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UnknownSenders(Mutex<VecDeque<UnknownSender>>);

impl UnknownSenders {
    /// Records the sender if the notice reports an unknown key or an unencrypted datagram.
    pub(crate) fn record(&self, notice: &DriverNotice) {
        let (addr, id, key) = match notice.node() {
            Some(Notice::UnknownKey { from, sender, key }) => (*from, *sender, *key),
            Some(Notice::Unsealed { from, sender }) => (*from, *sender, KeyId::UNSEALED),
            _ => return,
        };

        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries
            .retain(|other| (other.addr, other.key) != (addr, key) && other.noticed_at.elapsed() < RETENTION);
        if entries.len() >= SENDERS_MAX {
            entries.pop_front();
        }
        entries.push_back(UnknownSender { addr, key, id, noticed_at: Instant::now() });
    }

    /// Returns the senders that used an unknown encryption key or none, newest first. A sender is omitted
    /// once this agent has its key, or once the sender has joined with another key.
    pub(crate) fn all(&self, node: &Node) -> Vec<UnknownSenderView> {
        let has_key = |key| node.key_ids(node.id()).is_some_and(|keys| keys.contains(key));
        let has_joined = |sender: &UnknownSender| {
            node.member(sender.id)
                .is_some_and(|member| member.addr == sender.addr && member.state == MemberState::Alive)
        };
        let view = |sender: &UnknownSender| UnknownSenderView {
            addr: sender.addr,
            key: sender.key.to_string(),
            id: sender.id.to_string(),
            name: node_label(node, sender.id),
            noticed_ms_ago: millis(sender.noticed_at.elapsed()),
        };

        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = entries.iter().rev().filter(|sender| sender.noticed_at.elapsed() < RETENTION);
        recent.filter(|sender| !has_key(sender.key) && !has_joined(sender)).map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_senders_are_retained_without_duplicates() {
        let senders = UnknownSenders::default();
        let record = |port: u16| {
            let from = SocketAddr::from(([10, 0, 0, 1], port));
            let sender = NodeId(port.into());
            senders.record(&DriverNotice::Node(Notice::UnknownKey { from, sender, key: KeyId(7) }));
        };
        for port in 1..=70 {
            record(port);
        }
        record(20);

        let entries = senders.0.lock().expect("not poisoned");
        assert_eq!(entries.len(), SENDERS_MAX);
        assert_eq!((entries[0].addr.port(), entries[SENDERS_MAX - 1].addr.port()), (7, 20));
    }
}
