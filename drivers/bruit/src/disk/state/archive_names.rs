//! The names of archived state files, and the file that records their generations.

use std::path::{Path, PathBuf};

use bruit_core::{Generations, NodeId, Slot, wire::cluster_tag};

use super::file_system::FileSystem;
use super::{StateError, io_error};

/// The slots (state files) whose content is valid only in the cluster in which it was written.
pub(super) const CLUSTER_SLOTS: [Slot; 9] = [
    Slot::Roster,
    Slot::Map,
    Slot::MapRecent,
    Slot::Kv,
    Slot::KvRecent,
    Slot::KvLatest,
    Slot::Registers,
    Slot::RegistersLog,
    Slot::RegisterUse,
];

/// The slots of the registers. They survive a change of the generation, because they may be the only copy.
pub(crate) const REGISTER_SLOTS: [Slot; 2] = [Slot::Registers, Slot::RegistersLog];

/// The write-ahead log in which releases before 0.3 keep [`Slot::RegistersLog`] while they run.
pub(super) const WAL_FILE: &str = "registers-log.wal";

/// The files that make up one copy of the registers.
pub(super) const REGISTER_FILES: [&str; 3] =
    [Slot::Registers.file_name(), Slot::RegistersLog.file_name(), WAL_FILE];

/// Returns the tag of a damaged file: `damaged`, then `damaged.2`, and so on.
pub(super) fn damaged_tag(number: u32) -> String {
    if number == 1 { "damaged".to_owned() } else { format!("damaged.{number}") }
}

/// Returns the tag of a copy of the registers that the node has replaced.
pub(super) fn replaced_tag(number: u32) -> String {
    format!("replaced-{number}")
}

/// Returns the tag that identifies a cluster in the names of archived files.
pub(super) fn cluster_archive_tag(cluster: &str) -> String {
    format!("of-{:016x}", cluster_tag(cluster))
}

/// Returns the path of a slot's file in the archive that `tag` identifies.
pub(super) fn archive_path(dir: &Path, slot: Slot, tag: &str) -> PathBuf {
    tagged_path(dir, slot.file_name(), tag)
}

/// Returns the path of the file `name`, with a tag before its extension.
pub(super) fn tagged_path(dir: &Path, name: &str, tag: &str) -> PathBuf {
    dir.join(name.replacen('.', &format!(".{tag}."), 1))
}

/// Reads a file that records the cluster generation of each state file. Returns `None` if it is missing.
pub(super) fn read_generations(
    fs: &dyn FileSystem,
    path: &Path,
) -> Result<Option<(NodeId, Generations)>, StateError> {
    let Some(bytes) = fs.read(path).map_err(|source| io_error("read", path, source))? else {
        return Ok(None);
    };

    let corrupt = |reason| StateError::Corrupt { path: path.to_owned(), reason };
    let file =
        bruit_core::state_file::read(Slot::Generations, bytes).map_err(|damage| corrupt(damage.reason()))?;
    let lives =
        Generations::read(&file.content).map_err(|_| corrupt("this version cannot read its owner"))?;
    Ok(Some((file.owner, lives)))
}
