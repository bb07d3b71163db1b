//! Senders that share no encryption key with this member.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::duration::span;
use crate::base::table::table;

/// A sender whose datagrams are dropped, formatted for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StrangerView {
    pub(crate) addr: SocketAddr,
    /// The id of its key, or `unsealed` if it does not encrypt.
    pub(crate) key: String,
    /// The member that it says it is.
    pub(crate) id: String,
    pub(crate) name: String,
    /// Milliseconds since the last notice about it.
    pub(crate) noticed_ms_ago: u64,
}

/// The table behind that of the keys; empty if there is nobody.
pub(crate) fn strangers_text(strangers: &[StrangerView]) -> String {
    if strangers.is_empty() {
        return String::new();
    }
    let row = |one: &StrangerView| {
        let ago = format!("{} ago", span(one.noticed_ms_ago));
        [one.addr.to_string(), one.key.clone(), ago, one.name.clone()]
    };
    let rows: Vec<_> = strangers.iter().map(row).collect();
    format!(
        "\nignored senders (unknown key or unencrypted):\n{}",
        table(["SENDER", "KEY", "NOTICED", "AS MEMBER"], &rows)
    )
}
