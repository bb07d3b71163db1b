//! The options of `bruit agent`, taken from the clap definition so that files and variables can set them too.

#![expect(clippy::wildcard_enum_match_arm, reason = "only some kinds of values can be read")]

use std::error::Error as _;

use bruit::internal::options::{dev_voters, split_pairs, switch, trim_variable};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, CommandFactory, ValueHint};
use toml::de::{DeArray, DeTable, DeValue};

use crate::cli::Cli;

/// Options that are not read from a file. A file can contain `cluster`, but it is parsed as a setting.
const NON_FILE_OPTIONS: [&str; 4] = ["help", "version", "config", "cluster"];

/// An option of the agent.
#[derive(Clone, Debug)]
pub(crate) struct AgentOption(Arg);

/// Returns the options that a file can set, in the order of `--help`.
pub(super) fn agent_options() -> Vec<AgentOption> {
    options_of("agent").into_iter().filter(|option| !NON_FILE_OPTIONS.contains(&option.name())).collect()
}

/// All options of a command, without those that clap adds.
pub(super) fn options_of(name: &str) -> Vec<AgentOption> {
    let mut command = Cli::command();
    command.build();
    let command = command.find_subcommand(name).expect("the command exists");
    let named = command
        .get_arguments()
        .filter(|arg| arg.get_long().is_some_and(|long| !["help", "version"].contains(&long)));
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

    /// Returns whether a key in a file refers to this option. Both `peers-file` and `peers_file` match.
    pub(super) fn matches_key(&self, name: &str) -> bool {
        let name = name.replace('_', "-");
        self.name() == name
            || self.0.get_all_aliases().is_some_and(|aliases| aliases.contains(&name.as_str()))
    }

    /// Returns the name of the environment variable that sets this option.
    pub(super) fn variable(&self) -> String {
        format!("BRUIT_{}", self.name().replace('-', "_").to_uppercase())
    }

    /// Returns whether the option is either on or off. Its flag has a value only if it is on by default.
    pub(super) fn is_switch(&self) -> bool {
        !self.takes_values() || self.0.get_value_names().is_some_and(|names| names == ["BOOL"])
    }

    pub(super) fn takes_values(&self) -> bool {
        self.0.get_action().takes_values()
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.0.get_action(), ArgAction::Append)
    }

    pub(super) fn is_path(&self) -> bool {
        matches!(self.0.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath)
    }

    /// Returns whether the option's values have the form `NAME=VALUE`.
    pub(super) fn is_pair(&self) -> bool {
        self.0.get_value_names().is_some_and(|names| names.iter().any(|name| name.contains('=')))
    }

    /// Returns whether one string can hold several values. This is true for tags, but not for shell commands,
    /// which may contain any character.
    fn is_comma_separated(&self) -> bool {
        self.is_list()
            && self.0.get_value_names().is_some_and(|names| names.iter().any(|name| name == "KEY=VALUE"))
    }

    fn may_be_empty(&self) -> bool {
        self.is_list() || self.0.get_default_values().iter().any(|value| value.is_empty())
    }

    /// Returns the command-line arguments that set this option to `values`.
    pub(super) fn to_args(&self, values: &[String]) -> Vec<String> {
        if !self.takes_values() {
            let is_on = values.iter().any(|value| value == "true");
            return if is_on { vec![format!("--{}", self.name())] } else { Vec::new() };
        }
        values.iter().map(|value| format!("--{}={value}", self.name())).collect()
    }

    /// Returns the help text and the default value, if any.
    pub(super) fn help(&self) -> (String, Option<String>) {
        let help = self.0.get_long_help().or_else(|| self.0.get_help());
        let default = self.0.get_default_values().first().map(|value| value.to_string_lossy().into_owned());
        (help.map(ToString::to_string).unwrap_or_default(), default)
    }

    /// Returns the placeholder that the example file shows for an option without a default.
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
            (true, _) => self.takes_values().to_string(),
            (_, true) => format!("[\"{name}\"]"),
            _ => format!("\"{name}\""),
        }
    }

    /// Parses the value of an environment variable. An empty value counts as unset, because scripts and
    /// containers often pass an unset variable as an empty string.
    pub(super) fn parse_variable(&self, text: &str) -> Result<Option<Vec<String>>, String> {
        let with_variable = |reason: String| format!("{}: {reason}", self.variable());
        if text.trim().is_empty() {
            return Ok(None);
        }

        if self.name() == "dev" {
            return Ok(Some(vec![(dev_voters(text).map_err(with_variable)? > 0).to_string()]));
        }
        if self.is_switch() {
            return Ok(Some(vec![switch(text).map_err(with_variable)?.to_string()]));
        }

        let text = trim_variable(&self.variable(), text);
        let values = if self.is_comma_separated() { split_pairs(text) } else { vec![text.to_owned()] };
        let mut parser = Cli::command();
        for value in &values {
            self.check(&mut parser, value).map_err(with_variable)?;
        }
        Ok(Some(values))
    }

    /// Parses this option's value in a file, and validates it with the command-line parser.
    pub(super) fn values(&self, key: &str, value: &DeValue<'_>) -> Result<Vec<String>, String> {
        let values = match value {
            DeValue::Boolean(on) if self.is_switch() => return Ok(vec![on.to_string()]),
            _ if self.is_switch() => return Err(format!("{key} must be true or false, without quotes")),
            DeValue::Array(array) if self.is_list() => self.parse_array(key, array)?,
            DeValue::Table(table) if self.is_pair() => self.parse_table(key, table)?,
            DeValue::Array(_) => return Err(format!("{key} takes one value, not a list")),
            DeValue::String(text) if self.is_comma_separated() => split_pairs(text),
            value => vec![scalar_text(key, value)?],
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

        // An empty list still counts as set, like an empty string on the command line.
        Ok(if values.is_empty() && !self.is_pair() { vec![String::new()] } else { values })
    }

    fn parse_array(&self, key: &str, array: &DeArray<'_>) -> Result<Vec<String>, String> {
        let values: Result<Vec<_>, _> = array.iter().map(|value| scalar_text(key, value.get_ref())).collect();
        let values = values?;
        if values.iter().any(|value| value.trim().is_empty()) {
            return Err(format!("{key} contains an empty value"));
        }
        Ok(values)
    }

    fn parse_table(&self, key: &str, table: &DeTable<'_>) -> Result<Vec<String>, String> {
        let pair = |(name, value): (&toml::Spanned<_>, &toml::Spanned<DeValue<'_>>)| {
            let name: &std::borrow::Cow<'_, str> = name.get_ref();
            if name.contains('=') {
                return Err(format!("the name {name:?} in {key} must not contain '='"));
            }

            let text = scalar_text(&format!("{key}.{name}"), value.get_ref())
                .map_err(|error| format!("{error}; if {name} is an option, move it above [{key}]"))?;
            Ok(format!("{name}={text}"))
        };
        table.iter().map(pair).collect()
    }

    /// Validates a value with the command-line parser. The caller reuses `parser`, because building it is
    /// slow.
    fn check(&self, parser: &mut clap::Command, value: &str) -> Result<(), String> {
        let arg = format!("--{}={value}", self.name());
        let error = parser.try_get_matches_from_mut(["bruit", "agent", &arg]).err();
        error.map_or(Ok(()), |error| Err(reason(&error)))
    }
}

/// Converts a string or a decimal integer to text. Other values are rejected, because their text could differ
/// from the spelling in the file.
fn scalar_text(key: &str, value: &DeValue<'_>) -> Result<String, String> {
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

/// Returns the short reason why clap has rejected a value.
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
    fn environment_variable_is_split_only_for_comma_separated_options() {
        let options = agent_options();
        let values = |name: &str, text: &str| {
            let option = options.iter().find(|option| option.name() == name).expect("present");
            option.parse_variable(text).expect("valid").expect("given")
        };
        assert_eq!(values("tag", "role=web, ports=80,443,rack=7"), ["role=web", "ports=80,443", "rack=7"]);
        assert_eq!(values("on-query", "disk=df -h, A=b env"), ["disk=df -h, A=b env"]);
    }
}
