//! Runs a job, and reacts to the end of the turn while the job is still running.
//!
//! A job that ignores its stop is cancelled or killed together with its holder. The holder must therefore
//! record the stop before the job has returned.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use super::holder::{Holder, Occurrence, TurnResult};
use crate::base::text::panic_message;

/// How often a thread checks the turn of a blocking job. The shortest time to stop is several times as long.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A holder's sleep ends with the turn, so this interval does not delay the reaction.
const SLEEP_TIME: Duration = Duration::from_secs(60);

/// Runs the job of an asynchronous holder. `on_end` runs to its completion if the turn ends meanwhile.
pub(super) async fn run(
    holder: &impl Holder,
    occurrence: Occurrence,
    on_end: impl Future<Output = ()>,
) -> TurnResult {
    let mut job = pin!(catch_panic(holder, occurrence));
    let mut watch = pin!(async {
        while holder.is_held() {
            holder.sleep(SLEEP_TIME).await;
        }
        on_end.await;
    });

    let mut has_reacted = false;
    let result = poll_fn(|cx| {
        has_reacted = has_reacted || watch.as_mut().poll(cx).is_ready();
        job.as_mut().poll(cx)
    });
    let result = result.await;

    if !has_reacted && !holder.is_held() {
        watch.await;
    }
    result
}

/// Like [`run`], for a holder whose futures block the thread.
pub(super) fn run_blocking(
    holder: &impl Holder,
    occurrence: Occurrence,
    on_end: impl Future<Output = ()> + Send,
) -> TurnResult {
    thread::scope(|scope| {
        // The end of the job drops the sender, which wakes the thread.
        let (_running, finished) = channel::<()>();
        scope.spawn(move || {
            while holder.is_held() && finished.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout)
            {
            }
            if !holder.is_held() {
                complete(on_end);
            }
        });
        complete(catch_panic(holder, occurrence))
    })
}

/// Returns the output of a blocking holder's future.
pub(super) fn complete<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        unreachable!("the futures of a blocking holder complete in their first poll");
    };
    output
}

/// Turns a panic of the job into its error, so that it is recorded and retried like any other.
async fn catch_panic(holder: &impl Holder, occurrence: Occurrence) -> TurnResult {
    let mut job = pin!(async { holder.run(occurrence).await });
    poll_fn(|cx| {
        catch_unwind(AssertUnwindSafe(|| job.as_mut().poll(cx))).unwrap_or_else(|payload| {
            Poll::Ready(Err(format!("panicked: {}", panic_message(&*payload)).into()))
        })
    })
    .await
}
