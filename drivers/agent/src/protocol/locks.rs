//! Named locks.

use serde::{Deserialize, Serialize};

use crate::base::duration::span;
use crate::base::label::{harmless, label};
use crate::base::table::table;

/// A request for a lock. Agents of release 0.1.1 reject the optional fields, so those are omitted when unused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockRequest {
    pub(crate) name: String,
    pub(crate) wait_ms: Option<u64>,
    /// Whether to give up unless the lock is free.
    #[serde(rename = "try")]
    pub(crate) attempt: bool,
    /// Whether the client accepts each grant with `AcceptLock`. A grant that it does not accept is withdrawn.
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
}

/// A lock that a caller has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockedView {
    pub(crate) lock: String,
    pub(crate) token: String,
    /// By this number the agent knows the command that runs meanwhile.
    pub(crate) user: u64,
    /// After the loss of the lock the command has so long to end.
    pub(crate) ends_ms: u64,
}

/// One holder of a lock, or a member that waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockView {
    pub(crate) lock: String,
    pub(crate) id: String,
    pub(crate) name: String,
    /// The token of the holder; none if the member waits.
    pub(crate) token: Option<String>,
    /// How long ago its program asked for the lock.
    pub(crate) asked_ms: u64,
}

/// The table of `bruit locks`: a line for each lock.
pub(crate) fn locks_text(locks: &[LockView]) -> String {
    let mut rows: Vec<[String; 5]> = Vec::new();
    for view in locks {
        let (name, member) = (harmless(&view.lock), label(&view.name, &view.id));
        let asked = span(view.asked_ms);
        match rows.last_mut().filter(|row| row[0] == name) {
            Some(row) if view.token.is_none() => {
                let before = if row[4].is_empty() { "" } else { ", " };
                row[4] += &format!("{before}{member} ({asked})");
            }
            _ => {
                let none = || "-".to_owned();
                rows.push(match &view.token {
                    Some(token) => [name, member, asked, token.clone(), String::new()],
                    None => [name, none(), none(), none(), format!("{member} ({asked})")],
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
    fn each_lock_has_one_line_with_its_holder_and_those_that_wait() {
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
