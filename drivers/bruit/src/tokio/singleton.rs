//! Runs a task while this member holds a lock.

use std::sync::Arc;
use std::task::Poll;

use bruit_core::Rejected;
use tokio::runtime::Handle;

use crate::driver::{Driver, Heartbeat};
use crate::handle::singleton::{SingletonTurn, SingletonUse};
use crate::handle::tasks::{TaskEnd, TaskResult};
use crate::tokio::handle::Bruit;
use crate::tokio::registers::Registers;
use crate::tokio::tasks::{Work, supervise};
use crate::tokio::wake::{TaskWakeUp, wait};

/// The handle that the task of [`Bruit::spawn_singleton`] receives while this member holds the lock.
#[derive(Clone, Debug)]
pub struct Singleton {
    pub(crate) inner: SingletonTurn<TaskWakeUp>,
}

impl Singleton {
    singleton_methods!();

    /// Waits until the task must finish or the lock is lost. A task must finish at a leave, at a stop, and when
    /// its member has a bad link and a healthy one waits. This method is cancel safe.
    pub async fn ended(&self) {
        while !wait_once(self.inner.singleton(), |driver| self.inner.token(driver).is_none()).await {}
    }
}

/// A singleton that this member is a candidate for, returned by [`Bruit::spawn_singleton`].
///
/// **Dropping this handle does not stop the singleton**: it runs until a leave, the stop of the node, or
/// [`stop`](Self::stop). The handle does not keep the node running.
#[derive(Clone, Debug)]
pub struct SingletonTask {
    inner: Arc<SingletonUse<TaskWakeUp>>,
}

impl SingletonTask {
    /// Returns whether this member holds the lock, and therefore runs the task.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.inner.token(&self.inner.shared().lock()).is_some()
    }

    /// Tells the task to finish, and waits until the lock is released. This member does not request it again.
    pub async fn stop(&self) {
        self.inner.stop();
        while !wait_once(&self.inner, |driver| self.inner.has_released(driver)).await {}
    }
}

impl Bruit {
    /// Runs `work` on one member at a time: as a task, while this member holds the lock with this name.
    ///
    /// Call it on every member that may run the work. The members need not be voters. The task should work
    /// until the singleton has [ended](Singleton::ended), which happens at a [leave](Self::leave) and at a
    /// [stop](SingletonTask::stop). It then has two thirds of a lease (`election.lease`) to finish, or two
    /// thirds of the leave's time if that is less. The lock is released when the task returns.
    ///
    /// The singleton also ends if this member [has a bad link](bruit_core::Node::has_bad_link) while a healthy
    /// member waits. That is no failure, and this member queues again.
    ///
    /// An error, a panic or an earlier return is logged as a failure, and passes the lock to the next member.
    /// This member requests it again after a delay that doubles.
    ///
    /// The task is **cancelled** at its next `await` if the lock is lost before a leave, or if the task has not
    /// finished in time. The lock is then released one lease after the task was told to finish. **A cancellation
    /// stops neither a task that blocks, nor its `spawn_blocking` calls, spawned tasks or child processes.** They must
    /// end within that time.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use bruit::tokio::Bruit;
    /// # async fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
    /// bruit.spawn_singleton("report", |lock| async move {
    ///     while tokio::time::timeout(Duration::from_secs(60), lock.ended()).await.is_err() {
    ///         let number: u64 = lock.registers().get_json("reports").await?.unwrap_or(0);
    ///         lock.registers().put_json("reports", &(number + 1)).await?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the name is empty, too long or that of a shard, if this member has 1,024 singletons already, or if
    /// the node is leaving or has stopped.
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime.
    #[doc(alias = "leader task")]
    pub fn spawn_singleton<F>(
        &self,
        name: impl Into<String>,
        work: impl Fn(Singleton) -> F + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected>
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        self.spawn_supervisor(SingletonUse::new(&self.shared, name.into())?, work)
    }

    /// Starts the task that runs `work` in each turn of a singleton.
    pub(crate) fn spawn_supervisor<F>(
        &self,
        inner: Arc<SingletonUse<TaskWakeUp>>,
        work: impl Fn(Singleton) -> F + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected>
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        let heartbeat = inner.supervise(self.shared.wake_up().if_blocked)?;
        let work = Arc::new(work);
        let new_work = move |singleton| -> Work {
            let work = Arc::clone(&work);
            Box::pin(async move { work(singleton).await })
        };

        Handle::current().spawn(run(Arc::clone(&inner), heartbeat, Box::new(new_work)));
        Ok(SingletonTask { inner })
    }
}

async fn run(
    singleton: Arc<SingletonUse<TaskWakeUp>>,
    heartbeat: Heartbeat,
    new_work: Box<dyn Fn(Singleton) -> Work + Send>,
) {
    let mut lock = None;
    loop {
        heartbeat.beat();
        match singleton.poll(&mut lock) {
            Poll::Pending => _ = wait_once(&singleton, |driver| singleton.is_ready(driver)).await,
            Poll::Ready(None) => return,
            Poll::Ready(Some(turn)) => {
                let held = Arc::new(lock.take().expect("a turn needs the lock"));
                held.set_has_task(true);

                let work = new_work(Singleton { inner: turn.clone() });
                let end = supervise(work, Arc::clone(&held), overdue(&turn, &heartbeat)).await;
                held.set_has_task(matches!(end, TaskEnd::Cancelled));
                singleton.end_turn(&turn, end);
            }
        }
    }
}

/// Waits until the task of this turn must be cancelled.
async fn overdue(turn: &SingletonTurn<TaskWakeUp>, heartbeat: &Heartbeat) {
    let singleton = turn.singleton();
    loop {
        heartbeat.beat();
        let deadline = turn.deadline(&singleton.shared().lock());
        let remaining = deadline.since(singleton.shared().clock().now());
        if remaining.is_zero() {
            return;
        }

        let timeout = remaining.min(singleton.check_interval());
        wait(singleton.shared(), singleton.topic(), timeout, |driver| turn.deadline(driver) != deadline)
            .await;
    }
}

/// Waits until `done` returns true, or until it is time to check the lock again.
async fn wait_once(singleton: &SingletonUse<TaskWakeUp>, done: impl Fn(&Driver) -> bool) -> bool {
    wait(singleton.shared(), singleton.topic(), singleton.check_interval(), done).await
}
