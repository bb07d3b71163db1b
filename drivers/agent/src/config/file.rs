//! Reads the file of `--config`: the names of the agent's options stand at its top, and the settings of the protocol beside them.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use bruit_driver::text::decode;
use toml::Table;
use toml::de::{DeTable, DeValue};

use crate::base::failure::Failure;
use crate::base::input;
use crate::base::label::abridged;

use super::options::agent_options;

/// Options and settings that are one thing. A file with both would leave open which one counts.
pub(super) const SAME: [(&str, &str); 3] = [
    ("elect", "election.mode"),
    ("priority", "election.priority"),
    ("multicast", "broadcast.first.multicast.group"),
];

/// No setting has a longer name. The keys below such a name need no line numbers.
const NAME_BYTES_MAX: usize = 256;

/// A file, read and checked line by line. The settings are checked when they are put in the place of those of a preset.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigFile {
    pub(super) path: PathBuf,
    /// The options by their long names.
    pub(super) options: BTreeMap<String, Written>,
    /// The settings of the protocol.
    pub(super) settings: Table,
    /// The line of each name in the file. The name of a setting has that of its table before it.
    lines: Vec<(String, usize)>,
}

/// An option as it stands in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Written {
    /// Its values, as the command line takes them.
    pub(super) values: Vec<String>,
    pub(super) line: usize,
}

impl ConfigFile {
    /// Reads a file.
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
        let table = DeTable::parse(text).map_err(|error| error.to_string())?;
        let mut settings: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
        let mut lines = Vec::new();
        let index = LineIndex::of(text);
        note_lines(table.get_ref(), "", &index, &mut lines);
        let known = agent_options();
        let mut options = BTreeMap::new();
        for (key, value) in table.get_ref() {
            let (key, line) = (key.get_ref(), index.line_at(key.span().start));
            let at = |error: String| format!("line {line}: {error}");
            if key == "config" {
                return Err(at("a configuration file cannot include another file".to_owned()));
            }
            let Some(option) = known.iter().find(|option| option.is_called(key)) else { continue };
            let values = option.values(key, value.get_ref()).map_err(at)?;
            settings.remove(&**key);
            if options.insert(option.name().to_owned(), Written { values, line }).is_some() {
                return Err(at(format!("{} is set twice; remove one", option.name())));
            }
        }
        let file = Self { path: PathBuf::new(), options, settings, lines };
        file.must_say_things_once()?;
        Ok(file)
    }

    fn must_say_things_once(&self) -> Result<(), String> {
        for (option, setting) in SAME {
            if let (Some(written), Some(line)) = (self.options.get(option), self.line_of(setting)) {
                let line = line.max(written.line);
                return Err(format!("line {line}: {option} and {setting} set the same value; remove one"));
            }
        }
        Ok(())
    }

    /// The line of a setting that the file names, or of one in it.
    pub(super) fn line_of(&self, setting: &str) -> Option<usize> {
        let is_it = |name: &str| {
            name.strip_prefix(setting).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.lines.iter().find(|(name, _)| is_it(name)).map(|(_, line)| *line)
    }

    /// Whether a setting stands in the file.
    pub(crate) fn names(&self, setting: &str) -> bool {
        self.line_of(setting).is_some()
    }

    /// An error about the settings, with this file and the line that it is about.
    pub(super) fn blame(&self, error: &str) -> String {
        // The first name in the text is that of the wrong setting. Others explain it.
        let searched = abridged(error);
        let place = |name: &str| {
            let mut places = searched.match_indices(name).map(|(at, _)| at);
            let is_word = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-');
            places.find(|at| {
                !searched[..*at].ends_with(|letter| is_word(letter) || letter == '.')
                    && !searched[at + name.len()..].starts_with(is_word)
            })
        };
        let named = self.lines.iter().filter_map(|(name, line)| Some((place(name)?, name.len(), *line)));
        let first = named.min_by_key(|(at, len, _)| (*at, usize::MAX - len));
        let line = first.map_or_else(String::new, |(_, _, line)| format!("line {line}: "));
        let error = misplaced(error).unwrap_or_else(|| error.to_owned());
        format!("{}: {line}{error}", self.path.display())
    }
}

/// What serf and consul call options, and their names here.
const ELSEWHERE: [(&str, &str); 12] = [
    ("retry_join", "join"),
    ("start_join", "join"),
    ("data_dir", "state"),
    ("snapshot_path", "state"),
    ("encrypt", "keyring"),
    ("encrypt_key", "keyring"),
    ("keyring_file", "keyring"),
    ("node_name", "name"),
    ("node", "name"),
    ("bind_addr", "bind"),
    ("advertise_addr", "advertise"),
    ("datacenter", "zone"),
];

/// The error for a name at the top that is neither an option nor a setting, with the one that was probably meant.
fn unknown(name: &str) -> String {
    let options = agent_options();
    let names = options.iter().map(|option| option.name());
    let near =
        names.map(|known| (strsim::jaro(known, name), known)).max_by(|one, other| one.0.total_cmp(&other.0));
    let elsewhere =
        ELSEWHERE.iter().find(|(other, _)| *other == name.replace('-', "_")).map(|(_, known)| *known);
    let meant = elsewhere.or_else(|| near.filter(|(likeness, _)| *likeness > 0.75).map(|(_, known)| known));
    let tip = meant.map_or_else(String::new, |known| format!(" (did you mean {known}?)"));
    format!("unknown option {name}{tip}; `bruit config --example` lists all options")
}

/// The error for an option below the head of a table, which makes it a setting of that table, and for one that does not exist.
fn misplaced(error: &str) -> Option<String> {
    let (_, rest) = error.split_once("there is no setting ")?;
    let setting = rest.split(';').next()?;
    let Some((_, name)) = setting.rsplit_once('.') else { return Some(unknown(setting)) };
    let option = agent_options().into_iter().find(|option| option.is_called(name) || name == "cluster")?;
    let name = if name == "cluster" { name } else { option.name() };
    Some(format!(
        "there is no setting {setting}; {name} is an agent option, so move it above the first [table]"
    ))
}

fn note_lines(table: &DeTable<'_>, prefix: &str, index: &LineIndex, lines: &mut Vec<(String, usize)>) {
    for (key, value) in table {
        let name =
            if prefix.is_empty() { key.get_ref().to_string() } else { format!("{prefix}.{}", key.get_ref()) };
        lines.push((name.clone(), index.line_at(key.span().start)));
        if let DeValue::Table(inner) = value.get_ref()
            && name.len() <= NAME_BYTES_MAX
        {
            note_lines(inner, &name, index, lines);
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
