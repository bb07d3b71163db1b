//! The blocking handle to the registers.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::{
    Fence, Register, RegisterError as RegisterErrorKind, RegisterRequest, RegisterResponse, RegisterState,
};
use bruit_core::{Expect, Version};

use crate::base::oneshot::Call;
use crate::error::register::{RegisterCall, RegisterError};
use crate::handle::registers::RegisterClient;
use crate::udp::wake::ThreadWakeUp;

/// A handle to the registers: linearizable, durable keys that a lock can fence. It is returned by
/// [`Bruit::registers`](super::Bruit::registers), [`Lock::registers`](super::Lock::registers) and
/// [`Shard::registers`](super::Shard::registers).
///
/// Use registers for checkpoints, counters and pointers. They hold 4 MiB in total, and 960 bytes for each key
/// with its value. Every request needs the leader and a majority of the [voters](super::Builder::voters), and
/// until the first write, each request needs all voters. Voters should have a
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

fn wait<T>(call: Call<T, RegisterError>) -> Result<T, RegisterError> {
    call.wait()
}

fn wait_timeout(call: RegisterCall, timeout: Duration) -> Option<Result<RegisterResponse, RegisterError>> {
    call.wait_timeout(timeout)
}
