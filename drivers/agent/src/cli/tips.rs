//! Tips for words that other systems have for a command. The most similar word of this command line would mislead.

use clap::Error;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// A word, and what does its work here.
const TIPS: [(&str, &str); 16] = [
    ("event", BROADCAST),
    ("publish", BROADCAST),
    (
        "exec",
        "bruit does not run arbitrary remote commands; `bruit query NAME` calls the query handlers of \
         members",
    ),
    ("reachability", REACHES),
    ("logs", "`bruit monitor` follows the agent's log"),
    ("debug", "`bruit info`, `bruit stats` and `bruit config` show the agent's internal state"),
    ("rtt", "`bruit ping MEMBER` measures the round-trip time"),
    ("validate", "`bruit config --check FILE` validates a configuration file"),
    ("catalog", MEMBERS),
    ("nodes", MEMBERS),
    ("services", "`bruit members --tag role=web` lists the members with a tag"),
    ("maint", "`bruit tags set` labels a member, and `bruit resign` prevents it from becoming the leader"),
    ("operator", VOTERS),
    ("raft", VOTERS),
    ("backup", BACKUP),
    ("restore", BACKUP),
];

const BROADCAST: &str = "`bruit broadcast TEXT` sends a message to all members";
const REACHES: &str = "`bruit broadcast --report 10s TEXT` reports which members received a message";
const MEMBERS: &str = "`bruit members` lists the members with their tags";
const VOTERS: &str = "`bruit roster` shows and replaces the voters, and `bruit status` shows their status";
const BACKUP: &str = "`bruit kv export` prints a backup, and `bruit kv import` restores it";

/// An option of another system with the command that it stands behind, and what does its work here.
const OPTIONS: [(&str, &str, &str); 6] = [
    ("tags", "-set", "`bruit tags set KEY=VALUE` sets a tag"),
    ("tags", "-delete", "`bruit tags unset KEY` removes a tag"),
    ("keys", "-list", "`bruit keyring` lists encryption keys; `bruit keys` lists the keys in member maps"),
    ("keys", "-install", ROTATE),
    ("keys", "-use", ROTATE),
    ("keys", "-remove", ROTATE),
];

const ROTATE: &str = "`bruit keyring rotate` distributes a new encryption key and retires the old keys";

/// The error with a tip that helps, if there is one for the unknown command or option among these words.
pub(crate) fn with_tip(mut error: Error, words: &[String]) -> Error {
    let tip = match (error.get(ContextKind::InvalidSubcommand), error.get(ContextKind::InvalidArg)) {
        (Some(ContextValue::String(word)), _) => {
            TIPS.iter().find(|(known, _)| known == word).map(|(_, tip)| (*tip).to_owned())
        }
        (_, Some(ContextValue::String(word))) if error.kind() == ErrorKind::UnknownArgument => {
            if word.starts_with('-') { single_dash(word, words) } else { lock_command(&error) }
        }
        _ => None,
    };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    }
    error
}

/// Returns the tip for a command that follows the lock name without `--`, as `flock` accepts it.
fn lock_command(error: &Error) -> Option<String> {
    let is_lock = error.get(ContextKind::Usage)?.to_string().contains(" lock ");
    is_lock.then(|| "put `--` before the command: bruit lock NAME -- COMMAND".to_owned())
}

/// The tip for a long option with one dash, as serf and consul take it. It is read as several letters here, of which this is the first
/// unknown one.
fn single_dash(letter: &str, words: &[String]) -> Option<String> {
    let is_it = |word: &&String| word.len() > 2 && !word.starts_with("--") && word.starts_with(letter);
    let word = words.iter().find(is_it)?;
    let name = word.split('=').next().unwrap_or(word);
    let known =
        OPTIONS.iter().find(|(command, option, _)| *option == name && words.iter().any(|it| it == command));
    Some(
        known.map_or_else(|| format!("long options take two dashes: -{name}"), |(.., tip)| (*tip).to_owned()),
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn words_of_other_systems_lead_to_the_command_here() {
        for (word, tip) in TIPS {
            let error = Cli::try_parse_from(["bruit", word]).expect_err("it is no command");
            let text = with_tip(error, &[]).to_string();
            assert!(text.contains(tip) && !text.contains("similar"), "{text}");
        }
        let text = with_tip(Cli::try_parse_from(["bruit", "membrs"]).expect_err("unknown"), &[]).to_string();
        assert!(text.contains("'members'"), "{text}");
    }

    #[test]
    fn options_with_one_dash_lead_to_those_here() {
        for (words, tip) in [
            ("members -status alive", "two dashes: --status"),
            ("tags -set role=web", "`bruit tags set KEY=VALUE`"),
            ("keys -list", "`bruit keyring` lists"),
            ("agent -node=one", "two dashes: --node"),
        ] {
            let words: Vec<_> = ["bruit"].into_iter().chain(words.split(' ')).map(str::to_owned).collect();
            let error = Cli::try_parse_from(&words).expect_err("it is refused");
            let text = with_tip(error, &words).to_string();
            assert!(text.contains(tip), "{text}");
        }
    }

    #[test]
    fn a_surplus_word_is_not_taken_for_an_option() {
        let message = |line: &str| {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            with_tip(Cli::try_parse_from(&words).expect_err("it is refused"), &words).to_string()
        };
        assert!(message("bruit lock job echo hi").contains("put `--` before the command"));
        assert!(!message("bruit kv put lock value surplus").contains("tip"));
    }
}
