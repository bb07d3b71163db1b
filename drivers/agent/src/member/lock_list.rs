//! `bruit locks`: reads the list of holders and waiters from the leader, one datagram at a time.

use std::time::Duration;

use bruit_udp::core::{Command, Notice};
use bruit_udp::{DriverNotice, Leadership, LockLine};

use crate::base::duration::millis;
use crate::base::label::node_label;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::locks::LockView;
use crate::protocol::refusal::{Code, Refusal};

/// A page of the list is requested again after this time.
const LISTS_WITHIN: Duration = Duration::from_millis(500);
const LIST_TRIES: u32 = 6;

impl RequestHandler {
    /// All holders of locks whose names begin with `prefix`, and who waits for them.
    pub(crate) fn locks(&self, prefix: &str) -> Result<Reply, Refusal> {
        let (mut lines, mut from, mut skip) = (Vec::<LockLine>::new(), prefix.to_owned(), 0);
        loop {
            let part = self.locks_from(&from, skip)?;
            let is_last = part.is_empty() || part.iter().any(|line| !line.name.starts_with(prefix));
            lines.extend(part.into_iter().filter(|line| line.name.starts_with(prefix)));
            let Some(last) = lines.last().filter(|_| !is_last) else { break };
            from.clone_from(&last.name);
            let seen = lines.iter().rev().take_while(|line| line.name == from).count();
            skip = u32::try_from(seen).unwrap_or(u32::MAX);
        }
        let view = |line: LockLine| LockView {
            lock: line.name,
            id: line.member.to_string(),
            name: self.name_of(line.member),
            token: line.token.map(|token| token.to_string()),
            asked_ms: millis(line.asked),
        };
        Ok(Reply::Locks(lines.into_iter().map(view).collect()))
    }

    /// Asks the leader for a part of the list, again if no answer comes.
    fn locks_from(&self, from: &str, skip: u32) -> Result<Vec<LockLine>, Refusal> {
        let is_list = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::LockList { .. }));
        let mut notices = self.hub.read(is_list);
        for _ in 0..LIST_TRIES {
            self.command(Command::ListLocks { from: from.to_owned(), skip })?;
            while let Ok(notice) = notices.recv_timeout(LISTS_WITHIN) {
                if let DriverNotice::Node(Notice::LockList { from: of, skip: behind, lines }) = notice
                    && (of.as_str(), behind) == (from, skip)
                {
                    return Ok(lines);
                }
            }
        }
        let text = self.bruit.read(|node| match node.election().leadership() {
            Leadership::Following { leader, .. } => {
                format!(
                    "no response from the leader {}: it is unreachable, or runs a release without locks",
                    node_label(node, leader)
                )
            }
            nobody @ (Leadership::Leading { .. } | Leadership::Vacant | Leadership::NoQuorum | _) => {
                nobody.to_string()
            }
        });
        Err(Refusal::new(Code::NotReady, text))
    }
}
