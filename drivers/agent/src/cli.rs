//! The command line. The doc comments are the help texts.

mod agent;
mod client;
mod hooks;
mod kv;
mod locks;
mod queries;
mod registers;
mod schedules;
pub(crate) mod tips;
mod tools;
mod topics;
mod values;

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::base::failure::Failure;

pub(crate) use agent::{AgentArgs, ConfigArgs, Elect, LogLevel, Preset};
pub(crate) use client::{ClientCommand, Domains, Format, Keys, MembersArgs, Peers, RosterCommand, Tags};
pub(crate) use hooks::HookArgs;
pub(crate) use kv::{KvCommand, PutArgs};
pub(crate) use locks::LockArgs;
pub(crate) use queries::{AnswerArgs, QueryArgs};
pub(crate) use registers::{FenceArgs, RegisterCommand, WriteArgs};
pub(crate) use schedules::{ScheduleArgs, ScheduleRole};
pub(crate) use tools::{EstimateArgs, ReplayArgs};
pub(crate) use values::Kinds;
pub(crate) use values::{seed, version};

/// The exit code of `bruit lock` if it does not run the command. `env` and `timeout` use the same code.
pub(crate) const EXIT_LOCK_REFUSED: u8 = 125;

/// Gossip-based cluster membership, broadcast, queries, key-value store, leader election and locks. `bruit
/// agent` runs a member; most other commands send a request to it.
///
/// Exit codes: 0 success, 1 request failed or rejected, 2 no agent reachable, 3 usage error. Register
/// requests also use 4 (unavailable, without effect), 5 (outcome unknown) and 6 (fenced read refused). A KV write
/// exits with 5 if the disk has not stored it.
#[derive(Debug, Parser)]
#[command(name = "bruit", version, max_term_width = 80, help_template = topics::help_template())]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) subcommand: CliCommand,
    /// The path of the agent's control socket. By default, the agent chooses a path. The other commands find
    /// that path if the current user runs only one agent. Set this option when the agent runs as a service,
    /// because the default directory is often removed when the user logs out.
    #[arg(long, global = true, value_name = "SOCKET")]
    pub(crate) control: Option<PathBuf>,
    /// Print JSON, one value per line.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Run a cluster member.
    ///
    /// Ctrl-C or SIGTERM makes the agent leave the cluster gracefully. A second signal stops it immediately.
    ///
    /// If the agent runs with --config and without a terminal (for example as a service), SIGHUP reloads the
    /// configuration, like `bruit reload`. Otherwise SIGHUP makes the agent leave the cluster.
    ///
    /// Ignored signals stay ignored, as under nohup. The exit code is 0 after a leave, and 1 after a panic of
    /// the core.
    ///
    /// `docker run --env-file` keeps quotes and comments as part of a value. The agent checks its options for
    /// these, for control characters, and for an unexpanded ~ or variable. Such a number, keyword or address
    /// is an error. So is such a path, unless it exists. Such a list of voters never creates the first
    /// roster. A name, cluster, zone, tag or control socket is used as it is, with a warning.
    ///
    /// To correct a path that is in use, stop the agent and move its files first. A corrected name or cluster
    /// is a different one, to which the state directory does not belong. An empty --name, --cluster or --bind
    /// counts as not given.
    #[command(
        after_help = "Each option can also be set in the --config file or in an environment variable, \
                      such as BRUIT_BIND for --bind. The command line overrides the environment, which \
                      overrides the file."
    )]
    Agent(Box<AgentArgs>),
    #[command(flatten)]
    Client(ClientCommand),
    /// Estimate latency and traffic for a given cluster size.
    Estimate(EstimateArgs),
    /// Replay a journal and verify the recorded actions.
    ///
    /// A journal is a recording of an agent's events, made with `bruit agent --journal`. Only the release
    /// that wrote a journal can replay it. For a journal from a different release, --events still lists the
    /// events.
    ///
    /// A journal keeps 8 files of 16 MiB, and deletes the oldest first. Each file starts with a snapshot, so
    /// replay needs no earlier file, except with link-local IPv6 addresses. Replay reports gaps, and skips
    /// corrupt files.
    ///
    /// Killing the agent loses no events, but a power failure can. On a full disk, recording pauses until
    /// there is space. Members that run concurrently need separate directories.
    Replay(ReplayArgs),
    /// Generate an encryption key.
    ///
    /// The key is printed to standard output, and its id to standard error. Every agent needs the key in the
    /// file passed to `bruit agent --keyring FILE`.
    ///
    /// Each line of that file is a key (32 bytes in base64), or the word `unsealed`, which allows unencrypted
    /// traffic. `#` starts a comment. A rotation adds `replaces ID since TIME` to its key, and members send
    /// each other only such keys. Logs and journals contain only the ids of keys.
    ///
    /// A file has at most five entries, including `unsealed`. Commands write at most four, which leaves room
    /// for a concurrent rotation.
    Keygen {
        /// Add the key as the first line of this file instead of printing it. The file is created if it does
        /// not exist.
        #[arg(long, value_name = "FILE")]
        add: Option<PathBuf>,
        /// Derive the key from a passphrase, read from the terminal or standard input. The same passphrase
        /// and cluster name always give the same key. A random key is stronger.
        ///
        /// One captured datagram allows an offline dictionary attack, so use a passphrase only if you cannot
        /// distribute a file. The derivation is Argon2id, with 64 MiB and three passes.
        #[arg(long, requires = "cluster")]
        passphrase: bool,
        /// Use the passphrase exactly as typed. By default it is normalised to Unicode NFC.
        #[arg(long, requires = "passphrase")]
        as_typed: bool,
        /// The cluster name that --passphrase uses to derive the key.
        #[arg(long, value_name = "NAME", requires = "passphrase")]
        cluster: Option<String>,
    },
    /// Print a shell completion script.
    ///
    /// Example: `bruit completions bash > /etc/bash_completion.d/bruit`
    Completions {
        /// The shell.
        #[arg(ignore_case = true)]
        shell: clap_complete::Shell,
    },
    /// Print a manual page, or write all pages to a directory.
    Man {
        /// The command, such as `members` or `kv put`. The default is `bruit` itself.
        #[arg(conflicts_with = "into")]
        command: Vec<String>,
        /// Write all pages to this directory.
        #[arg(long, value_name = "DIR")]
        into: Option<PathBuf>,
    },
    /// Print the version of this binary.
    ///
    /// `bruit info` shows the version of the running agent.
    Version,
    /// List archived state from other clusters or earlier generations.
    ///
    /// An agent archives saved state that belongs to a different cluster, or to an earlier generation of its
    /// cluster. A generation is one lifetime of a cluster, and starts when the cluster's first roster (list
    /// of voters) is created.
    ///
    /// This command prints each archived roster in the format that `bruit roster set` accepts. It also lists
    /// the archived keys of the member map and the KV store, and each copy of the registers that was
    /// archived, replaced or damaged.
    ///
    /// bruit never deletes an archive. `bruit health` warns while a replaced copy of the registers exists, and
    /// while an earlier generation has KV keys.
    ///
    /// To restore the state of a different cluster, start an agent with the same state directory, and pass
    /// that cluster's name to `bruit agent --cluster`.
    #[command(name = "archived")]
    Archived {
        /// The state directory. It may be in use by a running agent.
        #[arg(long, value_name = "DIR")]
        state: PathBuf,
        /// Show only the state of this cluster. To select an earlier generation, pass the tag that the
        /// listing shows after `#`, such as life-0123456789abcdef.
        #[arg(long, value_name = "NAME")]
        cluster: Option<String>,
        /// Print the archived value of this key instead of the listing. You can pipe the value to
        /// `bruit put KEY -`, or for a KV key to `bruit kv put KEY -`.
        #[arg(long)]
        key: Option<String>,
        /// Print the registers of the archive with this tag, such as replaced-1 or damaged, in the format of
        /// `bruit register import`.
        #[arg(long, value_name = "TAG", conflicts_with_all = ["cluster", "key"])]
        registers: Option<String>,
        /// Print the KV keys of the archive with this tag, such as life-0123456789abcdef, in the format of
        /// `bruit kv import`. Values with a TTL are omitted.
        #[arg(long, value_name = "TAG", conflicts_with_all = ["cluster", "key", "registers"])]
        kv: Option<String>,
    },
}

/// Returns the exit code for a usage error. `bruit lock` reserves the low codes for the command that it runs.
pub(crate) fn usage_code(args: &[String]) -> u8 {
    let is_lock = args.get(1).is_some_and(|word| word == "lock");
    if is_lock { EXIT_LOCK_REFUSED } else { Failure::USAGE_EXIT_CODE }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_choice_may_have_any_letter_case() {
        fn check(command: &clap::Command) {
            for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
                let is_choice = !arg.get_possible_values().is_empty();
                assert!(!is_choice || arg.is_ignore_case_set(), "{}: {}", command.get_name(), arg.get_id());
            }
            command.get_subcommands().for_each(check);
        }

        check(&Cli::command());
    }

    #[test]
    fn help_fits_80_columns() {
        fn check(command: &mut clap::Command) {
            for help in [command.render_help(), command.render_long_help()] {
                let help = help.to_string();
                let long = help.lines().find(|line| line.chars().count() > 80);
                assert_eq!(long, None, "{}", command.get_name());
            }
            for subcommand in command.get_subcommands_mut() {
                check(subcommand);
            }
        }

        let mut command = Cli::command();
        command.build();
        check(&mut command);
    }
}
