//! The commands that need no agent.

use std::path::PathBuf;

use clap::Args;

use super::ConfigArgs;
use super::values::nodes;

#[derive(Debug, Args)]
pub(crate) struct EstimateArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
    /// The number of members.
    #[arg(long, value_parser = nodes, allow_negative_numbers = true)]
    pub(crate) nodes: u32,
}

#[derive(Debug, Args)]
pub(crate) struct ReplayArgs {
    /// The journal directory.
    pub(crate) dir: PathBuf,
    /// The key file that the member used while recording. Required if traffic was encrypted, because a
    /// journal does not contain the keys. Repeat this option if the keys changed during the recording.
    #[arg(long, value_name = "FILE")]
    pub(crate) keyring: Vec<PathBuf>,
    /// Print every event, even if a different release wrote the journal.
    #[arg(long)]
    pub(crate) events: bool,
}
