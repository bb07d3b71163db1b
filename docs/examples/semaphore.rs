//! A semaphore that consists of one lock for each permit.

use core::future::poll_fn;
use core::task::Poll;
use core::time::Duration;

use bruit::errors::Rejected;
use bruit::tokio::{Bruit, Lock};

/// Waits for one of `permits` locks. A permit can be lost like any lock, so check its token before each step.
pub(crate) async fn acquire_one_of(bruit: &Bruit, name: &str, permits: usize) -> Result<Lock, Rejected> {
    let requests = (0..permits).map(|slot| bruit.lock(format!("{name}/{slot}")));
    let mut locks = requests.collect::<Result<Vec<_>, _>>()?;

    let mut waits: Vec<_> = locks.iter().map(|lock| Box::pin(lock.wait(Duration::MAX))).collect();
    let first = poll_fn(|cx| {
        let ready = waits.iter_mut().position(|wait| wait.as_mut().poll(cx).is_ready());
        ready.map_or(Poll::Pending, Poll::Ready)
    });
    let first = first.await;
    drop(waits);

    // Dropping the other requests cancels them.
    Ok(locks.swap_remove(first))
}
