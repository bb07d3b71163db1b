//! Recent senders of datagrams that this agent cannot decrypt because it does not have their key. They may be
//! members with the wrong key file.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bruit_udp::DriverNotice;
use bruit_udp::core::{KeyId, MemberState, Node, NodeId, Notice};

use crate::base::duration::millis;
use crate::base::label::node_label;
use crate::protocol::unknown_senders::StrangerView;

/// The most senders that are kept.
const STRANGERS_MAX: usize = 64;
/// A sender is listed for so long. The notice comes again every ten minutes while it goes on sending.
const LATELY: Duration = Duration::from_secs(1_200);

#[derive(Clone, Copy, Debug)]
struct Stranger {
    addr: SocketAddr,
    key: KeyId,
    id: NodeId,
    at: Instant,
}

/// The senders from the most recent notices, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UnknownSenders(Mutex<VecDeque<Stranger>>);

impl UnknownSenders {
    /// Notes the sender, if the notice is about one.
    pub(crate) fn note(&self, notice: &DriverNotice) {
        let (addr, id, key) = match notice.node() {
            Some(Notice::UnknownKey { from, sender, key }) => (*from, *sender, *key),
            Some(Notice::Unsealed { from, sender }) => (*from, *sender, KeyId::UNSEALED),
            _ => return,
        };
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|other| (other.addr, other.key) != (addr, key) && other.at.elapsed() < LATELY);
        if kept.len() >= STRANGERS_MAX {
            kept.pop_front();
        }
        kept.push_back(Stranger { addr, key, id, at: Instant::now() });
    }

    /// Those that are still strangers, the latest first: this agent has got no key of theirs, and they have not come with another one.
    pub(crate) fn all(&self, node: &Node) -> Vec<StrangerView> {
        let reads = |key| node.key_ids(node.id()).is_some_and(|keys| keys.contains(key));
        let has_come = |one: &Stranger| {
            node.member(one.id).is_some_and(|it| it.addr == one.addr && it.state == MemberState::Alive)
        };
        let view = |one: &Stranger| StrangerView {
            addr: one.addr,
            key: one.key.to_string(),
            id: one.id.to_string(),
            name: node_label(node, one.id),
            noticed_ms_ago: millis(one.at.elapsed()),
        };
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lately = kept.iter().rev().filter(|one| one.at.elapsed() < LATELY);
        lately.filter(|one| !reads(one.key) && !has_come(one)).map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_senders_are_kept_each_of_them_once() {
        let strangers = UnknownSenders::default();
        let note = |port: u16| {
            let (from, sender) = (SocketAddr::from(([10, 0, 0, 1], port)), NodeId(port.into()));
            strangers.note(&DriverNotice::Node(Notice::UnknownKey { from, sender, key: KeyId(7) }));
        };
        (1..=70).for_each(note);
        note(20);
        let kept = strangers.0.lock().expect("it is free");
        assert_eq!(kept.len(), STRANGERS_MAX);
        assert_eq!((kept[0].addr.port(), kept[STRANGERS_MAX - 1].addr.port()), (7, 20));
    }
}
