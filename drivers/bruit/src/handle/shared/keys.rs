//! The key file: reloads it, reports its errors, and rotates its keys.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::KeyIds;
use bruit_core::{KeyChange, KeyId, Keyring};

use super::{Shared, WakeUp, lock};
use crate::base::trouble::Trouble;
use crate::disk::keyring::{KeyFile, KeyFileEvent, KeyWatch, Retire};
use crate::error::RotateError;
use crate::platform::entropy::new_key;

impl<W: WakeUp> Shared<W> {
    /// Starts to watch the key file, if any. `keyring` contains the keys that the node already has.
    pub(crate) fn watch_keys(self: &Arc<Self>, file: Option<KeyFile>, keyring: Keyring) -> io::Result<()> {
        let for_changes = Arc::downgrade(self);
        let weak = Arc::downgrade(self);
        let pending_changes = move || {
            let shared = for_changes.upgrade();
            shared.map_or_else(Vec::new, |shared| shared.key_changes())
        };

        let watch = KeyWatch::start(file, keyring, pending_changes, move |event| {
            if let Some(shared) = weak.upgrade() {
                shared.on_key_file_event(event);
            }
        })?;
        *lock(&self.key_watch) = Some(watch);
        Ok(())
    }

    /// Returns the changes that a key rotation requires in the node's keyring.
    pub(crate) fn key_changes(&self) -> Vec<KeyChange> {
        self.lock().key_changes().cloned().collect()
    }

    fn on_key_file_event(&self, event: KeyFileEvent) {
        match event {
            KeyFileEvent::Changed(keyring) => self.change(|driver, out| driver.set_keyring(keyring, out)),
            KeyFileEvent::Unusable(error) => self.report_trouble(Trouble::KeyFile { error }),
            KeyFileEvent::Unwritable { error, changes } => {
                for change in changes {
                    let (key, is_new) = match change {
                        KeyChange::Add { key, .. } => (key.id(), true),
                        KeyChange::End(id) => (id, false),
                        _ => continue,
                    };
                    self.report_once(Trouble::KeyKept { error: error.clone(), key, is_new });
                }
            }
        }
    }

    /// Generates a key that replaces all keys in the key file. This member distributes it to the others.
    ///
    /// # Errors
    /// There is no key file, or it cannot be written.
    pub(crate) fn rotate_keys(&self, retire: Retire) -> Result<(KeyId, KeyIds), RotateError> {
        let file = lock(&self.key_watch).as_ref().and_then(|watch| watch.file().cloned());
        let file = file.ok_or(RotateError::NoKeyFile)?;
        let key = new_key().map_err(RotateError::Key)?;

        let age = match retire {
            Retire::Later => Duration::ZERO,
            Retire::Soon => self.lock().node().config().membership.forget_after,
        };
        Ok((key.id(), file.rotate(&key, age).map_err(RotateError::File)?))
    }
}
