//! The files of an application on the disk of its process. A write is durable after the delay of the disk; a crash before that
//! loses it.

use std::collections::BTreeMap;

use crate::base::Index;

/// The durable files of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    files: BTreeMap<String, File>,
    /// The files that became durable while the process was paused. It learns of them when it is resumed.
    pub(crate) confirmed: Vec<String>,
}

/// The content of a file, and that before the latest write.
#[derive(Clone, Debug)]
struct File {
    /// The number of the write. One that a later write has overtaken changes nothing.
    number: u32,
    latest: Vec<u8>,
    earlier: Option<Vec<u8>>,
}

/// A write of a file that is under way.
#[derive(Clone, Debug)]
pub(crate) struct FileWrite {
    pub(crate) node: Index,
    /// The number of the boot that asked for it.
    pub(crate) boot: u32,
    pub(crate) file: String,
    pub(crate) bytes: Vec<u8>,
}

impl Files {
    pub(crate) fn read(&self, file: &str) -> Option<&[u8]> {
        self.files.get(file).map(|file| file.latest.as_slice())
    }

    pub(crate) fn write(&mut self, number: u32, file: String, bytes: Vec<u8>) {
        let held = self.files.get(&file);
        if held.is_some_and(|held| held.number > number) {
            return;
        }
        let earlier = held.map(|held| held.latest.clone());
        self.files.insert(file, File { number, latest: bytes, earlier });
    }

    /// Puts the content before the latest write into each file. Files that were written only once are gone.
    pub(crate) fn go_back(&mut self) {
        let files = core::mem::take(&mut self.files).into_iter();
        let old = files
            .filter_map(|(name, file)| Some((name, File { latest: file.earlier?, earlier: None, ..file })));
        self.files.extend(old);
    }

    pub(crate) fn wipe(&mut self) {
        self.files.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_disk_has_the_files_before_their_latest_write() {
        let mut files = Files::default();
        files.write(1, "once".into(), vec![1]);
        files.write(2, "twice".into(), vec![2]);
        files.write(4, "twice".into(), vec![3]);
        files.write(3, "twice".into(), vec![9]);
        assert_eq!(files.read("twice"), Some(&[3][..]));
        files.go_back();
        assert_eq!((files.read("once"), files.read("twice")), (None, Some(&[2][..])));
    }
}
