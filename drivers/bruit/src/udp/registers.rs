//! The blocking handle to the registers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit_core::registers::{
    Fence, Register, RegisterError as RegisterErrorKind, RegisterRequest, RegisterResponse, RegisterSnapshot,
    RegisterState,
};
use bruit_core::{Expect, Version};
use serde::de::DeserializeOwned;

use crate::base::oneshot::Call;
use crate::error::ValueError;
use crate::error::register::{RegisterCall, RegisterError};
use crate::handle::json_values::JsonValues;
use crate::handle::registers::{RegisterClient, WatchCursor, WatchUse};
use crate::udp::wake::{self, ThreadWakeUp};

/// A handle to the registers: linearizable, durable keys that a lock can fence. It is returned by
/// [`Bruit::registers`](super::Bruit::registers), [`Lock::registers`](super::Lock::registers) and
/// [`Shard::registers`](super::Shard::registers).
///
/// Use registers for configuration, checkpoints and counters. They hold 64 MiB in total, and up to 64 KiB for each
/// value. Every request needs the leader and a majority of the [voters](super::Builder::voters), and
/// the first request needs all voters. Voters should have a
/// [state directory](super::Builder::state_dir).
///
/// This handle does not keep the node running.
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::Bruit;
/// # use bruit::errors::RegisterErrorKind;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let lock = bruit.acquire("report", Duration::from_secs(60))?;
/// let registers = lock.registers();
/// let checkpoint = registers.get("report/page")?; // earlier holders can no longer write
/// match registers.put("report/page", "8") {
///     Ok(version) => println!("stored as {version}"),
///     Err(error) if matches!(error.kind(), RegisterErrorKind::Fenced { .. }) => println!("lock lost"),
///     Err(error) => return Err(error.into()),
/// }
/// # Ok(())
/// # }
/// ```
#[doc(alias("cas", "linearizable", "checkpoint"))]
#[derive(Clone, Debug)]
pub struct Registers {
    client: Arc<RegisterClient<ThreadWakeUp>>,
}

impl Registers {
    pub(crate) fn new(client: RegisterClient<ThreadWakeUp>) -> Self {
        Self { client: Arc::new(client) }
    }

    register_methods!();

    /// Starts a request without waiting for it, so that one thread can have many in flight.
    #[doc(hidden)]
    pub fn start(&self, request: RegisterRequest) -> RegisterCall {
        self.client.start(request)
    }
}

/// A watch of the registers with a prefix, returned by [`Registers::watch`]. It ends when the node stops.
///
/// Each item is an atomic snapshot, or an error if the last snapshot may be stale.
#[derive(Debug)]
pub struct RegisterWatch {
    watch: WatchUse<ThreadWakeUp>,
    cursor: WatchCursor,
}

impl RegisterWatch {
    fn new((watch, cursor): (WatchUse<ThreadWakeUp>, WatchCursor)) -> Self {
        Self { watch, cursor }
    }

    /// Waits up to `within` for the next item. Returns `None` on timeout, and once the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<Result<RegisterSnapshot, RegisterError>> {
        let started = Instant::now();
        loop {
            let remaining = within.saturating_sub(started.elapsed());
            let driver = wake::wait(&self.watch.shared, self.watch.topic(), remaining, |driver| {
                self.cursor.is_behind(driver)
            });
            let item = self.cursor.next(&driver);
            if item.is_some() || driver.has_ended() || started.elapsed() >= within {
                drop(driver);
                return item;
            }
        }
    }
}

/// A watch whose registers are deserialised from JSON, returned by [`Registers::watch_json`].
///
/// An error means that the last values may be stale, or that a register is not valid for `T`. The watch continues.
#[derive(Debug)]
pub struct JsonWatch<T> {
    watch: RegisterWatch,
    values: JsonValues<T>,
}

impl<T: DeserializeOwned> JsonWatch<T> {
    /// Waits for the next values. Returns `None` once the node has stopped.
    #[expect(clippy::should_implement_trait, reason = "the values are borrowed from the watch")]
    pub fn next(&mut self) -> Option<Result<&BTreeMap<String, T>, ValueError>> {
        self.next_within(Duration::MAX)
    }

    /// Waits up to `within` for the next values. Returns `None` on timeout, and once the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<Result<&BTreeMap<String, T>, ValueError>> {
        self.watch.next_within(within).map(|item| self.values.update(item))
    }
}

impl Iterator for RegisterWatch {
    type Item = Result<RegisterSnapshot, RegisterError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_within(Duration::MAX)
    }
}

fn wait<T>(call: Call<T, RegisterError>) -> Result<T, RegisterError> {
    call.wait()
}

fn wait_timeout(call: RegisterCall, timeout: Duration) -> Option<Result<RegisterResponse, RegisterError>> {
    call.wait_timeout(timeout)
}
