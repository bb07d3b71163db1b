//! The paused Tokio runtime of one process. Only the simulator advances its clock.

use core::future::poll_fn;
use core::pin::Pin;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Mutex};
use std::task::Wake;

use bruit_core::Time;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, advance};

use super::machine::lock;

/// The service's main function, with its error as text. As with `#[tokio::main]`, it need not be `Send`.
pub(super) type Main = Pin<Box<dyn Future<Output = Result<(), String>>>>;
pub(super) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The reasons for which `block_on` was woken.
#[derive(Default)]
struct WakeUps {
    is_main_woken: AtomicBool,
    are_tasks_idle: AtomicBool,
    block_on: Mutex<Option<Waker>>,
}

impl WakeUps {
    fn raise(&self, reason: &AtomicBool) {
        reason.store(true, Ordering::Relaxed);
        if let Some(waker) = lock(&self.block_on).take() {
            waker.wake();
        }
    }
}

impl Wake for WakeUps {
    fn wake(self: Arc<Self>) {
        self.raise(&self.is_main_woken);
    }
}

pub(super) struct Executor {
    runtime: Runtime,
    started: Instant,
    main: Main,
    wake_ups: Arc<WakeUps>,
    /// Set when the runtime starts a thread for blocking work.
    has_started_thread: Arc<AtomicBool>,
}

impl Executor {
    #[cfg_attr(not(tokio_unstable), expect(unused_variables, reason = "stable Tokio cannot be seeded"))]
    pub(super) fn new(seed: [u8; 32], main: Main) -> Self {
        let wake_ups = Arc::new(WakeUps { is_main_woken: true.into(), ..WakeUps::default() });
        let parked = Arc::clone(&wake_ups);

        // Tokio calls the park hook when all tasks are idle. The hook wakes `block_on`, which also keeps
        // Tokio from automatically advancing its clock to the next timer.
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true).on_thread_park(move || parked.raise(&parked.are_tasks_idle));

        let has_started_thread = Arc::<AtomicBool>::default();
        let flag = Arc::clone(&has_started_thread);
        // Tokio calls this on the thread that spawns the work, unlike `on_thread_start`, which would race.
        builder.thread_name_fn(move || {
            flag.store(true, Ordering::Relaxed);
            "tokio-blocking".to_owned()
        });

        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed));

        let runtime = builder.build().expect("a runtime without I/O needs nothing from the system");
        let started = runtime.block_on(async { Instant::now() });
        Self { runtime, started, main, wake_ups, has_started_thread }
    }

    /// Returns whether the service has started a thread for blocking work since the last call.
    pub(super) fn take_started_thread(&self) -> bool {
        self.has_started_thread.swap(false, Ordering::Relaxed)
    }

    /// Adds a task, which starts at the next [`run`](Self::run).
    pub(super) fn spawn(&self, new_task: impl FnOnce() -> Option<Task>) {
        let _context = self.runtime.enter();
        drop(new_task().map(tokio::spawn));
    }

    /// Advances the clock, and runs all tasks until they are idle. Returns the result of `main` if `main` has
    /// finished.
    pub(super) fn run(&mut self, now: Time) -> Option<Result<(), String>> {
        let Self { runtime, started, main, wake_ups, .. } = self;
        let until_idle = poll_fn(|cx| {
            let are_tasks_idle = wake_ups.are_tasks_idle.swap(false, Ordering::Relaxed);
            let is_main_woken = wake_ups.is_main_woken.swap(false, Ordering::Relaxed);
            if are_tasks_idle && !is_main_woken {
                return Poll::Ready(None);
            }

            *lock(&wake_ups.block_on) = Some(cx.waker().clone());
            if !is_main_woken {
                return Poll::Pending;
            }
            main.as_mut().poll(&mut Context::from_waker(&Arc::clone(wake_ups).into())).map(Some)
        });

        runtime.block_on(async {
            advance(now.since(Time::ZERO).saturating_sub(started.elapsed())).await;
            until_idle.await
        })
    }

    /// Drops all tasks. Their destructors may use the runtime.
    pub(super) fn shut_down(self) {
        let context = self.runtime.enter();
        drop(self.main);
        drop(context);
        self.runtime.shutdown_background();

        // Break the reference cycle between the waker and the runtime.
        *lock(&self.wake_ups.block_on) = None;
    }
}
