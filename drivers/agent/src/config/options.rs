//! The options of `bruit agent`, as the definition of the command line has them. They can also stand in a file, and in variables.

#![expect(clippy::wildcard_enum_match_arm, reason = "only some kinds of values can be read")]

use std::error::Error as _;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, CommandFactory, ValueHint};
use toml::de::{DeArray, DeTable, DeValue};

use crate::cli::Cli;

/// Options of the command itself. The name of the cluster is a setting as well, and read with the others.
const NOT_IN_A_FILE: [&str; 4] = ["help", "version", "config", "cluster"];

/// An option of the agent.
#[derive(Clone, Debug)]
pub(crate) struct AgentOption(Arg);

/// The options that can stand in a file, in the order of `--help`.
pub(super) fn agent_options() -> Vec<AgentOption> {
    options_of("agent").into_iter().filter(|option| !NOT_IN_A_FILE.contains(&option.name())).collect()
}

/// All options of a command, without those that clap adds.
pub(super) fn options_of(name: &str) -> Vec<AgentOption> {
    let mut command = Cli::command();
    command.build();
    let command = command.find_subcommand(name).expect("the command exists");
    let named = command
        .get_arguments()
        .filter(|arg| arg.get_long().is_some_and(|it| !["help", "version"].contains(&it)));
    named.cloned().map(AgentOption).collect()
}

impl AgentOption {
    /// The name on the command line, without its dashes.
    pub(super) fn name(&self) -> &str {
        self.0.get_long().expect("only options with a long name are listed")
    }

    pub(super) fn id(&self) -> &str {
        self.0.get_id().as_str()
    }

    /// Whether the file means this option by a name: `peers-file`, or `peers_file` as settings are written.
    pub(super) fn is_called(&self, name: &str) -> bool {
        let name = name.replace('_', "-");
        self.name() == name || self.0.get_all_aliases().is_some_and(|it| it.contains(&name.as_str()))
    }

    /// The variable of the environment that gives the option a value.
    pub(super) fn variable(&self) -> String {
        format!("BRUIT_{}", self.name().replace('-', "_").to_uppercase())
    }

    /// Whether the option is given or not, and takes no value.
    pub(super) fn is_switch(&self) -> bool {
        !self.0.get_action().takes_values()
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.0.get_action(), ArgAction::Append)
    }

    pub(super) fn is_path(&self) -> bool {
        matches!(self.0.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath)
    }

    /// What stands between the two parts of a value, if it has a name and a content.
    fn is_pair(&self) -> bool {
        self.0.get_value_names().is_some_and(|names| names.iter().any(|name| name.contains('=')))
    }

    /// Whether one text can have several values: a tag can, and a command may have any sign in it.
    fn is_divided(&self) -> bool {
        self.is_list()
            && self.0.get_value_names().is_some_and(|names| names.iter().any(|name| name == "KEY=VALUE"))
    }

    fn may_be_empty(&self) -> bool {
        self.is_list() || self.0.get_default_values().iter().any(|value| value.is_empty())
    }

    /// The words that give the command line this value.
    pub(super) fn words(&self, values: &[String]) -> Vec<String> {
        if self.is_switch() {
            let is_on = values.iter().any(|value| value == "true");
            return if is_on { vec![format!("--{}", self.name())] } else { Vec::new() };
        }
        values.iter().map(|value| format!("--{}={value}", self.name())).collect()
    }

    /// The help text, and the default if it is one that people would write.
    pub(super) fn help(&self) -> (String, Option<String>) {
        let help = self.0.get_long_help().or_else(|| self.0.get_help());
        let default = self.0.get_default_values().first().map(|value| value.to_string_lossy().into_owned());
        (help.map(ToString::to_string).unwrap_or_default(), default)
    }

    /// What stands in a file for a value that is not given by default.
    pub(super) fn placeholder(&self) -> String {
        if let Some(value) = self.0.get_possible_values().first() {
            return format!("\"{}\"", value.get_name());
        }
        if self.is_path() {
            return "\"/absolute/path\"".to_owned();
        }
        let name =
            self.0.get_value_names().and_then(|names| names.first()).map_or("VALUE", |name| name.as_str());
        match (self.is_switch(), self.is_list()) {
            (true, _) => "false".to_owned(),
            (_, true) => format!("[\"{name}\"]"),
            _ => format!("\"{name}\""),
        }
    }

    /// Reads the value of a variable. An unset variable of a script or a container is often an empty one, and counts as not set.
    pub(super) fn of_variable(&self, text: &str) -> Result<Option<Vec<String>>, String> {
        let wrong = |reason: String| format!("{}: {reason}", self.variable());
        if text.trim().is_empty() {
            return Ok(None);
        }
        if self.is_switch() {
            return match text.trim().to_lowercase().as_str() {
                "true" | "1" | "yes" | "on" => Ok(Some(vec!["true".to_owned()])),
                "false" | "0" | "no" | "off" => Ok(None),
                _ => Err(wrong(format!("{text:?} is neither true nor false"))),
            };
        }
        let values = if self.is_divided() { pairs(text) } else { vec![text.to_owned()] };
        let mut parser = Cli::command();
        values.iter().try_for_each(|value| self.check(&mut parser, value)).map_err(wrong)?;
        Ok(Some(values))
    }

    /// Reads the value that a file has under this key, and checks it as the command line does.
    pub(super) fn values(&self, key: &str, value: &DeValue<'_>) -> Result<Vec<String>, String> {
        let values = match value {
            DeValue::Boolean(on) if self.is_switch() => return Ok(vec![on.to_string()]),
            _ if self.is_switch() => return Err(format!("{key} must be true or false, without quotes")),
            DeValue::Array(array) if self.is_list() => self.of_array(key, array)?,
            DeValue::Table(table) if self.is_pair() => self.of_table(key, table)?,
            DeValue::Array(_) => return Err(format!("{key} takes one value, not a list")),
            DeValue::String(text) if self.is_divided() => pairs(text),
            value => vec![scalar(key, value)?],
        };
        let mut parser = Cli::command();
        for value in &values {
            if value.trim().is_empty() && !self.may_be_empty() {
                return Err(format!("{key} is empty; set a value or remove the line"));
            }
            if self.is_path() && !value.starts_with('/') {
                return Err(format!("{key} is {value:?}, but must be an absolute path"));
            }
            self.check(&mut parser, value).map_err(|reason| format!("{key} is {value:?}: {reason}"))?;
        }
        // An empty list is one that is given, as an empty text is on the command line.
        Ok(if values.is_empty() && !self.is_pair() { vec![String::new()] } else { values })
    }

    fn of_array(&self, key: &str, array: &DeArray<'_>) -> Result<Vec<String>, String> {
        let values: Result<Vec<_>, _> = array.iter().map(|value| scalar(key, value.get_ref())).collect();
        let values = values?;
        if values.iter().any(|value| value.trim().is_empty()) {
            return Err(format!("{key} contains an empty value"));
        }
        Ok(values)
    }

    fn of_table(&self, key: &str, table: &DeTable<'_>) -> Result<Vec<String>, String> {
        let pair = |(name, value): (&toml::Spanned<_>, &toml::Spanned<DeValue<'_>>)| {
            let name: &std::borrow::Cow<'_, str> = name.get_ref();
            if name.contains('=') {
                return Err(format!("the name {name:?} in {key} must not contain '='"));
            }
            Ok(format!("{name}={}", scalar(&format!("{key}.{name}"), value.get_ref())?))
        };
        table.iter().map(pair).collect()
    }

    /// Checks a value as the command line does. Building the parser is slow, so a list shares one.
    fn check(&self, parser: &mut clap::Command, value: &str) -> Result<(), String> {
        let word = format!("--{}={value}", self.name());
        let error = parser.try_get_matches_from_mut(["bruit", "agent", &word]).err();
        error.map_or(Ok(()), |error| Err(reason(&error)))
    }
}

/// Several pairs in one text. A comma divides two only if a name and a = follow, because a value may have commas.
fn pairs(text: &str) -> Vec<String> {
    let mut pairs: Vec<String> = Vec::new();
    for part in text.split(',') {
        match pairs.last_mut() {
            Some(last) if !part.contains('=') => *last += &format!(",{part}"),
            _ => pairs.push(part.trim().to_owned()),
        }
    }
    pairs
}

/// One value as text. A number counts as the text that stands in the file only if that is how it would be printed.
fn scalar(key: &str, value: &DeValue<'_>) -> Result<String, String> {
    match value {
        DeValue::String(text) => Ok(text.clone().into_owned()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().to_owned()),
        value => {
            let kind = value.type_str();
            let article = if kind.starts_with(['a', 'i', 'o']) { "an" } else { "a" };
            Err(format!("{key} is {article} {kind}, but must be a quoted string"))
        }
    }
}

/// Why clap refuses a value, in a few words.
fn reason(error: &clap::Error) -> String {
    if let Some(source) = error.source() {
        return source.to_string();
    }
    if let Some(ContextValue::Strings(valid)) = error.get(ContextKind::ValidValue) {
        return format!("must be one of {}", valid.join(", "));
    }
    let text = error.to_string();
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_tags_stand_in_one_variable_and_a_command_stays_whole() {
        let options = agent_options();
        let values = |name: &str, text: &str| {
            let option = options.iter().find(|option| option.name() == name).expect("it exists");
            option.of_variable(text).expect("valid").expect("given")
        };
        assert_eq!(values("tag", "role=web, ports=80,443,rack=7"), ["role=web", "ports=80,443", "rack=7"]);
        assert_eq!(values("on-query", "disk=df -h, A=b env"), ["disk=df -h, A=b env"]);
    }
}
