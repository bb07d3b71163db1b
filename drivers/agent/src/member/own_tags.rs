//! The tags of the agent's own member. Those that are changed while it runs are kept in the state directory.
//!
//! The later change of a tag counts. A tag that `bruit tags set` has changed stays so after a restart, until `--tag` or the file
//! gives it another value than before.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

/// Tags by their names.
pub(crate) type Tags = BTreeMap<String, String>;

const FILE: &str = "tags.json";

/// This member's tags and their sources.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnTags {
    file: Option<PathBuf>,
    kept: Kept,
}

/// What the file has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    /// The tags of the command line and the configuration.
    given: Tags,
    /// The tags that the member has.
    tags: Tags,
}

impl OwnTags {
    /// The tags for a start with these given ones, and a trouble with the file, if there is one.
    pub(crate) fn at_start(state: Option<&Path>, given: Tags) -> (Self, Option<String>) {
        let file = state.map(|dir| dir.join(FILE));
        let (kept, trouble) = match file.as_deref().map(read).transpose() {
            Ok(kept) => (kept.flatten(), None),
            Err(error) => (None, Some(format!("cannot restore the tags of the previous run: {error}"))),
        };
        let tags = kept.map_or_else(|| given.clone(), |kept| merged(&kept, &given));
        (Self { file, kept: Kept { given, tags } }, trouble)
    }

    pub(crate) const fn tags(&self) -> &Tags {
        &self.kept.tags
    }

    /// Whether a change while the member ran, and not the command line, has made the tags what they are.
    pub(crate) fn are_changed(&self) -> bool {
        self.kept.given != self.kept.tags
    }

    /// The tags once others are given.
    pub(crate) fn with_given(&self, given: Tags) -> Self {
        let tags = merged(&self.kept, &given);
        Self { file: self.file.clone(), kept: Kept { given, tags } }
    }

    /// The same with other tags.
    pub(crate) fn with_tags(&self, tags: Tags) -> Self {
        Self { file: self.file.clone(), kept: Kept { given: self.kept.given.clone(), tags } }
    }

    /// Writes the tags to the disk, if there is a directory for them and they differ from what is given anyway.
    pub(crate) fn keep(&self) -> Result<(), String> {
        let Some(path) = &self.file else { return Ok(()) };
        if !self.are_changed() && !path.exists() {
            return Ok(());
        }
        write(path, &self.kept).map_err(|error| {
            format!("the tags will not survive a restart: cannot write {}: {error}", path.display())
        })
    }
}

/// The tags of a start. A value of the command line counts if it differs from that of the last start; else the kept tag does, which
/// may have been set while the agent ran.
fn merged(kept: &Kept, given: &Tags) -> Tags {
    let mut tags = kept.tags.clone();
    for name in kept.given.keys().chain(given.keys()) {
        match given.get(name) {
            value if value == kept.given.get(name) => {}
            Some(value) => drop(tags.insert(name.clone(), value.clone())),
            None => drop(tags.remove(name)),
        }
    }
    tags
}

fn read(path: &Path) -> Result<Option<Kept>, String> {
    let wrong = |error: &dyn std::fmt::Display| format!("cannot read {}: {error}", path.display());
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| wrong(&error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(wrong(&error)),
    }
}

/// Replaces the file as a whole, so that a crash leaves the old or the new one.
fn write(path: &Path, kept: &Kept) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(&serde_json::to_vec(kept)?)?;
    file.sync_all()?;
    fs::rename(&new, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(text: &str) -> Tags {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn the_later_change_of_a_tag_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |given| OwnTags::at_start(Some(dir.path()), tags(given)).0;
        let first = start("role=db rack=1");
        first.keep().expect("written");
        assert!(!dir.path().join(FILE).exists(), "nothing was changed");
        first.with_tags(tags("role=web rack=1 extra=yes")).keep().expect("written");
        assert_eq!(start("role=db rack=1").tags(), &tags("role=web rack=1 extra=yes"), "given as before");
        assert_eq!(start("role=cache rack=1").tags(), &tags("role=cache rack=1 extra=yes"), "given again");
        assert_eq!(start("role=db").tags(), &tags("role=web extra=yes"), "given no more");
        assert_eq!(
            start("role=db rack=1").with_tags(Tags::new()).with_given(tags("role=db rack=2")).tags(),
            &tags("rack=2")
        );
    }

    #[test]
    fn a_damaged_file_loses_the_changes_and_says_so() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(FILE), "{").expect("written");
        let (own, trouble) = OwnTags::at_start(Some(dir.path()), tags("a=1"));
        assert_eq!(own.tags(), &tags("a=1"));
        assert!(trouble.is_some_and(|it| it.contains(FILE)));
    }
}
