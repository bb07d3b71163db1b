//! Runs a task for each shard, and releases the shard when its task has ended.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;

use bruit_core::Rejected;
use bruit_core::shards::ShardSet;
use tokio::runtime::Handle;

use crate::driver::{Driver, Heartbeat, IfBlocked};
use crate::handle::shards::{ShardUse, ShardsUse};
use crate::handle::tasks::{TaskEnd, TaskResult};
use crate::tokio::handle::Bruit;
use crate::tokio::shards::{Shard, Shards, response, serving};
use crate::tokio::wake::{TaskWakeUp, until, wait};

/// The tasks of a shard set, returned by [`Bruit::spawn_shards`]. It routes requests to the owners.
///
/// Clones refer to the same set. **Dropping this handle does not stop the tasks**: they run until a leave, the
/// stop of the node, or [`stop`](Self::stop). The handle does not keep the node running.
#[derive(Clone, Debug)]
pub struct ShardTasks {
    inner: Arc<ShardsUse<TaskWakeUp>>,
}

impl ShardTasks {
    shard_methods!(@requests async await);
    shard_methods!(@set);

    /// Hands all shards over, and waits until the set is closed.
    pub async fn stop(&self) {
        self.inner.close();
        until(self.inner.shared(), self.inner.topic(), |driver| self.inner.has_closed(driver)).await;
    }
}

/// # Tasks
///
/// The library starts these tasks on the current runtime, never on the node's dedicated thread.
impl Bruit {
    /// Opens a shard set, and runs `work` as a task for each shard that this member gains.
    ///
    /// The task should work until the shard has [ended](Shard::ended), which happens at a hand-over and at a
    /// [leave](Self::leave). It can then write a last checkpoint. The shard is released when the task returns.
    ///
    /// An error, a panic or an earlier return is logged as a failure. The task is then started again after a
    /// delay that doubles. After three failures in a row, the shard moves to another member.
    ///
    /// The task is **cancelled** at its next `await` if the shard is lost, or if the task has not finished
    /// after [`release_within`](ShardSet::release_within()) or three quarters of the leave's time. It loses its
    /// token then, and the shard moves a third of its TTL later. **A cancellation stops neither a task that blocks, nor
    /// its `spawn_blocking` calls, spawned tasks or child processes.** They must end within that time.
    ///
    /// ```no_run
    /// # use bruit::ShardSet;
    /// # use bruit::tokio::Bruit;
    /// # async fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
    /// let counters = bruit.spawn_shards(ShardSet::new("counters", 8), |shard| async move {
    ///     let key = format!("count/{}", shard.number());
    ///     let mut count: u64 = shard.registers().get_json(&key).await?.unwrap_or(0);
    ///     while let Some(request) = shard.next_request().await {
    ///         count += 1;
    ///         shard.registers().put_json(&key, &count).await?;
    ///         request.respond_json(&count);
    ///     }
    ///     Ok(())
    /// })?;
    /// let count: u64 = counters.request_json("alice", &()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`shards`](Self::shards).
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime.
    pub fn spawn_shards<F>(
        &self,
        set: ShardSet,
        work: impl Fn(Shard) -> F + Send + Sync + 'static,
    ) -> Result<ShardTasks, Rejected>
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        let runtime = Handle::current();
        let mut shards = self.shards(set)?;
        let tasks = ShardTasks { inner: Arc::clone(&shards.inner) };

        let work = Arc::new(work);
        let heartbeat = shards.inner.supervise(self.shared.wake_up().if_blocked)?;
        let closer = CloseOnDrop(Arc::clone(&shards.inner));
        runtime.spawn(async move {
            let _closer = closer;
            while let Some(Shard { inner }) = next_shard(&mut shards, &heartbeat).await {
                if !inner.begin_task() {
                    continue;
                }

                let work = Arc::clone(&work);
                let shard = Shard { inner: inner.lend() };
                tokio::spawn(run_shard(Arc::new(inner), Box::pin(async move { work(shard).await })));
            }
        });
        Ok(tasks)
    }
}

/// Waits for the next shard, and meanwhile shows that this runtime is not blocked.
async fn next_shard(shards: &mut Shards, heartbeat: &Heartbeat) -> Option<Shard> {
    if shards.inner.shared().wake_up().if_blocked == IfBlocked::Ignore {
        return shards.next().await;
    }

    loop {
        heartbeat.beat();
        if let Ok(shard) = tokio::time::timeout(heartbeat.interval(), shards.next()).await {
            return shard;
        }
    }
}

/// Closes a set if its runtime shuts down. A dedicated node would otherwise keep shards that have no tasks.
struct CloseOnDrop(Arc<ShardsUse<TaskWakeUp>>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A task that has not started. Calling the application's function is part of it, because that can panic too.
pub(crate) type Work = Pin<Box<dyn Future<Output = TaskResult> + Send>>;

async fn run_shard(shard: Arc<ShardUse<TaskWakeUp>>, work: Work) {
    let is_lost = |driver: &Driver| shard.final_token(driver).is_none();
    let lost = async { while !wait(shard.shared(), shard.topic(), shard.check_interval(), is_lost).await {} };

    let end = supervise(work, Arc::clone(&shard), lost).await;
    shard.end_task(end);
}

/// Runs a task until it has ended, and cancels it when `overdue` completes.
///
/// The task keeps `ownership` alive. A runtime that shuts down drops its tasks in any order, and the release
/// must still come last.
pub(crate) async fn supervise(
    work: Work,
    ownership: impl Send + 'static,
    overdue: impl Future<Output = ()>,
) -> TaskEnd {
    let mut task = tokio::spawn(async move {
        let _ownership = ownership;
        work.await
    });

    let mut overdue = pin!(overdue);
    let finished = poll_fn(|cx| match Pin::new(&mut task).poll(cx) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => overdue.as_mut().poll(cx).map(|()| None),
    });
    let result = if let Some(result) = finished.await {
        result
    } else {
        task.abort();
        task.await
    };

    match result {
        Ok(result) => TaskEnd::Returned(result),
        Err(error) => error.try_into_panic().map_or(TaskEnd::Cancelled, TaskEnd::Panicked),
    }
}
