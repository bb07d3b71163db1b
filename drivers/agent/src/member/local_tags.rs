//! The local member's tags. Changes made at run time are persisted in the state directory.
//!
//! The latest change to a tag wins. A value from `bruit tags set` survives restarts until the tag's value in
//! `--tag` or in the configuration file changes.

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
pub(crate) struct LocalTags {
    file: Option<PathBuf>,
    persisted: PersistedTags,
}

/// The contents of `tags.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct PersistedTags {
    /// The tags from the command line and the configuration file.
    given: Tags,
    /// The member's effective tags.
    tags: Tags,
}

impl LocalTags {
    /// Merges the configured tags with the persisted tags. Also returns a warning if the file is unreadable.
    pub(crate) fn load(state: Option<&Path>, given: Tags) -> (Self, Option<String>) {
        let file = state.map(|dir| bruit::internal::anchored(dir).join(FILE));
        let (persisted, warning) = match file.as_deref().map(read).transpose() {
            Ok(persisted) => (persisted.flatten(), None),
            Err(error) => (None, Some(format!("cannot restore the tags of the previous run: {error}"))),
        };
        let tags = persisted.map_or_else(|| given.clone(), |persisted| merge_configured(&persisted, &given));
        (Self { file, persisted: PersistedTags { given, tags } }, warning)
    }

    pub(crate) const fn tags(&self) -> &Tags {
        &self.persisted.tags
    }

    /// Returns whether run-time changes have made the tags differ from the configured tags.
    pub(crate) fn has_runtime_changes(&self) -> bool {
        self.persisted.given != self.persisted.tags
    }

    /// Returns the tags after a change to the configured tags.
    pub(crate) fn with_configured(&self, given: Tags) -> Self {
        let tags = merge_configured(&self.persisted, &given);
        Self { file: self.file.clone(), persisted: PersistedTags { given, tags } }
    }

    /// Returns a copy with new effective tags.
    pub(crate) fn with_tags(&self, tags: Tags) -> Self {
        Self {
            file: self.file.clone(),
            persisted: PersistedTags { given: self.persisted.given.clone(), tags },
        }
    }

    /// Writes the tags to the state directory, if any. The file is created only after a run-time change.
    pub(crate) fn persist(&self) -> Result<(), String> {
        let Some(path) = &self.file else { return Ok(()) };
        if !self.has_runtime_changes() && !path.exists() {
            return Ok(());
        }
        write(path, &self.persisted).map_err(|error| {
            format!("the tags will not survive a restart: cannot write {}: {error}", path.display())
        })
    }
}

/// Applies the changes in the configured tags to the persisted tags. A tag whose configured value is
/// unchanged keeps its persisted value, which may have been set at run time.
fn merge_configured(persisted: &PersistedTags, given: &Tags) -> Tags {
    let mut tags = persisted.tags.clone();
    for name in persisted.given.keys().chain(given.keys()) {
        match given.get(name) {
            value if value == persisted.given.get(name) => {}
            Some(value) => drop(tags.insert(name.clone(), value.clone())),
            None => drop(tags.remove(name)),
        }
    }
    tags
}

fn read(path: &Path) -> Result<Option<PersistedTags>, String> {
    let read_error = |error: &dyn std::fmt::Display| format!("cannot read {}: {error}", path.display());
    match fs::read(path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| read_error(&error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(read_error(&error)),
    }
}

/// Replaces the file atomically, so that a crash leaves either the old or the new contents.
fn write(path: &Path, persisted: &PersistedTags) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(&serde_json::to_vec(persisted)?)?;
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
    fn latest_change_to_a_tag_wins() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |given| LocalTags::load(Some(dir.path()), tags(given)).0;
        let first = start("role=db rack=1");
        first.persist().expect("written");
        assert!(!dir.path().join(FILE).exists(), "nothing was changed");

        first.with_tags(tags("role=web rack=1 extra=yes")).persist().expect("written");
        assert_eq!(start("role=db rack=1").tags(), &tags("role=web rack=1 extra=yes"), "given as before");
        assert_eq!(start("role=cache rack=1").tags(), &tags("role=cache rack=1 extra=yes"), "given again");
        assert_eq!(start("role=db").tags(), &tags("role=web extra=yes"), "given no more");

        assert_eq!(
            start("role=db rack=1").with_tags(Tags::new()).with_configured(tags("role=db rack=2")).tags(),
            &tags("rack=2")
        );
    }

    #[test]
    fn damaged_tags_file_is_ignored_with_a_warning() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(FILE), "{").expect("written");
        let (local, warning) = LocalTags::load(Some(dir.path()), tags("a=1"));
        assert_eq!(local.tags(), &tags("a=1"));
        assert!(warning.is_some_and(|warning| warning.contains(FILE)));
    }
}
