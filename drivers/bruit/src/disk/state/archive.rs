//! Reads the state that was archived from other clusters and from earlier generations of this cluster, and
//! the copies of the registers that were replaced or damaged.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use bruit_core::quorum::Roster;
use bruit_core::registers::{Register, Salvage};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::state_file;
use bruit_core::wire::{KvChanges, KvEntries, KvState, MapFiles, slot_records};
use bruit_core::{Boot, Config, Layers, Node, NodeId, Slot, Time};

use super::StateDir;
use super::archive_names::{
    CLUSTER_SLOTS, REGISTER_FILES, REGISTER_SLOTS, WAL_FILE, archive_path, cluster_archive_tag,
    read_generations, tagged_path,
};
use super::file_system::{FileSystem, Os};
use super::old_wal::{Condition, Replay};
use super::{StateError, io_error};

/// An archived roster, member map and KV store. The member does not use them until it returns to the cluster
/// and generation that they belong to. A generation is one lifetime of a cluster, and starts when the
/// cluster's first roster is created.
///
/// A copy of the registers that was replaced or damaged is an archive of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Archive {
    /// The tag in the archive's file names: `of-` followed by a cluster's tag, or `life-` followed by a
    /// generation's id. A copy of the registers has `replaced-N`, `damaged` or `damaged.N`.
    pub mark: String,
    /// The name of the cluster, if it is known.
    pub cluster: Option<String>,
    /// The roster, if there is one.
    pub roster: Option<Roster>,
    /// The unexpired keys of the member map.
    pub keys: Vec<String>,
    /// The values of the member map, in the same order as `keys`.
    pub values: Vec<Vec<u8>>,
    /// The unexpired keys of the KV store, with their values.
    pub kv: Vec<(String, Vec<u8>)>,
    /// The registers. If a register file is among `damaged`, values may be missing, outdated or corrupt.
    pub registers: BTreeMap<String, Register>,
    /// The files that are damaged, or that are missing although another file depends on them.
    pub damaged: Vec<PathBuf>,
}

impl Archive {
    /// Lists the archives in a state directory. It is safe to call while an agent uses the directory.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be read.
    pub fn list(dir: &Path) -> Result<Vec<Self>, StateError> {
        let files = Os.list(dir).map_err(|source| io_error("list", dir, source))?;
        let tags: SortedSet<String> = files.iter().filter_map(|file| archive_tag(file.to_str()?)).collect();
        Ok(tags.iter().map(|mark| Self::read(&Os, dir, mark)).collect())
    }

    /// Reads the archived files whose names contain the tag `mark`.
    pub(super) fn read(fs: &dyn FileSystem, dir: &Path, mark: &str) -> Self {
        let mut archive = Self { mark: mark.to_owned(), cluster: cluster(fs, dir, mark), ..Self::default() };

        archive.add_registers(fs, dir);
        if is_cluster_archive(mark) {
            archive.add_roster_and_keys(fs, |slot| archive_path(dir, slot, mark));
        }
        archive
    }

    /// Reads the roster, the member map and the KV store from the files that `path_of` names.
    pub(super) fn add_roster_and_keys(&mut self, fs: &dyn FileSystem, path_of: impl Fn(Slot) -> PathBuf) {
        let mut keys = MergedKv::default();
        let mut map = Vec::new();
        for slot in CLUSTER_SLOTS.into_iter().filter(|slot| !REGISTER_SLOTS.contains(slot)) {
            let path = path_of(slot);
            let Ok(Some(bytes)) = fs.read(&path) else { continue };
            if self.add(slot, bytes, &mut keys, &mut map).is_none() {
                self.damaged.push(path);
            }
        }

        self.kv = keys.latest.into_iter().filter_map(|(key, (_, value))| Some((key, value?))).collect();
    }

    fn add_registers(&mut self, fs: &dyn FileSystem, dir: &Path) {
        let [snapshot_path, log_path] = REGISTER_SLOTS.map(|slot| archive_path(dir, slot, &self.mark));
        let snapshot = self.salvage_slot(fs, Slot::Registers, &snapshot_path).unwrap_or_default();
        let mut log = self.salvage_slot(fs, Slot::RegistersLog, &log_path);

        let wal_path = tagged_path(dir, WAL_FILE, &self.mark);
        if let Ok(Some(wal)) = fs.read(&wal_path) {
            let replay = Replay::read(&wal);
            if replay.condition != Condition::Intact {
                self.damaged.push(wal_path);
            }
            if replay.owner.is_some() {
                log = Some(replay.into_salvage());
            }
        } else if log.is_none() && fs.exists(&log_path) {
            self.damaged.push(wal_path);
        } else if log.is_none() && !snapshot.is_empty() {
            self.damaged.push(log_path);
        }

        let salvage = Salvage::read(&snapshot, &log.unwrap_or_default());
        if salvage.has_gaps && self.damaged.is_empty() {
            self.damaged.push(snapshot_path);
        }
        self.registers = salvage.registers;
    }

    /// Returns the content of a register slot even if its checksum is wrong, because it may be the only copy.
    fn salvage_slot(&mut self, fs: &dyn FileSystem, slot: Slot, path: &Path) -> Option<Vec<u8>> {
        let file = fs.read(path).ok()?.filter(|file| state_file::wal_marker_owner(file).is_none())?;
        let read = state_file::read(slot, file.clone()).ok();
        if let Some(intact) = read.filter(|read| read.condition == state_file::Condition::Intact) {
            return Some(intact.content);
        }

        self.damaged.push(path.to_owned());
        Some(state_file::salvage(&file))
    }

    /// Adds a file, and returns `None` if it is damaged. `map` keeps the member map for the file of its changes.
    fn add(&mut self, slot: Slot, bytes: Vec<u8>, keys: &mut MergedKv, map: &mut Vec<u8>) -> Option<()> {
        let file = state_file::read(slot, bytes).ok()?;
        let content = &file.content[..];
        if slot.is_retired() && content.is_empty() {
            return Some(());
        }

        if slot == Slot::Roster {
            self.roster = Some(roster(content)?);
        } else if slot == Slot::Kv {
            for record in slot_records(content).ok()? {
                keys.add(KvEntries::read(record).ok()?);
            }
            keys.table = Some(KvChanges::hash_of(content));
        } else if matches!(slot, Slot::KvRecent | Slot::KvLatest) {
            let changes = KvChanges::read(content).ok()?;
            if keys.table.is_some_and(|table| changes.belong_to(table)) {
                keys.add(changes.entries);
            }
        } else if slot == Slot::Map {
            self.set_map(MapFiles::read(content).ok()?);
            content.clone_into(map);
        } else if slot == Slot::MapRecent
            && let Ok(mut files) = MapFiles::read(map)
        {
            files.add_changes(content).ok()?;
            self.set_map(files);
        }
        (file.condition == state_file::Condition::Intact).then_some(())
    }

    fn set_map(&mut self, files: MapFiles<'_>) {
        // Skip the values with a TTL, because they do not outlive the process that wrote them (rule D5).
        let permanent = files.parts().filter(|part| part.life.is_none());
        let mut pairs: Vec<_> =
            permanent.filter_map(|part| Some((part.key.to_owned(), part.value?.to_vec()))).collect();
        pairs.sort_unstable();
        (self.keys, self.values) = pairs.into_iter().unzip();
    }
}

/// The archived KV entries: the last snapshot of the whole store, with the later changes applied.
#[derive(Default)]
struct MergedKv {
    /// The hash of the KV snapshot. A file of changes is applied only if it is based on this snapshot.
    table: Option<u64>,
    /// The timestamp and the value of each key's latest write. The value is `None` if the key is deleted or
    /// may have expired.
    latest: SortedMap<String, (u64, Option<Vec<u8>>)>,
}

impl MergedKv {
    fn add(&mut self, entries: KvEntries<'_>) {
        for item in entries.iter() {
            let value = match item.state {
                KvState::Value(value) => Some(value.to_vec()),
                // Treat a value with a TTL as deleted, because it may have expired.
                KvState::Deleted { .. }
                | KvState::Ended { .. }
                | KvState::Mortal { .. }
                | KvState::Unsure { .. } => None,
            };

            if self.latest.get(item.key).is_none_or(|(stamp, _)| *stamp <= item.stamp) {
                self.latest.insert(item.key.to_owned(), (item.stamp, value));
            }
        }
    }
}

impl StateDir {
    /// Returns whether a replaced copy of the registers was found. The call does not touch the disk.
    pub(crate) fn has_register_archive(&self) -> bool {
        self.has_register_archive.load(Ordering::Relaxed)
    }

    pub(crate) fn find_register_archive(&self) {
        let Ok(files) = self.fs.list(&self.path) else { return };
        let mut tags = files.iter().filter_map(|file| archive_tag(file.to_str()?));
        self.has_register_archive.store(tags.any(|tag| tag.starts_with("replaced-")), Ordering::Relaxed);
    }
}

/// Returns the name of the cluster with this archive tag, if a file records it.
fn cluster(fs: &dyn FileSystem, dir: &Path, mark: &str) -> Option<String> {
    // Further archives of the same cluster have a number after the tag.
    let first = mark.split('.').next().unwrap_or(mark);
    let owner_files = [archive_path(dir, Slot::Generations, first), dir.join(Slot::Generations.file_name())];
    let clusters = owner_files
        .iter()
        .filter_map(|file| read_generations(fs, file).ok()?)
        .map(|(_, lives)| lives.cluster);
    clusters.into_iter().find(|cluster| cluster_archive_tag(cluster) == first)
}

/// Returns the tag in an archived file's name, which identifies the archive that the file belongs to.
pub(super) fn archive_tag(file: &str) -> Option<String> {
    let (stem, rest) = file.split_once('.')?;
    let (mark, extension) = rest.rsplit_once('.')?;
    let original = format!("{stem}.{extension}");

    let is_archived = if is_cluster_archive(mark) {
        CLUSTER_SLOTS.iter().any(|slot| slot.file_name() == original)
    } else {
        (mark.starts_with("replaced-") || mark.starts_with("damaged"))
            && REGISTER_FILES.contains(&original.as_str())
    };
    is_archived.then(|| mark.to_owned())
}

/// Returns whether a tag belongs to a cluster or a generation, and not only to a copy of the registers.
fn is_cluster_archive(mark: &str) -> bool {
    mark.starts_with("of-") || is_generation_archive(mark)
}

pub(super) fn is_generation_archive(mark: &str) -> bool {
    mark.starts_with("life-")
}

/// Decodes a stored roster by restoring it into a temporary node.
fn roster(content: &[u8]) -> Option<Roster> {
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let mut boot = Boot::new(NodeId::from_name("reader"), "reader", addr, 1, [0; 32]);
    boot.restore(|slot| (slot == Slot::Roster).then(|| content.to_vec()));
    let node = Node::with_layers(Layers::MEMBERSHIP, boot, Config::local("reader"), Time::ZERO).ok()?;
    node.quorum().roster().cloned()
}
