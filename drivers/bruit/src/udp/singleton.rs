//! Runs a thread's work while this member holds a lock.

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bruit_core::Rejected;

use crate::driver::{Driver, IfBlocked};
use crate::handle::singleton::{SingletonTurn, SingletonUse};
use crate::handle::tasks::TaskResult;
use crate::udp::handle::Bruit;
use crate::udp::registers::Registers;
use crate::udp::tasks::{run_task, spawn};
use crate::udp::wake::{ThreadWakeUp, wait};

/// The handle that the task of [`Bruit::spawn_singleton`] receives while this member holds the lock.
#[derive(Clone, Debug)]
pub struct Singleton {
    pub(crate) inner: SingletonTurn<ThreadWakeUp>,
}

impl Singleton {
    singleton_methods!();

    /// Waits until the task must finish or the lock is lost. A task must finish at a leave, at a stop, and when
    /// its member has a bad link and a healthy one waits.
    pub fn ended(&self) {
        self.ended_within(Duration::MAX);
    }

    /// Waits up to `within` like [`ended`](Self::ended), and returns whether the singleton has ended. Use it
    /// instead of sleeping between units of work, so that a leave is not delayed.
    pub fn ended_within(&self, within: Duration) -> bool {
        let started = Instant::now();
        loop {
            let remaining = within.saturating_sub(started.elapsed());
            let has_ended =
                wait_once(self.inner.singleton(), remaining, |driver| self.inner.token(driver).is_none());
            if has_ended || started.elapsed() >= within {
                return has_ended;
            }
        }
    }
}

/// A singleton that this member is a candidate for, returned by [`Bruit::spawn_singleton`].
///
/// **Dropping this handle does not stop the singleton**: it runs until a leave, the stop of the node, or
/// [`stop`](Self::stop). The handle does not keep the node running.
#[derive(Clone, Debug)]
pub struct SingletonTask {
    inner: Arc<SingletonUse<ThreadWakeUp>>,
}

impl SingletonTask {
    /// Returns whether this member holds the lock, and therefore runs the task.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.inner.token(&self.inner.shared().lock()).is_some()
    }

    /// Tells the task to finish, and waits until the lock is released. This member does not request it again.
    pub fn stop(&self) {
        self.inner.stop();
        while !wait_once(&self.inner, Duration::MAX, |driver| self.inner.has_released(driver)) {}
    }
}

impl Bruit {
    /// Runs `work` on one member at a time: on a new thread, while this member holds the lock with this name.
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
    /// A task that has not finished in time has no token, and the lock is released even if the task still runs.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use bruit::Bruit;
    /// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
    /// bruit.spawn_singleton("report", |lock| {
    ///     while !lock.ended_within(Duration::from_secs(60)) {
    ///         let number: u64 = lock.registers().get_json("reports")?.unwrap_or(0);
    ///         lock.registers().put_json("reports", &(number + 1))?;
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
    /// Panics if the operating system cannot start a thread.
    #[doc(alias = "leader task")]
    pub fn spawn_singleton(
        &self,
        name: impl Into<String>,
        work: impl Fn(Singleton) -> TaskResult + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected> {
        self.spawn_supervisor(SingletonUse::new(&self.shared, name.into())?, work)
    }

    /// Starts the thread that runs `work` in each turn of a singleton.
    pub(crate) fn spawn_supervisor(
        &self,
        inner: Arc<SingletonUse<ThreadWakeUp>>,
        work: impl Fn(Singleton) -> TaskResult + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected> {
        let singleton = Arc::clone(&inner);
        let registration = inner.supervise(IfBlocked::Ignore)?;
        let supervisor = move || {
            let _registration = registration;
            run(&singleton, &work);
        };

        spawn("bruit-singleton".to_owned(), supervisor).expect("the singleton needs a thread");
        Ok(SingletonTask { inner })
    }
}

fn run(singleton: &Arc<SingletonUse<ThreadWakeUp>>, work: &dyn Fn(Singleton) -> TaskResult) {
    let mut lock = None;
    loop {
        match singleton.poll(&mut lock) {
            Poll::Pending => _ = wait_once(singleton, Duration::MAX, |driver| singleton.is_ready(driver)),
            Poll::Ready(None) => return,
            Poll::Ready(Some(turn)) => {
                let end = run_task(|| work(Singleton { inner: turn.clone() }));
                singleton.end_turn(&turn, end);
                lock = None;
            }
        }
    }
}

/// Waits up to `within` until `done` returns true, but no longer than until the lock must be checked again.
fn wait_once(
    singleton: &SingletonUse<ThreadWakeUp>,
    within: Duration,
    done: impl Fn(&Driver) -> bool,
) -> bool {
    done(&wait(singleton.shared(), singleton.topic(), within.min(singleton.check_interval()), &done))
}
