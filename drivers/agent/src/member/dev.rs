//! `bruit agent --dev`: a cluster that is new by construction, and can therefore skip the start-up waits.
//!
//! Its name is random, so no earlier process can hold one of its locks.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bruit::Bruit;
pub(super) use bruit::internal::options::DEV_NAME as NAME;
use bruit::internal::options::{Naming, dev_bind_address, dev_cluster};

use crate::base::failure::Failure;
use crate::cli::{AgentArgs, ConfigArgs};
use crate::config::ResolvedOptions;
use crate::protocol::line::LineView;

/// How long a `--dev` agent waits for its first election before it serves requests. The election normally
/// takes milliseconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The random cluster name. It is generated once, so that a reload sees no change.
static CLUSTER: LazyLock<String> = LazyLock::new(dev_cluster);

/// Returns the configuration arguments for a `--dev` agent. Fails if the settings file names a cluster.
pub(super) fn config_args(args: &AgentArgs, options: &ResolvedOptions) -> Result<ConfigArgs, Failure> {
    if options.file.as_ref().is_some_and(|file| file.contains("cluster")) {
        return Err(Failure::Usage(Naming::Flags.dev_conflict("`cluster` in the --config file")));
    }
    Ok(ConfigArgs { cluster: Some(CLUSTER.clone()), preset: args.config.preset, config: None })
}

/// Returns the loopback address to bind.
pub(super) fn bind(requested: &str) -> Result<String, Failure> {
    if let Some(addr) = dev_bind_address(requested) {
        return Ok(addr);
    }
    Err(Failure::Usage(format!(
        "--bind is {requested:?}, but --dev needs a loopback address with a port, such as 127.0.0.1:7946"
    )))
}

/// Waits until this member leads, so that even the first `bruit lock --try` succeeds.
pub(super) fn await_leadership(bruit: &Bruit) {
    let started = Instant::now();
    while bruit.token().is_none() && started.elapsed() < ELECTION_TIMEOUT {
        thread::sleep(Duration::from_millis(2));
    }
}

/// Recognises the log lines that are routine in a temporary cluster of one member.
#[derive(Debug, Default)]
pub(crate) struct LogFilter {
    has_seen_peer: AtomicBool,
}

impl LogFilter {
    /// Returns whether a line should be hidden. Once another member has appeared, no line is hidden, because
    /// changes of the quorum and the leader are then no longer predictable.
    pub(super) fn hides(&self, line: &LineView) -> bool {
        if line.fields.get("member").is_some_and(|member| member["name"] != line.agent) {
            self.has_seen_peer.store(true, Ordering::Relaxed);
        }
        if self.has_seen_peer.load(Ordering::Relaxed) {
            return false;
        }

        match line.event.as_str() {
            // These events occur in every run: the member starts, creates the roster, elects itself, and
            // finally leaves.
            "up" | "updated" | "reincarnated" | "roster" | "status" | "standing" | "leader" | "left" => true,
            // The start-up message of `--dev` has already stated that nothing is persisted.
            "kv-left" => true,
            // A lost lock is a warning, and stays visible.
            "lock" => line.level == "info",
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(event: &str, level: &str) -> LineView {
        LineView { agent: NAME.into(), event: event.into(), level: level.into(), ..LineView::default() }
    }

    #[test]
    fn dev_mode_always_logs_lost_locks_and_failures() {
        let filter = LogFilter::default();
        for event in ["lock", "trouble", "command"] {
            assert!(!filter.hides(&line(event, "warn")), "{event}");
        }
    }

    #[test]
    fn dev_mode_logs_every_line_once_another_member_has_joined() {
        let filter = LogFilter::default();
        for (member, is_hidden) in [(NAME, true), ("peer", false)] {
            let mut up = line("up", "info");
            up.fields.insert("member".to_owned(), json!({ "name": member }));

            assert_eq!(filter.hides(&up), is_hidden);
            assert_eq!(filter.hides(&line("standing", "warn")), is_hidden);
        }
    }
}
