//! The options of `bruit agent` that integrate it with other applications on the host.

use std::net::SocketAddr;

use bruit::core::limits::QUERY_NAME_BYTES_MAX;
use clap::Args;

use super::values::addr;

/// The agent's event handlers, query handlers and HTTP endpoint.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct HookArgs {
    /// Answer queries named NAME with the output of a shell command. May be repeated.
    ///
    /// The command receives the query payload on standard input, the query name in BRUIT_QUERY and the
    /// sender's name in BRUIT_FROM. The command must finish within the query's timeout or one minute,
    /// whichever is shorter.
    #[arg(long, value_name = "NAME=COMMAND", value_parser = on_query)]
    pub(crate) on_query: Vec<(String, String)>,
    /// Run a shell command for each membership change, leader change and broadcast. May be repeated.
    ///
    /// The agent handles one event at a time, with a timeout of 30 seconds per event. Membership and leader
    /// changes take priority over broadcasts. BRUIT_EVENT is one of up, updated, restarted, suspected,
    /// refuted, down, left, forgotten, leader and delivered. BRUIT_TIME is the Unix time of the event in
    /// milliseconds.
    ///
    /// A membership change sets BRUIT_MEMBER, BRUIT_ADDR and BRUIT_ZONE, and passes the member as JSON on
    /// standard input. A leader change sets BRUIT_LEADER and BRUIT_TOKEN, which are empty if there is no
    /// leader. A broadcast sets BRUIT_FROM and BRUIT_TOPIC, and passes the payload on standard input.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) on_event: Vec<String>,
    /// Serve health, metrics, members and the leader over HTTP at this address, such as 127.0.0.1:7980. The
    /// endpoint is read-only and has no authentication.
    ///
    /// The paths are /health, /metrics, /members and /leader. `/metrics?labels=none` omits the labels
    /// `cluster` and `node`. The endpoint serves 64 concurrent clients, each for at most 20 seconds. On a wildcard
    /// address, an encrypted member does not serve /members.
    #[arg(long, value_name = "ADDR", value_parser = addr)]
    pub(crate) http: Option<SocketAddr>,
}

/// Parses `NAME=COMMAND`, splitting at the first `=`.
fn on_query(text: &str) -> Result<(String, String), String> {
    let (name, command) = text.split_once('=').ok_or_else(|| format!("{text:?} is not NAME=COMMAND"))?;
    let name = name.trim();
    let command = command.trim();
    if name.is_empty() || command.is_empty() {
        return Err(format!("{text:?} is not NAME=COMMAND"));
    }
    if name.len() > QUERY_NAME_BYTES_MAX {
        return Err(format!("query name too long: the maximum is {QUERY_NAME_BYTES_MAX} bytes"));
    }
    Ok((name.to_owned(), command.to_owned()))
}
