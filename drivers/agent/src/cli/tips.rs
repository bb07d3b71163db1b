//! Tips for users who type a command or option of another tool, such as Serf or Consul. clap's suggestion of
//! the most similar spelling would mislead them.

use bruit::internal::options::intended_option;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, CommandFactory as _, Error};

use crate::cli::Cli;

/// Commands of other tools, each with a tip that names bruit's equivalent.
const COMMAND_TIPS: [(&str, &str); 18] = [
    ("event", BROADCAST_TIP),
    ("publish", BROADCAST_TIP),
    (
        "exec",
        "bruit does not run arbitrary remote commands; `bruit query NAME` calls the query handlers of \
         members",
    ),
    ("reachability", REACHABILITY_TIP),
    ("logs", "`bruit monitor` follows the agent's log"),
    ("debug", "`bruit info`, `bruit stats` and `bruit config` show the agent's internal state"),
    ("rtt", "`bruit ping MEMBER` measures the round-trip time"),
    ("validate", "`bruit config --check FILE` validates a configuration file"),
    ("catalog", MEMBERS_TIP),
    ("nodes", MEMBERS_TIP),
    ("services", "`bruit members --tag role=web` lists the members with a tag"),
    ("maint", "`bruit tags set` labels a member, and `bruit resign` prevents it from becoming the leader"),
    ("operator", VOTERS_TIP),
    ("raft", VOTERS_TIP),
    ("txn", "`bruit register write` changes several registers atomically"),
    (
        "lease",
        "`bruit lock` holds a lock while a command runs, and `bruit kv put --ttl` writes a key that expires",
    ),
    ("backup", BACKUP_TIP),
    ("restore", RESTORE_TIP),
];

const BROADCAST_TIP: &str = "`bruit broadcast TEXT` sends a message to all members";
const REACHABILITY_TIP: &str = "`bruit broadcast --report 10s TEXT` reports which members received a message";
const MEMBERS_TIP: &str = "`bruit members` lists the members with their tags";
const VOTERS_TIP: &str =
    "`bruit roster` shows and replaces the voters, and `bruit status` shows their status";
const BACKUP_TIP: &str =
    "`bruit register export` prints a backup of the registers, and `bruit kv export` one of the KV store";
const RESTORE_TIP: &str =
    "`bruit register import` restores a backup of the registers, and `bruit kv import` one of the KV store";

/// Tips for the options of other tools. Each entry has a command, an option, and a tip that names bruit's
/// equivalent.
const OPTION_TIPS: [(&str, &str, &str); 6] = [
    ("tags", "-set", "`bruit tags set KEY=VALUE` sets a tag"),
    ("tags", "-delete", "`bruit tags unset KEY` removes a tag"),
    ("keys", "-list", "`bruit keyring` lists encryption keys; `bruit keys` lists the keys in member maps"),
    ("keys", "-install", ROTATE_TIP),
    ("keys", "-use", ROTATE_TIP),
    ("keys", "-remove", ROTATE_TIP),
];

const ROTATE_TIP: &str = "`bruit keyring rotate` distributes a new encryption key and retires the old keys";

/// Adds a tip to an error about an unknown command or option, if a tip exists.
pub(crate) fn with_tip(mut error: Error, args: &[String]) -> Error {
    let tip = match (error.get(ContextKind::InvalidSubcommand), error.get(ContextKind::InvalidArg)) {
        (Some(ContextValue::String(arg)), _) => {
            COMMAND_TIPS.iter().find(|(known, _)| known == arg).map(|(_, tip)| (*tip).to_owned())
        }
        (_, Some(ContextValue::String(arg))) if error.kind() == ErrorKind::UnknownArgument => {
            match arg.strip_prefix("--") {
                Some(name) => intended_flag(name, args).map(|flag| format!("did you mean --{flag}?")),
                None if arg.starts_with('-') => single_dash_tip(arg, args),
                None => lock_command_tip(&error),
            }
        }
        _ => None,
    };

    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    }
    error
}

/// Returns the long option of the command in `args` that an unknown name probably means.
fn intended_flag(name: &str, args: &[String]) -> Option<String> {
    let mut root = Cli::command();
    root.build();
    let command =
        args.iter().skip(1).fold(&root, |command, arg| command.find_subcommand(arg).unwrap_or(command));

    let flags: Vec<&str> = command.get_arguments().filter_map(Arg::get_long).collect();
    intended_option(name, &flags).map(str::to_owned)
}

/// Returns the tip for a user who has omitted `--` between the lock name and the command, as `flock` allows.
fn lock_command_tip(error: &Error) -> Option<String> {
    let is_lock = error.get(ContextKind::Usage)?.to_string().contains(" lock ");
    is_lock.then(|| "put `--` before the command: bruit lock NAME -- COMMAND".to_owned())
}

/// Returns the tip for a long option with a single dash, as in Serf and Consul. clap parses such an option as
/// several short flags, and reports the first unknown one, `short_flag`.
fn single_dash_tip(short_flag: &str, args: &[String]) -> Option<String> {
    let is_match = |arg: &&String| arg.len() > 2 && !arg.starts_with("--") && arg.starts_with(short_flag);
    let arg = args.iter().find(is_match)?;
    let name = arg.split('=').next().unwrap_or(arg);

    let known = OPTION_TIPS
        .iter()
        .find(|(command, option, _)| *option == name && args.iter().any(|arg| arg == command));
    if let Some((.., tip)) = known {
        return Some((*tip).to_owned());
    }

    let flag = intended_flag(&name[1..], args).unwrap_or_else(|| name[1..].to_owned());
    Some(format!("long options take two dashes: --{flag}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn commands_of_other_tools_get_a_tip() {
        for (arg, tip) in COMMAND_TIPS {
            let error = Cli::try_parse_from(["bruit", arg]).expect_err("the command is unknown");
            let text = with_tip(error, &[]).to_string();
            assert!(text.contains(tip) && !text.contains("similar"), "{text}");
        }

        let text = with_tip(Cli::try_parse_from(["bruit", "membrs"]).expect_err("unknown"), &[]).to_string();
        assert!(text.contains("'members'"), "{text}");
    }

    #[test]
    fn backup_and_restore_tips_name_the_registers_and_the_kv_store() {
        for (arg, verb) in [("backup", "export"), ("restore", "import")] {
            let error = Cli::try_parse_from(["bruit", arg]).expect_err("the command is unknown");
            let text = with_tip(error, &[]).to_string();
            for store in ["register", "kv"] {
                assert!(text.contains(&format!("`bruit {store} {verb}`")), "{text}");
            }
        }
    }

    #[test]
    fn long_options_with_a_single_dash_get_a_tip() {
        for (args, tip) in [
            ("members -status alive", "two dashes: --status"),
            ("tags -set role=web", "`bruit tags set KEY=VALUE`"),
            ("keys -list", "`bruit keyring` lists"),
            ("agent -node=one", "two dashes: --name"),
        ] {
            let args: Vec<_> = ["bruit"].into_iter().chain(args.split(' ')).map(str::to_owned).collect();
            let error = Cli::try_parse_from(&args).expect_err("invalid arguments");
            let text = with_tip(error, &args).to_string();
            assert!(text.contains(tip), "{text}");
        }
    }

    #[test]
    fn every_synonym_leads_to_its_flag() {
        for (flag, synonyms) in bruit::internal::options::SYNONYMS {
            // `--tags` is an alias.
            for synonym in synonyms.iter().filter(|synonym| **synonym != "tags") {
                let args = ["bruit", "agent", &format!("--{synonym}=x")].map(str::to_owned);
                let text = with_tip(Cli::try_parse_from(&args).expect_err(synonym), &args).to_string();
                assert!(
                    text.contains(&format!("did you mean --{flag}?")) && !text.contains("similar"),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn missing_double_dash_tip_is_shown_only_for_bruit_lock() {
        let message = |line: &str| {
            let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
            with_tip(Cli::try_parse_from(&args).expect_err("invalid arguments"), &args).to_string()
        };
        assert!(message("bruit lock job echo hi").contains("put `--` before the command"));
        assert!(!message("bruit kv put lock value surplus").contains("tip"));
    }
}
