//! The async handle to the registers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bruit_core::registers::{
    Fence, Register, RegisterError as RegisterErrorKind, RegisterRequest, RegisterResponse, RegisterSnapshot,
    RegisterState,
};
use bruit_core::{Expect, Version};
use futures_core::Stream;
use serde::de::DeserializeOwned;
use tokio::task::coop::cooperative;

use crate::base::oneshot::Call;
use crate::base::waiters::Waiter;
use crate::error::ValueError;
use crate::error::register::{RegisterCall, RegisterError};
use crate::handle::json_values::JsonValues;
use crate::handle::registers::{RegisterClient, WatchCursor, WatchUse};
use crate::tokio::wake::{TaskWakeUp, poll};

/// A handle to the registers: linearizable, durable keys that a lock can fence. It is returned by
/// [`Bruit::registers`](super::Bruit::registers), [`Lock::registers`](super::Lock::registers) and
/// [`Shard::registers`](super::Shard::registers).
///
/// Use registers for configuration, checkpoints and counters. They hold 64 MiB in total, and up to 64 KiB for each
/// value. Every request needs the leader and a majority of the [voters](super::Builder::voters), and
/// the first request needs all voters. Voters should have a
/// [state directory](super::Builder::state_dir).
///
/// A request starts when its future is first polled. Dropping the future withdraws a request that still waits in the
/// handle's queue, but **any other request can still take effect.** This handle does not keep the node running.
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::errors::RegisterErrorKind;
/// # use bruit::tokio::Bruit;
/// # async fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let lock = bruit.acquire("report", Duration::from_secs(60)).await?;
/// let registers = lock.registers();
/// let checkpoint = registers.get("report/page").await?; // earlier holders can no longer write
/// match registers.put("report/page", "8").await {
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
    client: Arc<RegisterClient<TaskWakeUp>>,
}

impl Registers {
    pub(crate) fn new(client: RegisterClient<TaskWakeUp>) -> Self {
        Self { client: Arc::new(client) }
    }

    register_methods!(async await);
}

/// A watch of the registers with a prefix, returned by [`Registers::watch`]. It ends when the node stops.
///
/// Each item is an atomic snapshot, or an error if the last snapshot may be stale.
#[derive(Debug)]
pub struct RegisterWatch {
    watch: WatchUse<TaskWakeUp>,
    cursor: WatchCursor,
    waiter: Waiter,
}

impl RegisterWatch {
    fn new((watch, cursor): (WatchUse<TaskWakeUp>, WatchCursor)) -> Self {
        Self { waiter: watch.shared.waiter(watch.topic()), watch, cursor }
    }

    /// Waits for the next item. Returns `None` once the node has stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<RegisterSnapshot, RegisterError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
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
    /// Waits for the next values. Returns `None` once the node has stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<&BTreeMap<String, T>, ValueError>> {
        self.watch.next().await.map(|item| self.values.update(item))
    }
}

impl Stream for RegisterWatch {
    type Item = Result<RegisterSnapshot, RegisterError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { watch, cursor, waiter } = self.get_mut();
        poll(&watch.shared, waiter, cx, |driver| cursor.next(driver))
    }
}

async fn wait<T>(call: Call<T, RegisterError>) -> Result<T, RegisterError> {
    cooperative(call).await
}

async fn wait_timeout(
    call: RegisterCall,
    timeout: Duration,
) -> Option<Result<RegisterResponse, RegisterError>> {
    tokio::time::timeout(timeout, cooperative(call)).await.ok()
}
