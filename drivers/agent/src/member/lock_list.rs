//! `bruit locks`: reads the list of holders and waiters from the leader, one datagram at a time.

use std::time::Duration;

use bruit::DriverNotice;
use bruit::coordination::{Leadership, LockQueue};
use bruit::core::{Command, Notice};

use crate::base::duration::millis;
use crate::base::label::node_label;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::locks::LockView;
use crate::protocol::refusal::{Code, Refusal};

/// How long to wait for the leader to send a page of the lock list before requesting it again.
const PAGE_TIMEOUT: Duration = Duration::from_millis(500);
const PAGE_ATTEMPTS: u32 = 6;

impl RequestHandler {
    /// Lists the holders and waiters of all locks whose names have this prefix.
    pub(crate) fn locks(&self, prefix: &str) -> Result<Reply, Refusal> {
        let mut lines = Vec::<LockQueue>::new();
        let mut from = prefix.to_owned();
        let mut skip = 0;
        loop {
            let page = self.fetch_lock_page(&from, skip)?;
            let is_last = page.is_empty() || page.iter().any(|entry| !entry.name.starts_with(prefix));
            lines.extend(page.into_iter().filter(|entry| entry.name.starts_with(prefix)));
            if is_last {
                break;
            }

            // One lock's queue can span pages, so the next page skips the entries that are already listed.
            let Some(last) = lines.last() else { break };
            from.clone_from(&last.name);
            let seen = lines.iter().rev().take_while(|entry| entry.name == from).count();
            skip = u32::try_from(seen).unwrap_or(u32::MAX);
        }

        let view = |entry: LockQueue| LockView {
            lock: entry.name,
            id: entry.member.to_string(),
            name: self.name_of(entry.member),
            token: entry.token.map(|token| token.to_string()),
            asked_ms: millis(entry.asked),
        };
        Ok(Reply::Locks(lines.into_iter().map(view).collect()))
    }

    /// Requests one page of the list from the leader, and retries after a timeout.
    fn fetch_lock_page(&self, from: &str, skip: u32) -> Result<Vec<LockQueue>, Refusal> {
        let is_list = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::LockList { .. }));
        let mut notices = self.hub.subscribe(is_list);

        for _ in 0..PAGE_ATTEMPTS {
            self.command(Command::ListLocks { from: from.to_owned(), skip })?;
            while let Ok(notice) = notices.recv_timeout(PAGE_TIMEOUT) {
                if let DriverNotice::Node(Notice::LockList { from: page_from, skip: page_skip, lines }) =
                    notice
                    && (page_from.as_str(), page_skip) == (from, skip)
                {
                    return Ok(lines);
                }
            }
        }

        let text = self.bruit.read(|node| match node.election().elected() {
            Leadership::Following { leader, .. } => {
                format!(
                    "no response from the leader {}: it is unreachable, or runs a release without locks",
                    node_label(node, leader)
                )
            }
            other @ (Leadership::Leading { .. } | Leadership::Vacant | Leadership::NoQuorum | _) => {
                other.to_string()
            }
        });
        Err(Refusal::new(Code::NotReady, text))
    }
}
