//! A test's state that outlives its processes, such as a fake database.

use core::any::{Any, type_name};
use core::fmt;
use core::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

trait State: Any + fmt::Debug + Send + Sync {}

impl<S: Any + fmt::Debug + Send + Sync> State for S {}

/// The test's state that all processes of one run share. Its type is erased, so that the simulator needs no
/// type parameter for it.
#[derive(Clone)]
pub(crate) struct SharedState(Arc<dyn State>);

// After a panic, the state is used only for printing, so it does not matter if the panic left it
// inconsistent.
impl UnwindSafe for SharedState {}
impl RefUnwindSafe for SharedState {}

impl SharedState {
    pub(crate) fn new(state: impl Any + fmt::Debug + Send + Sync) -> Self {
        Self(Arc::new(state))
    }

    #[track_caller]
    pub(crate) fn get<S: 'static>(&self) -> &S {
        let state: &dyn Any = &*self.0;
        let Some(state) = state.downcast_ref() else {
            panic!("the shared state does not have the type {}", type_name::<S>())
        };
        state
    }
}

impl fmt::Debug for SharedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
