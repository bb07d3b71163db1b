//! Runs a thread for each shard, and releases the shard when its thread has ended.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use bruit_core::Rejected;
use bruit_core::shards::ShardSet;

use crate::handle::shards::ShardsUse;
use crate::handle::tasks::{TaskEnd, TaskResult};
use crate::udp::handle::Bruit;
use crate::udp::shards::{Shard, response, serving};
use crate::udp::wake::{ThreadWakeUp, wait};

/// The tasks of a shard set, returned by [`Bruit::spawn_shards`]. It routes requests to the owners.
///
/// Clones refer to the same set. **Dropping this handle does not stop the tasks**: they run until a leave, the
/// stop of the node, or [`stop`](Self::stop). The handle does not keep the node running.
#[derive(Clone, Debug)]
pub struct ShardTasks {
    inner: Arc<ShardsUse<ThreadWakeUp>>,
}

impl ShardTasks {
    shard_methods!(@requests);
    shard_methods!(@set);

    /// Hands all shards over, and waits until the set is closed.
    pub fn stop(&self) {
        self.inner.close();
        drop(wait(self.inner.shared(), self.inner.topic(), Duration::MAX, |driver| {
            self.inner.has_closed(driver)
        }));
    }
}

/// # Tasks
///
/// Each task has a thread. **A thread cannot be cancelled**, so it must check its token before each unit of
/// work.
impl Bruit {
    /// Opens a shard set, and runs `work` on a new thread for each shard that this member gains.
    ///
    /// The task should work until the shard has [ended](Shard::ended), which happens at a hand-over and at a
    /// [leave](Self::leave). It can then write a last checkpoint. The shard is released when the task returns.
    ///
    /// An error, a panic or an earlier return is logged as a failure. The task is then started again after a
    /// delay that doubles. After three failures in a row, the shard moves to another member.
    ///
    /// A task that has not finished after [`release_within`](ShardSet::release_within()) or three quarters of
    /// the leave's time loses its token. The shard moves a third of its TTL later, even if the task still runs.
    /// This member starts no second thread for a shard while the first one runs.
    ///
    /// ```no_run
    /// # use bruit::{Bruit, ShardSet};
    /// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
    /// let counters = bruit.spawn_shards(ShardSet::new("counters", 8), |shard| {
    ///     let key = format!("count/{}", shard.number());
    ///     let mut count: u64 = shard.registers().get_json(&key)?.unwrap_or(0);
    ///     while let Some(request) = shard.next_request() {
    ///         count += 1;
    ///         shard.registers().put_json(&key, &count)?;
    ///         request.respond_json(&count);
    ///     }
    ///     Ok(())
    /// })?;
    /// let count: u64 = counters.request_json("alice", &())?;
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
    /// Panics if the operating system cannot start a thread.
    pub fn spawn_shards(
        &self,
        set: ShardSet,
        work: impl Fn(Shard) -> TaskResult + Send + Sync + 'static,
    ) -> Result<ShardTasks, Rejected> {
        let shards = self.shards(set)?;
        let tasks = ShardTasks { inner: Arc::clone(&shards.inner) };

        let work: Arc<dyn Fn(Shard) -> TaskResult + Send + Sync> = Arc::new(work);
        let start_tasks = move || {
            for shard in shards {
                start_task(shard, Arc::clone(&work));
            }
        };
        spawn("bruit-shards".to_owned(), start_tasks).expect("the shard set needs a thread");
        Ok(tasks)
    }
}

fn start_task(Shard { inner }: Shard, work: Arc<dyn Fn(Shard) -> TaskResult + Send + Sync>) {
    let lent = inner.lend();
    let started = spawn(format!("shard-{}", inner.number()), move || {
        if inner.begin_task() {
            inner.end_task(run_task(|| work(Shard { inner: inner.lend() })));
        }
    });

    // The failed start has released the shard, so the set backs off as it does after any other failure.
    if let Err(error) = started {
        lent.end_task(TaskEnd::Returned(Err(format!("cannot start a thread: {error}").into())));
    }
}

pub(crate) fn spawn(name: String, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name).spawn(run).map(drop)
}

pub(crate) fn run_task(work: impl FnOnce() -> TaskResult) -> TaskEnd {
    catch_unwind(AssertUnwindSafe(work)).map_or_else(TaskEnd::Panicked, TaskEnd::Returned)
}
