//! The command line. The doc comments are the help texts.

mod agent;
mod ask;
mod hooks;
mod kv;
mod locks;
mod queries;
pub(crate) mod tips;
mod tools;
mod values;

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::base::failure::Failure;

pub(crate) use agent::{AgentArgs, ConfigArgs, Elect, LogLevel, Preset};
pub(crate) use ask::{Ask, Domains, Format, Keys, MembersArgs, Peers, RosterCommand, Tags};
pub(crate) use hooks::HookArgs;
pub(crate) use kv::{KvCommand, PutArgs};
pub(crate) use locks::LockArgs;
pub(crate) use queries::{AnswerArgs, QueryArgs};
pub(crate) use tools::{EstimateArgs, ReplayArgs};
pub(crate) use values::Kinds;
pub(crate) use values::{seed, version};

/// The exit code of `bruit lock` if it does not run the command, as that of `env` and `timeout`.
pub(crate) const LOCK_REFUSED: u8 = 125;

/// Gossip-based cluster membership, broadcast, queries, key-value store, leader election and locks.
/// `bruit agent` runs a member; most other commands send a request to it.
///
/// Exit codes: 0 done, 1 refused, 2 no agent reachable, 3 wrong usage.
#[derive(Debug, Parser)]
#[command(name = "bruit", version, max_term_width = 80)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) does: Does,
    /// The agent's local socket. By default the agent chooses a path, and the other commands find the socket if only
    /// one agent of this user runs. Give it to a service: the default directory often goes when its user logs out.
    #[arg(long, global = true, value_name = "SOCKET")]
    pub(crate) control: Option<PathBuf>,
    /// Print one JSON value a line.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Does {
    /// Run a member until Ctrl-C, which leaves the cluster. A second Ctrl-C stops at once.
    ///
    /// SIGTERM does the same. SIGHUP makes an agent with --config that has no terminal, such as a service, read the file again, as
    /// `bruit reload` does. Every other agent leaves at SIGHUP.
    #[command(
        after_help = "Each option can also stand in the file of --config, or in a variable: BRUIT_BIND for \
                            --bind. The command line wins over variables, and these win over the file."
    )]
    Agent(Box<AgentArgs>),
    #[command(flatten)]
    Ask(Ask),
    /// Estimate delays and traffic for a cluster of a given size.
    Estimate(EstimateArgs),
    /// Replay a journal, and check that the node acts exactly as recorded.
    ///
    /// Only the release that wrote a journal can replay it. Of those of other releases `--events` lists the
    /// events.
    Replay(ReplayArgs),
    /// Make a key for an encrypted group, and print it. Its id goes to standard error.
    ///
    /// All agents of the group need the key, in a file that `bruit agent --keyring FILE` names.
    Keygen {
        /// Add the key to this file instead, as its first line. The file is made if it is missing.
        #[arg(long, value_name = "FILE")]
        add: Option<PathBuf>,
        /// Make the key from a passphrase, which is read from the terminal or from standard input. The same passphrase and cluster
        /// give the same key everywhere. A key from randomness is stronger.
        #[arg(long, requires = "cluster")]
        passphrase: bool,
        /// Take the characters of the passphrase as they are typed, as bruit 0.1.0 did. Without it, a letter with a mark is one character.
        #[arg(long, requires = "passphrase")]
        as_typed: bool,
        /// The name of the cluster, for --passphrase.
        #[arg(long, value_name = "NAME", requires = "passphrase")]
        cluster: Option<String>,
    },
    /// Print the completions for a shell, such as `bruit completions bash > /etc/bash_completion.d/bruit`.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page of a command, or write those of all commands into a directory.
    Man {
        /// The command, such as `members` or `kv put`. Without one it is the page of `bruit` itself.
        #[arg(conflicts_with = "into")]
        command: Vec<String>,
        /// Write all pages into this directory.
        #[arg(long, value_name = "DIR")]
        into: Option<PathBuf>,
    },
    /// Print the version of this command. `bruit info` has that of the agent.
    Version,
    /// List what a state directory keeps of other clusters: rosters, as the files that `bruit roster set` takes, and the
    /// keys of maps.
    ///
    /// It comes back when an agent with this directory is started with the former --cluster.
    Aside {
        /// The state directory. An agent may run with it.
        #[arg(long, value_name = "DIR")]
        state: PathBuf,
        /// Only what is of this cluster. For an earlier life, which has no name, give what stands behind the `#`, such
        /// as life-0123456789abcdef.
        #[arg(long, value_name = "NAME")]
        cluster: Option<String>,
        /// Print the value of this key instead. `bruit put KEY -` takes it.
        #[arg(long)]
        key: Option<String>,
    },
}

/// The exit code for a wrong command line. `bruit lock` leaves the small ones to the command that it runs.
pub(crate) fn usage_code(words: &[String]) -> u8 {
    let is_lock = words.get(1).is_some_and(|word| word == "lock");
    if is_lock { LOCK_REFUSED } else { Failure::USAGE }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_fits_80_columns() {
        fn check(command: &mut clap::Command) {
            for help in [command.render_help(), command.render_long_help()] {
                let help = help.to_string();
                let long = help.lines().find(|line| line.chars().count() > 80);
                assert_eq!(long, None, "{}", command.get_name());
            }
            command.get_subcommands_mut().for_each(check);
        }
        let mut command = Cli::command();
        command.build();
        check(&mut command);
    }
}
