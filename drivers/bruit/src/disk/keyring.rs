//! A member's encryption keys. They come from the application, or from a key file that is reloaded on change.
//!
//! Files: [`file`] (reads and edits the key file), [`watch`] (reloads it while the member runs).

mod file;
mod watch;

use std::path::PathBuf;

use bruit_core::Keyring;

pub use file::{KeyFile, KeyFileError};
pub(crate) use watch::{KeyFileEvent, KeyWatch};

/// The source of a member's encryption keys.
#[derive(Clone, Debug)]
pub enum Keys {
    /// A key file.
    File(PathBuf),
    /// Keys supplied by the application.
    Given(Keyring),
}

impl Keys {
    /// Returns the keys that the member starts with.
    ///
    /// # Errors
    ///
    /// Fails if the key file is unusable.
    pub fn read(&self) -> Result<Keyring, KeyFileError> {
        match self {
            Self::File(path) => KeyFile::new(path).read(),
            Self::Given(keyring) => Ok(keyring.clone()),
        }
    }
}

/// When the old encryption keys expire after a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retire {
    /// After `membership.forget_after` (one day by default), so that members that are offline now can still
    /// rejoin.
    Later,
    /// As soon as all live members have the new key. Offline members then need a copy of another member's key
    /// file.
    Soon,
}
