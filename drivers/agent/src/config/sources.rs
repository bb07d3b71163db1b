//! Resolves the agent's options. Command-line flags override environment variables such as `BRUIT_BIND`,
//! which override the `--config` file.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use bruit::internal::options::{Spelling, dev_voters};
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches};

use crate::base::failure::Failure;
use crate::cli::Cli;

use super::file::{ConfigFile, FileOption};
use super::options::{AgentOption, agent_options, options_of};

/// The environment variables for encryption keys. This module skips them, because `key_source` reads them and
/// treats an empty value as an error.
const KEY_VARIABLES: [&str; 2] = ["BRUIT_KEYRING", "BRUIT_KEYRING_TEXT"];

/// The options that `bruit estimate` also reads from the environment and the configuration file.
const ESTIMATE_OPTIONS: [&str; 2] = ["config", "preset"];

/// Reads an environment variable.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Flag,
    Variable,
    /// The configuration file, at this line number.
    File(usize),
}

/// The value and the source of each option that was set.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResolvedOptions {
    pub(crate) file: Option<ConfigFile>,
    /// The values of each option by its long name.
    pub(super) values: BTreeMap<String, (Vec<String>, Source)>,
    pub(crate) spelling: Spelling,
    /// The number of voters in `BRUIT_DEV`, unless the flag overrides it.
    pub(crate) dev_voters: usize,
}

/// An entry of the file that was probably meant as an option.
#[derive(Clone, Debug)]
pub(crate) struct MisplacedOption {
    /// The name of the tag, if the entry has become one.
    pub(crate) tag: Option<String>,
    pub(crate) warning: String,
}

/// An error in parsing or resolving the command line.
#[derive(Debug)]
pub(crate) enum ArgsError {
    /// The command line is invalid, or requests help.
    CommandLine(clap::Error),
    /// An environment variable or the configuration file is invalid.
    Config(Failure),
}

impl From<clap::Error> for ArgsError {
    fn from(error: clap::Error) -> Self {
        Self::CommandLine(error)
    }
}

impl From<Failure> for ArgsError {
    fn from(failure: Failure) -> Self {
        Self::Config(failure)
    }
}

/// Parses a command line, and fills in unset options from the environment and the configuration file.
pub(crate) fn read(
    args: Vec<OsString>,
    variables: Variables<'_>,
) -> Result<(Cli, ResolvedOptions), ArgsError> {
    let matches = Cli::command().try_get_matches_from(&args)?;
    let Some((name @ ("agent" | "estimate"), flags)) = matches.subcommand() else {
        let mut cli = Cli::from_arg_matches(&matches)?;
        if cli.control.is_none() {
            cli.control = variables("BRUIT_CONTROL").filter(|path| !path.is_empty()).map(Into::into);
        }
        return Ok((cli, ResolvedOptions::default()));
    };

    let file = read_file(flags, variables)?;

    // Values from other sources become additional arguments, so that clap parses all values in the same way.
    let mut all_args = args;
    let mut values = BTreeMap::new();
    let mut spelling = Spelling::default();
    for option in options_of(name) {
        if name == "estimate" && !ESTIMATE_OPTIONS.contains(&option.name()) {
            continue;
        }
        if flags.value_source(option.id()) == Some(ValueSource::CommandLine) {
            let raw: Vec<OsString> =
                flags.get_raw(option.id()).into_iter().flatten().map(Into::into).collect();
            check_spelling(&mut spelling, &option, &format!("--{}", option.name()), &raw)?;
            values.insert(option.name().to_owned(), (flag_values(flags, &option), Source::Flag));
        } else if let Some((fallback, source)) =
            fallback_value(&option, file.as_ref(), variables, &mut spelling)?
        {
            all_args.extend(option.to_args(&fallback).into_iter().map(OsString::from));
            values.insert(option.name().to_owned(), (fallback, source));
        }
    }

    let cli = Cli::from_arg_matches(&Cli::command().try_get_matches_from(all_args)?)?;
    let dev = variables("BRUIT_DEV").filter(|_| matches!(values.get("dev"), Some((_, Source::Variable))));
    let dev_voters = dev.and_then(|text| dev_voters(text.to_str()?).ok()).unwrap_or(0);
    Ok((cli, ResolvedOptions { file, values, spelling, dev_voters }))
}

/// Reads the configuration file, if a flag or a variable names one.
fn read_file(flags: &ArgMatches, variables: Variables<'_>) -> Result<Option<ConfigFile>, Failure> {
    const VARIABLE: &str = "BRUIT_CONFIG";
    let flag = flags.get_one::<PathBuf>("config").map(|path| ("--config", path.clone()));
    let variable = || variables(VARIABLE).filter(|path| !path.is_empty()).map(|path| (VARIABLE, path.into()));
    let Some((source, path)) = flag.or_else(variable) else { return Ok(None) };

    // A warning is recorded later, together with those of the other options.
    Spelling::default().check(VARIABLE, source, &path).map_err(Failure::Usage)?;
    ConfigFile::read(&path).map(Some)
}

/// Checks the values of an option. The items of a list are checked together, because they form one value.
fn check_spelling(
    spelling: &mut Spelling,
    option: &AgentOption,
    source: &str,
    values: &[OsString],
) -> Result<(), Failure> {
    spelling.check(&option.variable(), source, values.join(OsStr::new(","))).map_err(Failure::Usage)
}

/// Looks up an option in the environment, and then in the configuration file.
fn fallback_value(
    option: &AgentOption,
    file: Option<&ConfigFile>,
    variables: Variables<'_>,
    spelling: &mut Spelling,
) -> Result<Option<(Vec<String>, Source)>, Failure> {
    let variable = option.variable();
    let text = variables(&variable);
    if let Some(text) = text.as_ref().filter(|text| !text.to_string_lossy().trim().is_empty()) {
        spelling.check(&variable, &variable, text).map_err(Failure::Usage)?;
    }

    if option.name() == "keyring" && KEY_VARIABLES.iter().any(|name| variables(name).is_some()) {
        return Ok(None);
    }

    if let Some(text) = text {
        let text = text.into_string();
        let text = text.map_err(|_| Failure::Usage(format!("{variable} is not valid UTF-8")))?;
        if let Some(values) = option.parse_variable(&text).map_err(Failure::Usage)? {
            spelling.warnings.extend(file.and_then(|file| overridden_switch(option, &values, file)));
            return Ok(Some((values, Source::Variable)));
        }
    }

    let Some(file) = file else { return Ok(None) };
    let Some(FileOption { values, line, .. }) = file.options.get(option.name()) else { return Ok(None) };
    let source = format!("{}: line {line}: {}", file.path.display(), option.name());
    check_spelling(spelling, option, &source, &values.iter().map(OsString::from).collect::<Vec<_>>())?;
    Ok(Some((values.clone(), Source::File(*line))))
}

/// Returns a warning if a variable reverses a switch of the file. The file's author may not know of the variable,
/// which the systemd unit sets, for example.
fn overridden_switch(option: &AgentOption, values: &[String], file: &ConfigFile) -> Option<String> {
    let in_file =
        file.options.get(option.name()).filter(|in_file| option.is_switch() && in_file.values != values)?;
    Some(format!(
        "{}: line {} has no effect, because {}={} overrides it; change or unset the variable",
        file.path.display(),
        in_file.line,
        option.variable(),
        values.concat()
    ))
}

fn flag_values(flags: &ArgMatches, option: &AgentOption) -> Vec<String> {
    if option.is_switch() {
        return vec![flags.get_flag(option.id()).to_string()];
    }

    let raw = flags.get_raw(option.id()).into_iter().flatten();
    raw.map(|value| value.to_string_lossy().into_owned()).collect()
}

impl ResolvedOptions {
    /// Returns the entries that are named like an option, in all tables that accept any key. In TOML, every
    /// line after a header such as `[tags]` belongs to that table.
    pub(crate) fn misplaced_options(&self) -> Vec<MisplacedOption> {
        const LIKELY_TAGS: [&str; 5] = ["zone", "name", "id", "meta", "priority"];
        let Some(file) = &self.file else { return Vec::new() };
        let options = agent_options();
        let path = file.path.display();

        let mut misplaced = Vec::new();
        for table in options.iter().filter(|option| option.is_pair()) {
            let Some(FileOption { key: header, values, .. }) = file.options.get(table.name()) else {
                continue;
            };
            for (key, _) in values.iter().filter_map(|pair| pair.split_once('=')) {
                let tag = (table.name() == "tag").then(|| key.to_owned());
                let is_likely_tag = tag.is_some() && LIKELY_TAGS.contains(&key);
                if !is_likely_tag && options.iter().any(|option| option.matches_key(key)) {
                    let warning = format!(
                        "{path}: {key} is an entry of [{header}] here, and not the option of that name; move it above \
                         [{header}], or rename the entry"
                    );
                    misplaced.push(MisplacedOption { tag, warning });
                }
            }
        }
        misplaced
    }

    /// Prefixes an error about an option, such as `--bind: ..`, with the variable or file line that set the
    /// option.
    pub(crate) fn with_source(&self, failure: Failure) -> Failure {
        let location = |text: &str| {
            let is_delimiter = |ch: char| ch != '-' && !ch.is_alphanumeric();
            let name = text.strip_prefix("--")?.split(is_delimiter).next()?;
            match self.values.get(name)?.1 {
                Source::Flag => None,
                source @ Source::Variable => Some(format!("{}: ", self.source(name, source))),
                Source::File(line) => Some(format!("{}: line {line}: ", self.file.as_ref()?.path.display())),
            }
        };

        match failure {
            Failure::Usage(text) => Failure::Usage(location(&text).unwrap_or_default() + &text),
            Failure::Refused(text) => Failure::Refused(location(&text).unwrap_or_default() + &text),
            failure @ (Failure::NoAgent(_) | Failure::Exit(..) | Failure::AlreadyReported) => failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_variable_can_disable_a_flag_that_the_file_enables() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("bruit.toml");
        std::fs::write(&file, "json = true\n").expect("the directory is writable");

        for (text, expected) in [("false", false), ("0", false), ("", true), ("true", true)] {
            let args = vec!["bruit".into(), "agent".into(), "--config".into(), OsString::from(&file)];
            let variables = |name: &str| (name == "BRUIT_JSON").then(|| OsString::from(text));
            let (cli, _) = read(args, &variables).expect("the options are valid");
            assert_eq!(cli.json, expected, "BRUIT_JSON={text}");
        }
    }
}
