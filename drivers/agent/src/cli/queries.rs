//! The arguments of `bruit query` and `bruit answer`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;

use super::values::tag;

/// The content and the recipients of a query.
#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    /// The query name, which selects the handler on each member.
    pub(crate) name: String,
    /// The payload, or - to read it from standard input. At most 1024 bytes.
    #[arg(default_value = "", hide_default_value = true, allow_negative_numbers = true)]
    pub(crate) text: OsString,
    /// Send the query directly to this member, given by name or by id such as n42, and to no others. May be
    /// repeated, up to 64 times.
    ///
    /// The query name then counts towards the size limit. An unknown member fails the command before anything
    /// is sent.
    #[arg(long, value_name = "MEMBER")]
    pub(crate) to: Vec<String>,
    /// Query only members with this tag. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag)]
    pub(crate) tag: Vec<(String, String)>,
    /// Query only members in this failure zone.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) zone: String,
    /// How long to wait for responses. In a large cluster, members delay their responses by up to half of
    /// this time, to avoid a burst of traffic.
    #[arg(
        long,
        visible_alias = "timeout",
        value_name = "DURATION",
        default_value = "5s",
        value_parser = crate::base::duration::positive,
        allow_hyphen_values = true
    )]
    pub(crate) within: Duration,
}

/// The query name that `bruit answer` handles, and its response.
#[derive(Debug, Args)]
pub(crate) struct AnswerArgs {
    /// The query name to respond to.
    pub(crate) name: String,
    /// The response. At most 1024 bytes.
    #[arg(allow_negative_numbers = true, required_unless_present = "exec", conflicts_with = "exec")]
    pub(crate) text: Option<OsString>,
    /// Run this shell command for each query and respond with its output. The command receives the query as
    /// described for `bruit agent --on-query`.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) exec: Option<String>,
    /// Exit after one response.
    #[arg(long)]
    pub(crate) once: bool,
}
