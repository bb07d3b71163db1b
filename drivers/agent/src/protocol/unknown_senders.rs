//! Senders that share no encryption key with this member.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::duration::format_ms;
use crate::base::table::table;

/// A sender whose datagrams are dropped, formatted for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnknownSenderView {
    pub(crate) addr: SocketAddr,
    /// The id of the sender's key, or `unsealed` for unencrypted datagrams.
    pub(crate) key: String,
    /// The member id that the sender claims.
    pub(crate) id: String,
    pub(crate) name: String,
    /// Milliseconds since the latest notice about the sender.
    pub(crate) noticed_ms_ago: u64,
}

/// Formats the second table of `bruit keyring`. Returns an empty string if there are no unknown senders.
pub(crate) fn unknown_senders_text(senders: &[UnknownSenderView]) -> String {
    if senders.is_empty() {
        return String::new();
    }

    let row = |sender: &UnknownSenderView| {
        let ago = format!("{} ago", format_ms(sender.noticed_ms_ago));
        [sender.addr.to_string(), sender.key.clone(), ago, sender.name.clone()]
    };
    let rows: Vec<_> = senders.iter().map(row).collect();
    format!(
        "\nignored senders (unknown key or unencrypted):\n{}",
        table(["SENDER", "KEY", "NOTICED", "AS MEMBER"], &rows)
    )
}
