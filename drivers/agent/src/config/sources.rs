//! Resolves the agent's options. Command-line flags override environment variables such as `BRUIT_BIND`,
//! which override the `--config` file.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches};

use crate::base::failure::Failure;
use crate::cli::Cli;

use super::file::ConfigFile;
use super::options::{AgentOption, options_of};

/// The variables that give an agent its keys. They are read with the key file, and an empty one is an error there.
const KEYS: [&str; 2] = ["BRUIT_KEYRING", "BRUIT_KEYRING_TEXT"];

/// What an estimate takes from the configuration of an agent, besides the settings.
const OF_ESTIMATE: [&str; 2] = ["config", "preset"];

/// Reads an environment variable.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Flag,
    Variable,
    /// This line of the file.
    File(usize),
}

/// The value and the source of each option that was set.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResolvedOptions {
    pub(crate) file: Option<ConfigFile>,
    /// The values of each option by its long name.
    pub(super) values: BTreeMap<String, (Vec<String>, Source)>,
}

/// An error in parsing or resolving the command line.
#[derive(Debug)]
pub(crate) enum ArgsError {
    /// It asks for help, or is wrong itself.
    Words(clap::Error),
    /// A variable or the file is wrong.
    Rest(Failure),
}

impl From<clap::Error> for ArgsError {
    fn from(error: clap::Error) -> Self {
        Self::Words(error)
    }
}

impl From<Failure> for ArgsError {
    fn from(failure: Failure) -> Self {
        Self::Rest(failure)
    }
}

/// Reads a command line, and completes it by variables and by the file that it names.
pub(crate) fn read(
    words: Vec<OsString>,
    variables: Variables<'_>,
) -> Result<(Cli, ResolvedOptions), ArgsError> {
    let matches = Cli::command().try_get_matches_from(&words)?;
    let Some((name @ ("agent" | "estimate"), typed)) = matches.subcommand() else {
        let mut cli = Cli::from_arg_matches(&matches)?;
        if cli.control.is_none() {
            cli.control = variables("BRUIT_CONTROL").filter(|path| !path.is_empty()).map(Into::into);
        }
        return Ok((cli, ResolvedOptions::default()));
    };
    let config = typed.get_one::<std::path::PathBuf>("config").cloned();
    let config = config.or_else(|| variables("BRUIT_CONFIG").filter(|path| !path.is_empty()).map(Into::into));
    let file = config.as_deref().map(ConfigFile::read).transpose()?;

    let mut all = words;
    let mut values = BTreeMap::new();
    for option in options_of(name) {
        if name == "estimate" && !OF_ESTIMATE.contains(&option.name()) {
            continue;
        }
        if typed.value_source(option.id()) == Some(ValueSource::CommandLine) {
            values.insert(option.name().to_owned(), (typed_values(typed, &option), Source::Flag));
        } else if let Some((given, source)) = completed(&option, file.as_ref(), variables)? {
            all.extend(option.words(&given).into_iter().map(OsString::from));
            values.insert(option.name().to_owned(), (given, source));
        }
    }
    let cli = Cli::from_arg_matches(&Cli::command().try_get_matches_from(all)?)?;
    Ok((cli, ResolvedOptions { file, values }))
}

/// The value of an option that the command line does not give.
fn completed(
    option: &AgentOption,
    file: Option<&ConfigFile>,
    variables: Variables<'_>,
) -> Result<Option<(Vec<String>, Source)>, Failure> {
    if option.name() == "keyring" && KEYS.iter().any(|name| variables(name).is_some()) {
        return Ok(None);
    }
    if let Some(text) = variables(&option.variable()) {
        let text = text.into_string();
        let text = text.map_err(|_| Failure::Usage(format!("{} is not valid UTF-8", option.variable())))?;
        if let Some(values) = option.of_variable(&text).map_err(Failure::Usage)? {
            return Ok(Some((values, Source::Variable)));
        }
    }
    let written = file.and_then(|file| file.options.get(option.name()));
    Ok(written.map(|written| (written.values.clone(), Source::File(written.line))))
}

fn typed_values(typed: &ArgMatches, option: &AgentOption) -> Vec<String> {
    let raw = typed.get_raw(option.id()).into_iter().flatten();
    let values: Vec<_> = raw.map(|value| value.to_string_lossy().into_owned()).collect();
    if option.is_switch() { vec!["true".to_owned()] } else { values }
}

impl ResolvedOptions {
    /// An error that begins with an option, such as `--bind: ..`, with the variable or the place in the file that gave it.
    pub(crate) fn blame(&self, failure: Failure) -> Failure {
        let place = |text: &str| {
            let ends = |letter: char| letter != '-' && !letter.is_alphanumeric();
            let name = text.strip_prefix("--")?.split(ends).next()?;
            match self.values.get(name)?.1 {
                Source::Flag => None,
                source @ Source::Variable => Some(format!("{}: ", self.source(name, source))),
                Source::File(line) => Some(format!("{}: line {line}: ", self.file.as_ref()?.path.display())),
            }
        };
        match failure {
            Failure::Usage(text) => Failure::Usage(place(&text).unwrap_or_default() + &text),
            Failure::Refused(text) => Failure::Refused(place(&text).unwrap_or_default() + &text),
            failure @ (Failure::NoAgent(_) | Failure::Exit(..) | Failure::Told) => failure,
        }
    }
}
