//! The names of archived state files, and the file that records their generations.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bruit_core::{Lives, NodeId, Slot, wire::cluster_tag};

use super::{StateError, io_error};

/// The slots (state files) whose content is valid only in the cluster in which it was written.
pub(super) const CLUSTER_SLOTS: [Slot; 7] =
    [Slot::Roster, Slot::Map, Slot::Kv, Slot::KvRecent, Slot::KvLatest, Slot::Registers, Slot::RegistersLog];

/// The slots of the registers. They survive a change of the generation, because they may be the only copy.
pub(crate) const REGISTER_SLOTS: [Slot; 2] = [Slot::Registers, Slot::RegistersLog];

/// Returns the tag that identifies a cluster in the names of archived files.
pub(super) fn cluster_archive_tag(cluster: &str) -> String {
    format!("of-{:016x}", cluster_tag(cluster))
}

/// Returns the path of a slot's file in the archive that `tag` identifies.
pub(super) fn archive_path(dir: &Path, slot: Slot, tag: &str) -> PathBuf {
    let stem = slot.file_name().trim_end_matches(".slot");
    dir.join(format!("{stem}.{tag}.slot"))
}

/// Reads a file that records the cluster generation of each state file. Returns `None` if it is missing.
pub(super) fn read_generations(path: &Path) -> Result<Option<(NodeId, Lives)>, StateError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(io_error("read", path, source)),
    };

    let corrupt = |reason| StateError::Corrupt { path: path.to_owned(), reason };
    let (owner, content) =
        bruit_core::state_file::decode(Slot::Life, &bytes).map_err(|damage| corrupt(damage.reason()))?;
    let lives = Lives::read(content).map_err(|_| corrupt("this version cannot read its owner"))?;
    Ok(Some((owner, lives)))
}
