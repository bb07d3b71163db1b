//! Notes in the host's memory which saved votes a process has used, so that they count only once (rule E25).
//!
//! A volume that is rolled back has the same votes again, although their first user may have granted locks. No snapshot
//! of the volume contains the note. A missing note is trusted, because a recreated container has new memory.

use std::fs;
use std::hash::Hasher as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bruit_core::{NodeId, Slot};
use siphasher::sip::SipHasher13;

use super::StateDir;
use crate::base::trouble::Trouble;
use crate::disk::directory::private_file;

const PREFIX: &str = "bruit-used-votes-";

/// Saved votes expire after at most five leases, of at most an hour each.
const RETENTION: Duration = Duration::from_secs(6 * 3_600);

impl StateDir {
    /// Removes the saved votes from the restored slots, unless this start is noted as their first use. Without them, a
    /// voter waits as after a crash.
    pub(crate) fn discard_used_votes(&self, slots: &mut Vec<(Slot, Vec<u8>)>) -> Option<Trouble> {
        let index = slots.iter().position(|(slot, _)| *slot == Slot::Locks)?;
        let dir = notes_dir();
        let noted = is_first_use(&dir, self.owner, &slots[index].1);
        if matches!(noted, Ok(true)) {
            return None;
        }

        // If the file stays, the new epoch voids it.
        slots.remove(index);
        let _ = self.remove(&self.file(Slot::Locks));

        let error = format!(
            "cannot write to {}: {}. This voter ignores its saved votes, and waits as after a crash; make that directory \
             writable for quick restarts",
            dir.display(),
            noted.err()?
        );
        Some(Trouble::Store { error })
    }
}

/// Returns the directory of the notes. Only Linux has one in memory.
fn notes_dir() -> PathBuf {
    if cfg!(target_os = "linux") { "/dev/shm".into() } else { std::env::temp_dir() }
}

/// Notes the use of a member's saved votes, and returns whether it is the first.
fn is_first_use(dir: &Path, owner: NodeId, votes: &[u8]) -> io::Result<bool> {
    remove_expired(dir);

    // The votes contain a random epoch, so other users cannot guess the name.
    let mut hasher = SipHasher13::new_with_keys(owner.0, 0);
    hasher.write(votes);
    match private_file().create_new(true).open(dir.join(format!("{PREFIX}{:016x}", hasher.finish()))) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

/// Removes old notes. Those of other users stay, until their own members start.
fn remove_expired(dir: &Path) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for note in entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        let age =
            note.metadata().and_then(|metadata| metadata.modified()).ok().and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age > RETENTION) {
            let _ = fs::remove_file(note.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn votes_count_once_whatever_was_used_in_between() {
        let dir = tempfile::tempdir().expect("a directory");
        let uses = [(1, "first"), (1, "second"), (2, "first"), (1, "first"), (1, "second")];

        let verdicts = uses
            .map(|(owner, votes)| is_first_use(dir.path(), NodeId(owner), votes.as_bytes()).expect("noted"));
        assert_eq!(verdicts, [true, true, true, false, false]);
    }

    #[test]
    fn only_expired_notes_are_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = [(format!("{PREFIX}old"), 2), (format!("{PREFIX}recent"), 0), ("other".to_owned(), 2)];
        for (name, age) in &files {
            let file = fs::File::create(dir.path().join(name)).expect("created");
            file.set_modified(SystemTime::now() - RETENTION * *age).expect("set");
        }

        is_first_use(dir.path(), NodeId(1), b"votes").expect("noted");
        assert_eq!(files.map(|(name, _)| dir.path().join(name).exists()), [false, true, true]);
    }
}
