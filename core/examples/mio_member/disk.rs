//! Performs the actions `Store`, `Append` and `Archive`.

use std::collections::BTreeMap;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::{fs, path::Path};

use bruit_core::{ArchiveTag, Destination, NodeId, Slot, state_file::LogFile};

use super::{Fallible, wall_clock};

/// The state directory. A loop that must not block would use it in another thread. A failed write ends the process.
pub(crate) struct Disk<'a> {
    dir: &'a Path,
    owner: NodeId,
    /// The write position of each file that this process has created.
    logs: BTreeMap<String, LogFile>,
}

impl<'a> Disk<'a> {
    pub(crate) const fn new(dir: &'a Path, owner: NodeId) -> Self {
        Self { dir, owner, logs: BTreeMap::new() }
    }

    /// Replaces a file atomically and durably.
    pub(crate) fn store(&mut self, name: &str, slot: Slot, content: &[u8]) -> Fallible {
        let (log, bytes) = LogFile::create(self.owner, slot, getrandom::u64()?, content);
        let mut file = fs::File::create(self.dir.join("new"))?;
        file.write_all(&bytes).and_then(|()| file.sync_all())?;
        self.rename("new", name, log)
    }

    pub(crate) fn append(&mut self, slot: Slot, to: Destination, offset: usize, bytes: &[u8]) -> Fallible {
        let name = slot.file_name().to_owned() + if to == Destination::Slot { "" } else { ".draft" };
        if offset == 0 {
            self.store(&name, slot, &[])?;
        }

        let mut log = self.logs.remove(&name).ok_or("an append follows a write of this process")?;
        let mut changes = log.append(bytes);
        changes.extend((to == Destination::CompleteDraft).then(|| log.seal()));
        let mut file = fs::File::options().write(true).open(self.dir.join(&name))?;
        for (at, bytes) in changes {
            file.seek(SeekFrom::Start(at as u64)).and_then(|_| file.write_all(&bytes))?;
            file.sync_data()?;
        }

        if to == Destination::CompleteDraft {
            return self.rename(&name, slot.file_name(), log);
        }
        self.logs.insert(name, log);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str, log: LogFile) -> Fallible {
        fs::rename(self.dir.join(from), self.dir.join(to))?;
        self.logs.insert(to.to_owned(), log);
        Ok(fs::File::open(self.dir)?.sync_all()?)
    }

    /// Keeps copies of these slots' files under new names. A hard link would get the later appends too.
    pub(crate) fn archive(&self, slots: &[Slot], tag: ArchiveTag) -> Fallible {
        let suffix = format!("{tag}-{}", wall_clock()?);
        for file in slots.iter().map(|slot| self.dir.join(slot.file_name())) {
            if file.try_exists()? {
                fs::copy(&file, file.with_extension(&suffix))?;
                fs::File::open(file.with_extension(&suffix))?.sync_all()?;
            }
        }
        Ok(fs::File::open(self.dir)?.sync_all()?)
    }
}
