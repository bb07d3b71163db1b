//! Keeps the key file while the member runs: reads it again, and changes it as the node wants. As long as it cannot be used, the former
//! keys stay in use (rule F4).

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use bruit_core::{KeyChange, Keyring};

use super::file::KeyFile;

/// The interval at which the file is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// The thread that reads the file. It ends soon after this is dropped.
#[derive(Debug)]
pub(crate) struct KeyWatch {
    /// `None` if the program has given the keys.
    file: Option<KeyFile>,
    _stop: Sender<()>,
}

/// An event from the thread that watches the key file.
#[derive(Debug)]
pub(crate) enum KeyFileEvent {
    /// The file has other keys.
    Changed(Keyring),
    /// The file cannot be used.
    Unusable(String),
    /// The file cannot be changed as the node wants.
    Unwritable { error: String, changes: Vec<KeyChange> },
}

impl KeyWatch {
    /// Starts the thread. `wanted` returns what the node wants to be changed.
    ///
    /// # Errors
    /// The thread could not be started.
    pub(crate) fn start(
        file: Option<KeyFile>,
        keyring: Keyring,
        wanted: impl Fn() -> Vec<KeyChange> + Send + 'static,
        tell: impl Fn(KeyFileEvent) + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = channel();
        let (mut seen, kept) = (Ok(keyring), file.clone());
        let watch = move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let changes = wanted();
                let Some(file) = &file else {
                    if !changes.is_empty() {
                        let error = "this member's keys come from the application or from BRUIT_KEYRING_TEXT"
                            .to_owned();
                        tell(KeyFileEvent::Unwritable { error, changes });
                    }
                    continue;
                };
                if !changes.is_empty()
                    && let Err(error) = file.change(&changes)
                {
                    tell(KeyFileEvent::Unwritable { error: error.to_string(), changes });
                }
                let read = file.read().map_err(|error| error.to_string());
                if read != seen {
                    seen.clone_from(&read);
                    tell(read.map_or_else(KeyFileEvent::Unusable, KeyFileEvent::Changed));
                }
            }
        };
        thread::Builder::new().name("bruit-keys".to_owned()).spawn(watch)?;
        Ok(Self { file: kept, _stop: stop })
    }

    pub(crate) const fn file(&self) -> Option<&KeyFile> {
        self.file.as_ref()
    }
}
