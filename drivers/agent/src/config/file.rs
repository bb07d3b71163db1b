//! Parses the `--config` file, which contains agent options as top-level keys, and protocol settings.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use bruit::internal::options::intended_option;
use bruit::internal::text::decode;
use toml::Table;
use toml::de::{DeTable, DeValue};

use crate::base::failure::Failure;
use crate::base::input;
use crate::base::label::abridged;

use super::options::agent_options;

/// Options that are aliases of settings. A file that sets both an option and its setting is rejected as
/// ambiguous.
pub(super) const SETTING_ALIASES: [(&str, &str); 4] = [
    ("lease-term", "election.lease_term"),
    ("elect", "election.mode"),
    ("priority", "election.priority"),
    ("multicast", "broadcast.first.multicast.group"),
];

/// An upper bound on the length of a setting's name. No line numbers are recorded inside a table with a
/// longer name.
const NAME_BYTES_MAX: usize = 256;

/// A parsed configuration file. Parsing validates the command-line options in it. The protocol settings are
/// validated later, when they are applied to a preset.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigFile {
    pub(super) path: PathBuf,
    /// The options by their long names.
    pub(super) options: BTreeMap<String, FileOption>,
    /// The settings of the protocol.
    pub(super) settings: Table,
    /// The line number of each key in the file, by dotted name.
    lines: Vec<(String, usize)>,
}

/// An option that the file sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileOption {
    /// The option's name, as the file spells it.
    pub(super) key: String,
    /// The values, in command-line syntax.
    pub(super) values: Vec<String>,
    pub(super) line: usize,
}

impl ConfigFile {
    /// Reads and parses a configuration file.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let bytes = File::open(path)
            .and_then(|file| input::read(file, input::FILE_BYTES_MAX))
            .map_err(|error| Failure::Usage(format!("cannot read {}: {error}", path.display())))?;

        let text = decode(&bytes);
        if text.as_ref().is_ok_and(|text| text.trim().is_empty()) {
            eprintln!("bruit: {} is empty; using the settings of the preset", path.display());
        }
        match text.and_then(|text| Self::parse(&text)) {
            Ok(file) => Ok(Self { path: path.to_owned(), ..file }),
            Err(error) => Err(Failure::Usage(format!("{}: {}", path.display(), error.trim_end()))),
        }
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // Only `DeTable` keeps the source positions, which error messages need.
        let table = DeTable::parse(text).map_err(|error| error.to_string())?;
        let mut settings: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
        let mut lines = Vec::new();
        let index = LineIndex::of(text);
        collect_lines(table.get_ref(), "", &index, &mut lines);

        let known = agent_options();
        let mut options = BTreeMap::new();
        for (key, value) in table.get_ref() {
            let line = index.line_at(key.span().start);
            let key = key.get_ref();
            let with_line = |error: String| format!("line {line}: {error}");
            if key == "config" {
                return Err(with_line("a configuration file cannot include another file".to_owned()));
            }

            let Some(option) = known.iter().find(|option| option.matches_key(key)) else { continue };
            let values = option.values(key, value.get_ref()).map_err(with_line)?;
            settings.remove(&**key);
            let in_file = FileOption { key: key.to_string(), values, line };
            if options.insert(option.name().to_owned(), in_file).is_some() {
                return Err(with_line(format!("{} is set twice; remove one", option.name())));
            }
        }

        let file = Self { path: PathBuf::new(), options, settings, lines };
        file.reject_duplicate_aliases()?;
        Ok(file)
    }

    fn reject_duplicate_aliases(&self) -> Result<(), String> {
        for (option, setting) in SETTING_ALIASES {
            if let (Some(file_option), Some(line)) = (self.options.get(option), self.line_of(setting)) {
                let line = line.max(file_option.line);
                return Err(format!("line {line}: {option} and {setting} set the same value; remove one"));
            }
        }
        Ok(())
    }

    /// Returns the line that sets this setting or one of its nested keys.
    pub(super) fn line_of(&self, setting: &str) -> Option<usize> {
        let is_match = |name: &str| {
            name.strip_prefix(setting).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.lines.iter().find(|(name, _)| is_match(name)).map(|(_, line)| *line)
    }

    /// Returns whether the file contains a setting.
    pub(crate) fn contains(&self, setting: &str) -> bool {
        self.line_of(setting).is_some()
    }

    /// Prefixes an error about a setting with the file's path and the setting's line number.
    pub(super) fn with_source(&self, error: &str) -> String {
        // The first setting that the message names is the invalid one. Later names only explain the error.
        let searched = abridged(error);
        let find_name = |name: &str| {
            let mut offsets = searched.match_indices(name).map(|(offset, _)| offset);
            let is_word = |ch: char| ch.is_alphanumeric() || matches!(ch, '_' | '-');
            offsets.find(|offset| {
                !searched[..*offset].ends_with(|ch| is_word(ch) || ch == '.')
                    && !searched[offset + name.len()..].starts_with(is_word)
            })
        };

        let named = self.lines.iter().filter_map(|(name, line)| Some((find_name(name)?, name.len(), *line)));
        let first = named.min_by_key(|(offset, len, _)| (*offset, usize::MAX - len));
        let line = first.map_or_else(String::new, |(_, _, line)| format!("line {line}: "));

        let error = explain_unknown_key(error).unwrap_or_else(|| error.to_owned());
        format!("{}: {line}{error}", self.path.display())
    }
}

/// Returns the error for an unknown top-level key, with a suggestion if a similar option exists.
fn unknown_option_error(name: &str) -> String {
    let options = agent_options();
    let sections = ["membership", "broadcast", "store", "quorum", "election", "registers"];
    let names: Vec<&str> = options.iter().map(|option| option.name()).chain(sections).collect();

    let suggestion = intended_option(name, &names);
    let tip = suggestion.map_or_else(String::new, |known| format!(" (did you mean {known}?)"));
    format!("unknown option {name}{tip}; `bruit config --example` lists all options")
}

/// Returns a clearer message for a "no setting" error in two cases: the key is an unknown option, or it is a
/// top-level option that was placed inside a TOML table.
fn explain_unknown_key(error: &str) -> Option<String> {
    let (_, rest) = error.split_once("there is no setting ")?;
    let setting = rest.split(';').next()?;
    let Some((_, name)) = setting.rsplit_once('.') else { return Some(unknown_option_error(setting)) };
    let option = agent_options().into_iter().find(|option| option.matches_key(name) || name == "cluster")?;
    let name = if name == "cluster" { name } else { option.name() };
    Some(format!(
        "there is no setting {setting}; {name} is an agent option, so move it above the first [table]"
    ))
}

fn collect_lines(table: &DeTable<'_>, prefix: &str, index: &LineIndex, lines: &mut Vec<(String, usize)>) {
    for (key, value) in table {
        let name =
            if prefix.is_empty() { key.get_ref().to_string() } else { format!("{prefix}.{}", key.get_ref()) };
        lines.push((name.clone(), index.line_at(key.span().start)));
        if let DeValue::Table(inner) = value.get_ref()
            && name.len() <= NAME_BYTES_MAX
        {
            collect_lines(inner, &name, index, lines);
        }
    }
}

/// The offsets of the line breaks in a text.
struct LineIndex(Vec<usize>);

impl LineIndex {
    fn of(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(offset, _)| offset).collect())
    }

    fn line_at(&self, offset: usize) -> usize {
        self.0.partition_point(|end| *end < offset) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_section_suggests_the_section() {
        assert!(unknown_option_error("register").contains("did you mean registers?"));
    }
}
