//! Reloads the key file while the member runs, and applies the changes that the node requests. While the file
//! is unusable, the previous keys stay in use (rule F4).

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use bruit_core::{KeyChange, Keyring};

use super::file::KeyFile;

/// The interval at which the file is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the thread that watches the key file. Dropping the handle stops the thread.
#[derive(Debug)]
pub(crate) struct KeyWatch {
    /// The watched file, or `None` if the application supplied the keys directly.
    file: Option<KeyFile>,
    _stop: Sender<()>,
}

/// An event from the thread that watches the key file.
#[derive(Debug)]
pub(crate) enum KeyFileEvent {
    /// The keys in the file have changed.
    Changed(Keyring),
    /// The file cannot be used.
    Unusable(String),
    /// The changes that the node requested could not be written.
    Unwritable { error: String, changes: Vec<KeyChange> },
}

impl KeyWatch {
    /// Starts the thread that watches the key file. `pending_changes` returns the edits that the node wants
    /// made to the file.
    ///
    /// # Errors
    /// The thread could not be started.
    pub(crate) fn start(
        file: Option<KeyFile>,
        keyring: Keyring,
        pending_changes: impl Fn() -> Vec<KeyChange> + Send + 'static,
        on_event: impl Fn(KeyFileEvent) + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = channel();
        let mut last_read = Ok(keyring);
        let watched_file = file.clone();

        let watch = move || {
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let changes = pending_changes();
                let Some(file) = &file else {
                    if !changes.is_empty() {
                        let error = "this member's keys come from the application or from BRUIT_KEYRING_TEXT"
                            .to_owned();
                        on_event(KeyFileEvent::Unwritable { error, changes });
                    }
                    continue;
                };

                if !changes.is_empty()
                    && let Err(error) = file.change(&changes)
                {
                    on_event(KeyFileEvent::Unwritable { error: error.to_string(), changes });
                }

                let read = file.read().map_err(|error| error.to_string());
                if read != last_read {
                    last_read.clone_from(&read);
                    on_event(read.map_or_else(KeyFileEvent::Unusable, KeyFileEvent::Changed));
                }
            }
        };

        thread::Builder::new().name("bruit-keys".to_owned()).spawn(watch)?;
        Ok(Self { file: watched_file, _stop: stop })
    }

    pub(crate) const fn file(&self) -> Option<&KeyFile> {
        self.file.as_ref()
    }
}
