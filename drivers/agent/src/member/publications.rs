//! The values that clients of the socket publish.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The values of each key, oldest first. A client that restarts can connect again before its old connection has closed.
type Values = BTreeMap<String, Vec<Arc<[u8]>>>;

#[derive(Debug, Default)]
pub(crate) struct Publications(Mutex<Values>);

impl Publications {
    /// A caller keeps the lock during its write, so that the map ends with the latest value.
    pub(super) fn lock(&self) -> MutexGuard<'_, Values> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
