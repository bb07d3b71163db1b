//! Records the register requests of a rehearsal.

use core::cell::RefCell;
use std::rc::Rc;

use bruit_core::Time;

use crate::base::Index;
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Untyped;

/// Clones share the recording.
#[derive(Clone, Default)]
pub(super) struct Requests(Rc<RefCell<Vec<Request>>>);

#[derive(Clone)]
pub(super) struct Request {
    pub(super) node: Index,
    pub(super) at: Time,
    key: String,
    is_unfenced_write: bool,
}

impl Requests {
    /// Returns the writes that a former holder of a lock could still make.
    pub(super) fn unfenced_writes(&self) -> Vec<Request> {
        self.0.borrow().iter().filter(|request| request.is_unfenced_write).cloned().collect()
    }

    pub(super) fn has_key_with(&self, prefix: &str) -> bool {
        self.0.borrow().iter().any(|request| request.key.starts_with(prefix))
    }
}

impl Check<Cluster<Untyped>> for Requests {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        if let Happening::RegisterRequested { node, request } = *happening {
            let key = request.key.clone();
            let is_unfenced_write = request.is_write() && request.fence.is_none();
            self.0.borrow_mut().push(Request { node, at: cluster.now(), key, is_unfenced_write });
        }
        Ok(())
    }
}
