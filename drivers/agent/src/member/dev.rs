//! `bruit agent --dev`: a cluster that is new by construction, and can therefore skip the start-up waits.
//!
//! Its name is random, so no earlier process can hold one of its locks.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::thread;
use std::time::{Duration, Instant};

use bruit::Bruit;
use bruit::coordination::Leadership;
pub(super) use bruit::internal::options::DEV_NAME as NAME;
use bruit::internal::options::{DevCluster, DevSeat, Naming, dev_bind_address, dev_cluster};

use crate::base::failure::Failure;
use crate::cli::{AgentArgs, ConfigArgs};
use crate::config::ResolvedOptions;
use crate::protocol::line::LineView;

/// How long a `--dev` agent waits for its first election before it serves requests. The election normally
/// takes milliseconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// How often an agent without a vote checks whether its cluster has ended.
const END_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The part of this agent in its temporary cluster.
#[derive(Debug)]
pub(super) enum Role {
    /// It is the only member of the cluster with this name.
    Alone(String),
    /// It is a voter of the working directory's cluster.
    Voter(DevSeat),
    /// It joins that cluster without a vote.
    Guest(DevCluster),
}

/// The role is chosen once, so that a reload sees no change.
static ROLE: OnceLock<Role> = OnceLock::new();

impl Role {
    /// Chooses the role. Only an agent that is about to start may do so, because that can take a seat.
    pub(super) fn choose(args: &AgentArgs, options: &ResolvedOptions) -> Result<(), Failure> {
        let failure = |reason| Failure::Refused(format!("--dev: {reason}"));
        let role = match options.dev_voters {
            0 | 1 => DevCluster::running().map_err(failure)?.map(Self::Guest),
            _ if args.name.is_some() || args.id.is_some() || !args.bind.is_empty() => {
                return Err(Failure::Usage(
                    "BRUIT_DEV chooses each voter's name and address; omit --name, --id and --bind"
                        .to_owned(),
                ));
            }
            voters => Some(Self::Voter(DevCluster::take_seat(voters).map_err(failure)?)),
        };
        if let Some(role) = role {
            ROLE.get_or_init(|| role);
        }
        Ok(())
    }

    pub(super) fn get() -> &'static Self {
        ROLE.get_or_init(|| Self::Alone(dev_cluster()))
    }

    pub(super) const fn seat(&self) -> Option<&DevSeat> {
        if let Self::Voter(seat) = self { Some(seat) } else { None }
    }

    /// Returns the cluster, if it has other members.
    pub(super) const fn shared(&self) -> Option<&DevCluster> {
        match self {
            Self::Alone(_) => None,
            Self::Voter(DevSeat { cluster, .. }) | Self::Guest(cluster) => Some(cluster),
        }
    }

    fn cluster(&self) -> &str {
        match self {
            Self::Alone(name)
            | Self::Voter(DevSeat { cluster: DevCluster { name, .. }, .. })
            | Self::Guest(DevCluster { name, .. }) => name,
        }
    }

    /// Returns whether this is the first process with its vote, which may skip the start-up waits.
    pub(super) const fn is_new(&self) -> bool {
        matches!(self, Self::Alone(_) | Self::Voter(DevSeat { is_new: true, .. }))
    }

    pub(super) fn describe(&self) -> String {
        let cluster = self.cluster();
        match self {
            Self::Alone(_) => {
                format!("this is the only voter of the temporary cluster {cluster}; it persists nothing")
            }
            Self::Voter(_) => format!(
                "this is a voter of the temporary cluster {cluster}, whose data ends with its last voter"
            ),
            Self::Guest(_) => {
                format!("this member joins the temporary cluster {cluster} without a vote, and stops with it")
            }
        }
    }
}

/// Returns the configuration arguments for a `--dev` agent. Fails if the settings file names a cluster.
pub(super) fn config_args(args: &AgentArgs, options: &ResolvedOptions) -> Result<ConfigArgs, Failure> {
    if options.file.as_ref().is_some_and(|file| file.contains("cluster")) {
        return Err(Failure::Usage(Naming::Flags.dev_conflict("`cluster` in the --config file")));
    }
    Ok(ConfigArgs {
        cluster: Some(Role::get().cluster().to_owned()),
        preset: args.config.preset,
        config: None,
    })
}

/// Sends `reason` once all voters have ended, if this agent has no vote. It could never serve again.
pub(super) fn stop_with_cluster<T: Send + 'static>(shutdown: Sender<T>, reason: T) -> std::io::Result<()> {
    let Role::Guest(cluster) = Role::get() else { return Ok(()) };
    let watch = move || {
        while !cluster.has_ended() {
            thread::sleep(END_POLL_INTERVAL);
        }
        _ = shutdown.send(reason);
    };
    thread::Builder::new().name("bruit-dev".to_owned()).spawn(watch).map(drop)
}

/// Returns the loopback address to bind.
pub(super) fn bind(requested: &str) -> Result<String, Failure> {
    if let Some(addr) =
        Role::get().seat().map(|seat| seat.addr.to_string()).or_else(|| dev_bind_address(requested))
    {
        return Ok(addr);
    }
    Err(Failure::Usage(format!(
        "--bind is {requested:?}, but --dev needs a loopback address with a port, such as 127.0.0.1:7946"
    )))
}

/// Waits until there is a leader, so that even the first `bruit lock --try` succeeds.
pub(super) fn await_leadership(bruit: &Bruit) {
    // No election succeeds before the last voter has started.
    if Role::get().seat().is_some_and(|seat| seat.cluster.voters().last() != Some(&seat.name)) {
        return;
    }

    let started = Instant::now();
    let has_leader =
        || matches!(bruit.leadership(), Leadership::Leading { .. } | Leadership::Following { .. });
    while !has_leader() && started.elapsed() < ELECTION_TIMEOUT {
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
