//! Named locks.

use serde::{Deserialize, Serialize};

use crate::base::duration::format_ms;
use crate::base::label::{harmless, label};
use crate::base::table::table;
use crate::protocol::cluster::ClusterView;

/// A request for a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockRequest {
    pub(crate) name: String,
    pub(crate) wait_ms: Option<u64>,
    /// Whether to fail instead of waiting if the lock is not free.
    #[serde(rename = "try")]
    pub(crate) attempt: bool,
    /// Whether the client must confirm each grant with `AcceptLock`. The agent then withdraws an unconfirmed
    /// grant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accept: bool,
    /// The agent keeps the lock for at least this long after the grant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) min_hold_ms: Option<u64>,
    /// The lock's time to live. The default is three lease durations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ttl_ms: Option<u64>,
    /// The tokens of the locks under which the client itself runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) inside: Vec<String>,
    /// Whether the client stops its work as soon as the lock is lost or the connection closes, whatever its
    /// deadline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stops_on_close: bool,
    /// Whether to queue as a standby (rule E36). It has no effect together with `ttl_ms`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) standby: bool,
}

impl LockRequest {
    /// Whether the client may work until its `deadline_ms` without reading its connection.
    pub(crate) const fn relies_on_deadline(&self) -> bool {
        self.accept && !self.stops_on_close
    }
}

/// A lock that was granted to the client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockedView {
    pub(crate) lock: String,
    pub(crate) token: String,
    /// The grant id, with which the client can register its job's process group.
    pub(crate) user: u64,
    /// The time from the loss of the lock until the job must be killed.
    pub(crate) ends_ms: u64,
    /// The cluster in which the token is valid, if the agent reports it.
    pub(crate) cluster: Option<ClusterView>,
}

/// One holder of a lock, or a member that waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockView {
    pub(crate) lock: String,
    pub(crate) id: String,
    pub(crate) name: String,
    /// The holder's fencing token, or `None` for a waiter.
    pub(crate) token: Option<String>,
    /// The age of the lock request.
    pub(crate) asked_ms: u64,
}

/// The table of `bruit locks`: a line for each lock.
pub(crate) fn locks_text(locks: &[LockView]) -> String {
    let mut rows: Vec<[String; 5]> = Vec::new();
    for view in locks {
        let name = harmless(&view.lock);
        let member = label(&view.name, &view.id);
        let age = format_ms(view.asked_ms);
        match rows.last_mut().filter(|row| row[0] == name) {
            Some(row) if view.token.is_none() => {
                let separator = if row[4].is_empty() { "" } else { ", " };
                row[4] += &format!("{separator}{member} ({age})");
            }
            _ => {
                let none = || "-".to_owned();
                rows.push(match &view.token {
                    Some(token) => [name, member, age, token.clone(), String::new()],
                    None => [name, none(), none(), none(), format!("{member} ({age})")],
                });
            }
        }
    }

    if rows.is_empty() {
        "no locks are held\n".to_owned()
    } else {
        table(["LOCK", "HOLDER", "ASKED", "TOKEN", "WAITING"], &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_one_row_per_lock_with_holder_and_waiters() {
        let view = |lock: &str, name: &str, token: Option<&str>| LockView {
            lock: lock.to_owned(),
            id: "n1".to_owned(),
            name: name.to_owned(),
            token: token.map(str::to_owned),
            asked_ms: 2_000,
        };
        let locks = [
            view("a", "one", Some("7")),
            view("a", "two", None),
            view("a", "six", None),
            view("b", "", None),
        ];

        let text = locks_text(&locks);
        assert_eq!(
            text.lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
                .collect::<Vec<_>>(),
            ["LOCK HOLDER ASKED TOKEN WAITING", "a one 2.0s 7 two (2.0s), six (2.0s)", "b - - - n1 (2.0s)"]
        );
        assert_eq!(locks_text(&[]), "no locks are held\n");
    }
}
