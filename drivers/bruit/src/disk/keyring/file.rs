//! Reads and edits the key file. The file must not be world-accessible, and errors never quote its content.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
#[cfg(unix)]
use std::time::Instant;
use std::time::{Duration, SystemTime};

use bruit_core::KeyIds;
use bruit_core::{Key, KeyChange, KeyId, Keyring, KeyringError};
use zeroize::Zeroizing;

use crate::base::text::decode;
use crate::disk::directory::flush_dir;

/// The maximum size of a key file, including comments.
const BYTES_MAX: usize = 64 * 1_024;

/// The longest wait for another process that edits a key file.
#[cfg(unix)]
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// Held while a key file is edited, so that no other thread of this process overwrites the change.
static EDIT_LOCK: Mutex<()> = Mutex::new(());

/// The wall-clock time in seconds since 1970.
fn unix_time() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// A file that contains encryption keys.
#[derive(Clone, Debug)]
pub struct KeyFile {
    path: PathBuf,
}

/// An error while reading or writing a key file. The message never contains key material.
#[derive(Debug)]
#[non_exhaustive]
pub enum KeyFileError {
    /// An I/O operation failed.
    Io {
        /// The failed operation, as a phrase that follows "cannot".
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is world-readable or world-writable.
    Public(PathBuf),
    /// The file was replaced, but this process still sees the old file. This happens when a container mounts
    /// the file itself instead of its directory.
    Detached(PathBuf),
    /// The file is larger than 64 KiB or is not UTF-8.
    NotText(PathBuf),
    /// The file is full: it already has four entries.
    Full(PathBuf),
    /// A line is not a valid key, or the file has no keys or too many.
    Keys {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: KeyringError,
    },
}

impl fmt::Display for KeyFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { what, path, source } => write!(f, "cannot {what} {}: {source}", path.display()),
            Self::Public(path) => write!(
                f,
                "{} can be read or written by every user: chmod 600 (Kubernetes: defaultMode 0440; Docker \
                 and Podman: uid=7946,mode=0400)",
                path.display()
            ),
            Self::Detached(path) => write!(
                f,
                "{} was replaced outside of this container, which still sees the old file: mount its \
                 directory, not the file",
                path.display()
            ),
            Self::Full(path) => write!(
                f,
                "{} already has four lines. Replaced keys expire a day after the last rotation; to \
                 continue now, delete the last key from the key files of all members",
                path.display()
            ),
            Self::NotText(path) => write!(f, "{} is not a key file; save it as UTF-8", path.display()),
            Self::Keys { path, error } => {
                let separator = if error.line().is_some() { "," } else { ":" };
                write!(f, "{}{separator} {error}", path.display())
            }
        }
    }
}

impl std::error::Error for KeyFileError {}

impl KeyFile {
    /// Refers to the key file at `path`, without reading it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the keys.
    ///
    /// # Errors
    ///
    /// Fails if the file is missing, is world-readable, or contains an invalid line.
    pub fn read(&self) -> Result<Keyring, KeyFileError> {
        Ok(self.parse(&self.text()?)?.read_at(unix_time()))
    }

    fn parse(&self, text: &str) -> Result<Keyring, KeyFileError> {
        text.parse().map_err(|error| KeyFileError::Keys { path: self.path.clone(), error })
    }

    fn text(&self) -> Result<Zeroizing<String>, KeyFileError> {
        let failed = |source| self.io("read", source);
        let file = File::open(&self.path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if is_world_accessible(&metadata) {
            return Err(KeyFileError::Public(self.path.clone()));
        }
        if is_detached(&metadata) {
            return Err(KeyFileError::Detached(self.path.clone()));
        }

        // Allocate the maximum size up front: a reallocation would leave a copy of the keys in freed memory.
        let mut bytes = Zeroizing::new(Vec::with_capacity(BYTES_MAX + 1));
        let len = file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
        let text = if len <= BYTES_MAX { decode(&bytes).ok() } else { None };
        text.map(Zeroizing::new).ok_or_else(|| KeyFileError::NotText(self.path.clone()))
    }

    fn io(&self, what: &'static str, source: io::Error) -> KeyFileError {
        KeyFileError::Io { what, path: self.path.clone(), source }
    }

    /// Adds a key as the first line, and creates the file if it is missing.
    ///
    /// The file is replaced atomically, and keeps its owner and mode. A key that is already present is not
    /// added again.
    ///
    /// On Windows, the new file inherits the access rights of its directory instead, and bruit does not check
    /// them. Keep the key file and the state directory in a private parent directory there.
    ///
    /// # Errors
    ///
    /// Fails if the file is unusable, cannot be written, or is full (four entries).
    pub fn add(&self, key: &Key) -> Result<(), KeyFileError> {
        let _guard = self.lock_for_edit();
        let old = match self.text() {
            Err(KeyFileError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Zeroizing::new(String::new())
            }
            old => old?,
        };

        match self.parse(&old) {
            Ok(keyring) if keyring.ids().any(|id| id == key.id()) => return Ok(()),
            Ok(keyring) => self.check_capacity(&keyring)?,
            // A file without keys may contain comments, which are preserved.
            Err(KeyFileError::Keys { error: KeyringError::Empty, .. }) => {}
            Err(error) => return Err(error),
        }

        let line = Zeroizing::new(key.reveal() + "\n");
        let mut text = Zeroizing::new(String::with_capacity(line.len() + old.len()));
        text.push_str(&line);
        text.push_str(&old);
        self.replace(&text)
    }

    /// Prevents other threads and processes from editing the file. Several agents on one host may share it.
    fn lock_for_edit(&self) -> (MutexGuard<'static, ()>, Option<File>) {
        let editing = EDIT_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        (editing, lock_directory(&self.path))
    }

    /// Fails if the file has no room for a new key. One entry is reserved in case another operator creates a
    /// key at the same time.
    fn check_capacity(&self, keyring: &Keyring) -> Result<(), KeyFileError> {
        let is_full = keyring.ids().count() + 1 >= Keyring::LINES_MAX;
        if is_full { Err(KeyFileError::Full(self.path.clone())) } else { Ok(()) }
    }

    /// Applies the changes of [`Action::ChangeKeys`](bruit_core::Action::ChangeKeys). Other lines are
    /// preserved.
    ///
    /// # Errors
    ///
    /// Fails if the file is missing, unusable or not writable, or if it would have no keys or too many.
    pub fn change(&self, changes: &[KeyChange]) -> Result<(), KeyFileError> {
        self.change_with(|keyring| {
            // Another agent on this host may have added the key.
            let is_present = |id| keyring.ids().any(|current| current == id);
            let is_new =
                |change: &&KeyChange| !matches!(change, KeyChange::Add { key, .. } if is_present(key.id()));
            Ok(changes.iter().filter(is_new).cloned().collect())
        })
    }

    /// Writes a new key that replaces all other keys in the file, and returns the ids of the replaced keys.
    ///
    /// This member distributes the new key to the members that have a replaced key. The old keys expire once
    /// the new key is older than `membership.forget_after`. `age` backdates the new key's creation time, so
    /// that the old keys expire sooner.
    ///
    /// # Errors
    ///
    /// Fails if the file is missing, unusable or not writable, has no keys, or is full (four entries).
    pub fn rotate(&self, key: &Key, age: Duration) -> Result<KeyIds, KeyFileError> {
        let mut replaces = KeyIds::new([]);
        self.change_with(|keyring| {
            if !keyring.has_keys() {
                return Err(KeyFileError::Keys { path: self.path.clone(), error: KeyringError::Empty });
            }
            self.check_capacity(keyring)?;
            replaces = KeyIds::new(keyring.ids().filter(|id| *id != KeyId::UNSEALED));
            Ok(vec![KeyChange::Add { key: key.clone(), replaces, age }])
        })?;
        Ok(replaces)
    }

    /// Edits a valid key file. `make_changes` computes the changes from the current keys.
    fn change_with(
        &self,
        make_changes: impl FnOnce(&Keyring) -> Result<Vec<KeyChange>, KeyFileError>,
    ) -> Result<(), KeyFileError> {
        let _guard = self.lock_for_edit();
        let old = self.text()?;
        let now = unix_time();
        let changes = make_changes(&self.parse(&old)?)?;
        if changes.is_empty() {
            return Ok(());
        }

        let text = changes.iter().fold(old, |text, change| Zeroizing::new(change.apply_to(&text, now)));
        self.parse(&text)?;
        self.replace(&text)
    }

    fn replace(&self, text: &str) -> Result<(), KeyFileError> {
        self.write(text.as_bytes()).map_err(|source| self.io("write", source))
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        // Replace the target of a symbolic link, not the link.
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        name.push(".new");
        let temp = path.with_file_name(name);

        let written = write_temp_file(&path, &temp, bytes).and_then(|()| fs::rename(&temp, &path));
        let Err(error) = written else {
            // Without this fsync, a power failure could undo the rename and lose the only key that the other
            // members still have.
            let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
            return flush_dir(dir);
        };

        let _ = fs::remove_file(&temp);
        // A rename is impossible if the directory belongs to another user, or if the file is a mount point.
        let cannot_rename =
            matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ResourceBusy);
        if cannot_rename { overwrite(&path, bytes) } else { Err(error) }
    }
}

/// Overwrites a file in place. A key file is small enough for a single write call.
fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

/// Writes the temporary file `temp`. It stays private until it gets the owner and the mode of `path`.
fn write_temp_file(path: &Path, temp: &Path, bytes: &[u8]) -> io::Result<()> {
    // Remove any temporary file left by a crash, because it may have different permissions.
    match fs::remove_file(temp) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }

    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(temp)?;
    file.write_all(bytes)?;

    if let Ok(old) = fs::metadata(path) {
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt;
            let current = file.metadata()?;
            if (current.uid(), current.gid()) != (old.uid(), old.gid()) {
                std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()))?;
            }
        }
        file.set_permissions(old.permissions())?;
    }
    file.sync_all()
}

#[cfg(unix)]
fn is_world_accessible(metadata: &fs::Metadata) -> bool {
    std::os::unix::fs::PermissionsExt::mode(&metadata.permissions()) & 0o006 != 0
}

/// Returns whether an opened file has a link count of zero. This happens if the file is bind-mounted into a
/// container and was replaced on the host.
#[cfg(unix)]
fn is_detached(metadata: &fs::Metadata) -> bool {
    std::os::unix::fs::MetadataExt::nlink(metadata) == 0
}

#[cfg(not(unix))]
const fn is_detached(_: &fs::Metadata) -> bool {
    false
}

/// Locks the parent directory of a file, which avoids leaving a lock file behind. Returns `None` on error or
/// timeout. Without the lock, the worst case is that two agents write the same key twice.
#[cfg(unix)]
fn lock_directory(path: &Path) -> Option<File> {
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let dir = File::open(path.parent()?).ok()?;

    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match dir.try_lock() {
            Ok(()) => return Some(dir),
            Err(fs::TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(_) => return None,
        }
    }
}

#[cfg(not(unix))]
const fn lock_directory(_: &Path) -> Option<File> {
    None
}

#[cfg(not(unix))]
const fn is_world_accessible(_: &fs::Metadata) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::KeyId;

    fn key(byte: u8) -> Key {
        Key::new([byte; 32]).expect("a key")
    }

    #[test]
    fn keys_are_prepended_until_the_file_has_four_entries() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = KeyFile::new(dir.path().join("keyring"));
        for byte in 1..=2 {
            file.add(&key(byte)).expect("written");
        }
        let text = fs::read_to_string(file.path()).expect("read") + "# of the old group\nunsealed";
        fs::write(file.path(), text).expect("written");

        file.add(&key(3)).expect("written");
        let ids = [key(3).id(), key(2).id(), key(1).id(), KeyId::UNSEALED];
        assert!(file.read().expect("a keyring").ids().eq(ids));

        let error = file.add(&key(4)).expect_err("the file is full").to_string();
        assert!(error.contains("keyring already has four lines"), "{error}");
        assert!(file.read().expect("the file is still valid").ids().eq(ids));
        assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 1, "nothing is left behind");
    }

    #[cfg(unix)]
    #[test]
    fn a_key_file_must_not_be_world_accessible() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("a directory");
        let file = KeyFile::new(dir.path().join("keyring"));
        let mode = || fs::metadata(file.path()).expect("the file exists").permissions().mode() & 0o777;
        let set_mode =
            |mode| fs::set_permissions(file.path(), fs::Permissions::from_mode(mode)).expect("set");

        file.add(&key(1)).expect("written");
        assert_eq!(mode(), 0o600);

        set_mode(0o640);
        file.add(&key(2)).expect("written");
        assert_eq!(mode(), 0o640, "the group of the agent can read it");

        set_mode(0o644);
        let error = file.read().expect_err("refused").to_string();
        assert!(
            error.contains("can be read or written by every user: chmod 600 (Kubernetes: defaultMode 0440;"),
            "{error}"
        );

        set_mode(0o622);
        file.read().expect_err("a world-writable file is rejected");
    }

    #[test]
    fn an_error_mentions_the_key_file_without_leaking_keys() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = KeyFile::new(dir.path().join("keyring"));
        assert!(file.read().expect_err("missing").to_string().starts_with("cannot read "));

        file.add(&key(1)).expect("written");
        let text = key(2).reveal();
        for (content, expected) in [
            (&text.as_bytes()[1..], "keyring, line 1: a key has 44 characters of base64, this one has 43"),
            (b"# nothing".as_slice(), "keyring: there is no key: make one with `bruit keygen`"),
            (&[0xff; 9], "keyring is not a key file; save it as UTF-8"),
        ] {
            fs::write(file.path(), content).expect("written");
            let error = file.read().expect_err("refused");
            assert!(error.to_string().ends_with(expected), "{error}");
            assert!(!format!("{error} {error:?}").contains(&text[1..9]));
        }
    }
}
