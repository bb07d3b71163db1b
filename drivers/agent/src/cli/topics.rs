//! The command list of `bruit --help`, grouped by topic.
//!
//! clap has no headings for subcommands, so the list is part of a help template. clap does not wrap a
//! template: the summary of each command must fit on one line.

use clap::{Command, Subcommand};

use super::CliCommand;

/// Each heading with its commands, in display order.
const TOPICS: [(&str, &[&str]); 12] = [
    ("Agent", &["agent", "config", "reload", "leave"]),
    ("Membership", &["members", "join", "peers", "tags", "ping", "why", "force-leave"]),
    ("Monitoring", &["info", "health", "top", "monitor", "stats"]),
    ("Broadcasts and queries", &["broadcast", "listen", "messages", "pending", "query", "answer"]),
    ("KV store (shared by the cluster)", &["kv"]),
    ("Registers (linearizable and durable)", &["register"]),
    ("Member maps (one per member)", &["put", "get", "delete", "keys", "watch", "snapshot"]),
    (
        "Locks, shards, leader election and quorum",
        &["lock", "locks", "shards", "leader", "resign", "elect", "status", "roster", "domains"],
    ),
    ("Maintenance of the voters", &["can-stop", "recover"]),
    ("Scheduled jobs", &["schedule", "schedules", "run-now"]),
    ("Encryption", &["keygen", "keyring"]),
    ("Tools (no agent needed)", &["estimate", "replay", "archived", "completions", "man", "version"]),
];

/// Returns the help template of the top-level command.
pub(super) fn help_template() -> String {
    let root = CliCommand::augment_subcommands(Command::new("bruit"));
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();

    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (topic, names) in TOPICS {
        text += &format!("\n{header}{topic}:{header:#}\n");
        for name in names {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            text += &format!("  {literal}{name:<width$}{literal:#}  {about}\n");
        }
    }

    text += &format!("\n{header}Options:{header:#}\n");
    text + "{options}\n\nRun `bruit help COMMAND` for details on a command.\n"
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_visible_command_is_in_exactly_one_topic() {
        let root = Cli::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        let mut listed: Vec<_> = TOPICS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn help_lists_each_command_with_its_summary_under_its_topic() {
        let help = Cli::command().render_help().to_string();
        assert!(help.contains("\nEncryption:\n  keygen       Generate an encryption key\n"), "{help}");
    }
}
