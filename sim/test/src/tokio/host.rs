//! A service's interface to its simulated host.

use core::any::type_name;
use core::fmt;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bruit::tokio::Runtime as _;

use super::machine::{Machine, Output, Signal, addr_of, lock};
use crate::base::{Index, Random};

/// The number of hosts that serve as seeds.
const SEEDS: u32 = 3;

/// The host of a simulated process. It supplies what `main` takes from its arguments and the operating
/// system.
#[derive(Clone)]
pub struct Host {
    pub(super) index: Index,
    /// The initial size of the cluster.
    pub(super) members: u32,
    pub(super) machine: Arc<Machine>,
    /// The random numbers of one call of the workload. They stay the same if shrinking removes other calls.
    pub(super) request_random: Option<Arc<Mutex<Random>>>,
}

impl Host {
    /// Returns the host name: `n1`, `n2` and so on. The simulated DNS resolves these names.
    #[must_use]
    pub fn name(&self) -> String {
        self.index.to_string()
    }

    /// Returns the index of the process, which is 0 for `n1`.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// Returns an address to bind, such as `n4:7569`. A service may instead bind any port of `0.0.0.0`.
    #[must_use]
    pub fn addr(&self) -> String {
        named_addr(self.index)
    }

    /// Returns the [addresses](Self::addr) of the first three hosts, to pass to `join`.
    #[must_use]
    pub fn seeds(&self) -> Vec<String> {
        self.first_hosts().map(named_addr).collect()
    }

    pub(super) fn first_hosts(&self) -> impl Iterator<Item = Index> {
        (0..self.members.min(SEEDS)).map(Index)
    }

    /// Returns a future that completes at the shutdown signal of a rolling restart.
    ///
    /// The service must then return within 30 s, or it is killed. Like SIGTERM, the signal immediately kills
    /// a process that has never called this method.
    #[doc(alias = "SIGTERM")]
    pub fn shutdown(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut state = self.machine.state();
        if state.signal == Signal::Unhandled {
            state.signal = Signal::Awaited;
        }

        let machine = Arc::clone(&self.machine);
        async move {
            // The signal cannot arrive between this check and the wait, because the simulator sends it only
            // while no task runs.
            if machine.state().signal != Signal::Received {
                machine.signalled.notified().await;
            }
        }
    }

    /// Returns the host's wall clock, which replaces `SystemTime::now`.
    #[must_use]
    pub fn wall_clock(&self) -> SystemTime {
        self.machine.calendar()
    }

    /// Returns a random number that is derived from the seed of the run.
    #[must_use]
    pub fn random(&self) -> u64 {
        match &self.request_random {
            Some(random) => lock(random).next_u64(),
            None => self.machine.state().random.next_u64(),
        }
    }

    /// Offers the service's entry point to the test's [`workload`](super::Test::workload), such as a handle
    /// or the sender of a channel. Until then, the process gets no requests, as if its port were closed.
    pub fn expose(&self, entry_point: impl Clone + Send + 'static) {
        // A handle must not be dropped while the machine is locked.
        let earlier = self.machine.state().entry_point.replace(Box::new(entry_point));
        drop(earlier);
    }

    /// Returns a clone of the entry point.
    pub(super) fn entry_point<E: Clone + 'static>(&self) -> Option<E> {
        let state = self.machine.state();
        let Some(entry_point) = state.entry_point.as_ref()?.downcast_ref::<E>() else {
            panic!("the workload expects a `{}`, but `Host::expose` has got another type", type_name::<E>());
        };
        Some(entry_point.clone())
    }

    /// Adds a line to the explanation of a failure, and to [`Cluster::notes`](crate::Cluster::notes).
    pub fn note(&self, text: impl Into<String>) {
        self.machine.state().outputs.push(Output::Note(text.into()));
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Host({})", self.index)
    }
}

fn named_addr(index: Index) -> String {
    format!("{index}:{}", addr_of(index).expect("each process has an address").port())
}
