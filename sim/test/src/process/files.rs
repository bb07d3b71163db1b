//! An application's files on the simulated disk. A write becomes durable after the disk delay, and is lost if
//! the process crashes first.

use bruit_core::sorted::SortedMap;

use crate::base::Index;

/// The durable files of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    files: SortedMap<String, File>,
    /// The files that became durable during a pause. The process is notified when it resumes.
    pub(crate) confirmed: Vec<String>,
}

/// The current and the previous contents of a file.
#[derive(Clone, Debug)]
struct File {
    /// The number of the latest write. Older writes that complete later are ignored.
    number: u32,
    latest: Vec<u8>,
    previous: Option<Vec<u8>>,
}

/// A pending file write.
#[derive(Clone, Debug)]
pub(crate) struct FileWrite {
    pub(crate) node: Index,
    /// The boot that requested the write.
    pub(crate) boot: u32,
    pub(crate) file: String,
    pub(crate) bytes: Vec<u8>,
}

impl Files {
    pub(crate) fn read(&self, file: &str) -> Option<&[u8]> {
        self.files.get(file).map(|file| file.latest.as_slice())
    }

    pub(crate) fn write(&mut self, number: u32, file: String, bytes: Vec<u8>) {
        let current = self.files.get(&file);
        if current.is_some_and(|current| current.number > number) {
            return;
        }
        let previous = current.map(|current| current.latest.clone());
        self.files.insert(file, File { number, latest: bytes, previous });
    }

    /// Reverts each file to its previous contents, and deletes files that were written only once.
    pub(crate) fn roll_back(&mut self) {
        let files = core::mem::take(&mut self.files).into_iter();
        let old = files
            .filter_map(|(name, file)| Some((name, File { latest: file.previous?, previous: None, ..file })));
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
    fn roll_back_restores_previous_contents() {
        let mut files = Files::default();
        files.write(1, "once".into(), vec![1]);
        files.write(2, "twice".into(), vec![2]);
        files.write(4, "twice".into(), vec![3]);
        files.write(3, "twice".into(), vec![9]);
        assert_eq!(files.read("twice"), Some(&[3][..]));
        files.roll_back();
        assert_eq!((files.read("once"), files.read("twice")), (None, Some(&[2][..])));
    }
}
