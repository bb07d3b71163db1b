//! Starts nodes in a custom runtime, such as a simulator.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::mem;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use crate::error::StartError;
use crate::platform::runtime::Runtime;
use crate::setup::{BindTarget, Opened, Setup, addresses};

thread_local! {
    static THREAD_RUNTIME: RefCell<Option<Arc<dyn Runtime>>> = const { RefCell::new(None) };
}

/// Runs all nodes that this thread starts in a custom [`Runtime`], until the guard is dropped.
///
/// This lets a single-threaded simulator run an application that does not know about it.
#[must_use = "the runtime is used until this is dropped"]
pub fn use_runtime(runtime: Arc<dyn Runtime>) -> RuntimeGuard {
    RuntimeGuard { previous: THREAD_RUNTIME.replace(Some(runtime)), not_send: PhantomData }
}

/// Undoes [`use_runtime`] when dropped.
pub struct RuntimeGuard {
    previous: Option<Arc<dyn Runtime>>,
    /// Makes the guard `!Send`, because it restores a thread-local value.
    not_send: PhantomData<*const ()>,
}

impl fmt::Debug for RuntimeGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RuntimeGuard")
    }
}

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        THREAD_RUNTIME.set(mem::take(&mut self.previous));
    }
}

/// Returns this thread's custom runtime, if any.
pub(crate) fn thread_runtime() -> Option<Arc<dyn Runtime>> {
    THREAD_RUNTIME.with_borrow(Clone::clone)
}

/// Opens a node in a custom runtime, on the first address that can be bound. Never waits for another thread.
pub(crate) async fn open(
    mut setup: Setup,
    target: &BindTarget,
    runtime: Arc<dyn Runtime>,
) -> Result<Opened, StartError> {
    if setup.socket.is_some() {
        return setup.open(target, Some(runtime));
    }

    let addrs = match target {
        BindTarget::Addr(addr) => addresses(addr, &*runtime)?,
        BindTarget::Port(port) => {
            vec![(Ipv4Addr::UNSPECIFIED, *port).into(), (Ipv6Addr::UNSPECIFIED, *port).into()]
        }
    };

    let mut last_error = None;
    for addr in addrs {
        match runtime.bind(addr).await {
            Ok(socket) => {
                setup.socket = Some(socket);
                return setup.open(&BindTarget::Port(0), Some(runtime));
            }
            Err(source) => last_error = Some(StartError::Bind { addr, source }),
        }
    }
    Err(last_error.unwrap_or_else(no_address))
}

fn no_address() -> StartError {
    let addr = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    StartError::Bind {
        addr,
        source: std::io::Error::new(std::io::ErrorKind::NotFound, "the name has no address"),
    }
}
