//! The runtime of nodes that do not run on this machine but in a simulation.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::mem;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bruit_driver::udp::{NodeSetup, Opened, addresses};
use bruit_driver::{Runtime, Socket, StartError};

thread_local! {
    static OF_THREAD: RefCell<Option<Arc<dyn Runtime>>> = const { RefCell::new(None) };
}

/// Runs all nodes that this thread starts in a custom [`Runtime`], until the guard is dropped.
///
/// This lets a single-threaded simulator run an application unchanged.
#[must_use = "the runtime is used until this is dropped"]
pub fn use_runtime(runtime: Arc<dyn Runtime>) -> RuntimeGuard {
    RuntimeGuard { before: OF_THREAD.replace(Some(runtime)), stays: PhantomData }
}

/// Undoes [`use_runtime`] when dropped.
pub struct RuntimeGuard {
    before: Option<Arc<dyn Runtime>>,
    /// It belongs to its thread.
    stays: PhantomData<*const ()>,
}

impl fmt::Debug for RuntimeGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RuntimeGuard")
    }
}

impl Drop for RuntimeGuard {
    fn drop(&mut self) {
        OF_THREAD.set(mem::take(&mut self.before));
    }
}

/// The runtime of this thread, if it has one.
pub(crate) fn of_thread() -> Option<Arc<dyn Runtime>> {
    OF_THREAD.with_borrow(Clone::clone)
}

/// Where a node is to be bound.
#[derive(Clone, Debug)]
pub(crate) enum BindTarget {
    /// `host:port`.
    Addr(String),
    /// This port of every address.
    Port(u16),
}

/// Opens a node in a runtime, on the first address that can be bound. Nothing here waits for another thread.
pub(crate) async fn open(
    setup: NodeSetup,
    place: BindTarget,
    runtime: Arc<dyn Runtime>,
) -> Result<(Opened, Arc<dyn Socket>), StartError> {
    let addrs = match place {
        BindTarget::Addr(addr) => addresses(&addr, &*runtime)?,
        BindTarget::Port(port) => {
            vec![(Ipv4Addr::UNSPECIFIED, port).into(), (Ipv6Addr::UNSPECIFIED, port).into()]
        }
    };
    let mut last = None;
    for addr in addrs {
        match runtime.bind(addr).await {
            Ok(socket) => {
                let opened = setup.open_in(runtime, Arc::clone(&socket))?;
                return Ok((opened, socket));
            }
            Err(source) => last = Some(StartError::Bind { addr, source }),
        }
    }
    Err(last.unwrap_or_else(no_address))
}

fn no_address() -> StartError {
    let addr = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    StartError::Bind {
        addr,
        source: std::io::Error::new(std::io::ErrorKind::NotFound, "the name has no address"),
    }
}
