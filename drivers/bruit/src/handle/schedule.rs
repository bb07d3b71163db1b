//! The runtime-independent part of the drivers' schedules.

use crate::handle::shared::{Shared, WakeUp};

impl<W: WakeUp> Shared<W> {
    /// Logs a warning about a schedule.
    pub(crate) fn warn_of_schedule(&self, text: &str) {
        let node = self.lock().monitoring.name.clone();
        tracing::warn!(target: "bruit::tasks", node, event = "schedule-warning", "schedule-warning: {text}");
    }
}

/// Defines a driver's `Run` and `Bruit::schedules`. With `@holder`, it defines the shared methods of a `Holder`
/// whose field `lock` is a `Singleton`.
macro_rules! schedule_items {
    (@holder $($await:tt)?) => {
        fn member(&self) -> String {
            self.lock.inner.singleton().member_name()
        }

        fn wall_clock(&self) -> Duration {
            self.lock.inner.singleton().wall_clock()
        }

        fn is_held(&self) -> bool {
            self.lock.token().is_some()
        }

        fn is_stopping(&self) -> bool {
            let singleton = self.lock.inner.singleton();
            singleton.is_finished(&singleton.shared().lock())
        }

        fn should_yield(&self) -> bool {
            let singleton = self.lock.inner.singleton();
            singleton.is_asked_to_yield(&singleton.shared().lock())
        }

        fn started_at(&self) -> Option<Duration> {
            Some(self.lock.inner.singleton().started_at())
        }

        fn uncontested_for(&self) -> Duration {
            self.lock.inner.singleton().uncontested_for()
        }

        fn warn(&self, text: &str) {
            self.lock.inner.singleton().shared().warn_of_schedule(text);
        }

        fn log(&self, event: &str, text: &str) {
            self.lock.inner.singleton().log(event, text);
        }

        async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, crate::schedule::RequestFailure> {
            Ok(self.lock.registers().get(key)$(.$await)??.map(|register| register.value))
        }

        async fn write(&self, key: &str, value: &[u8]) -> Result<(), crate::schedule::RequestFailure> {
            self.lock.registers().put(key, value)$(.$await)??;
            Ok(())
        }
    };
    ($($async:tt $await:tt)?) => {
        /// One attempt of a scheduled job; see [`Bruit::spawn_schedule`].
        #[derive(Clone, Debug)]
        #[non_exhaustive]
        pub struct Run {
            occurrence: Occurrence,
            lock: Singleton,
        }

        impl Run {
            /// Returns the due time. All attempts of a run share it, so it can serve as an idempotency key.
            #[must_use]
            pub const fn due(&self) -> std::time::SystemTime {
                self.occurrence.due
            }

            /// Returns the due time of the latest recorded success, if any. Missed runs are not repeated one by
            /// one, so the job should cover the time from then until [`due`](Self::due).
            #[must_use]
            pub const fn since(&self) -> Option<std::time::SystemTime> {
                self.occurrence.since
            }

            /// Returns the number of this start of the run, from 1. Graceful stops can take it beyond the
            /// schedule's attempts, and a manual run begins with 1 again.
            #[must_use]
            pub const fn attempt(&self) -> u32 {
                self.occurrence.attempt
            }

            /// Returns the fencing token, like [`Singleton::token`]. A job that stops early because this is
            /// `None` must return an error.
            #[must_use]
            pub fn token(&self) -> Option<u64> {
                self.lock.token()
            }

            /// Returns a handle to the registers that is fenced with this run's token.
            #[must_use]
            pub fn registers(&self) -> Registers {
                self.lock.registers()
            }
        }

        impl Bruit {
            /// Returns the stored state of all schedules in the cluster, ordered by name.
            ///
            /// # Errors
            ///
            /// Fails like [`Registers::list`].
            pub $($async)? fn schedules(&self) -> Result<Vec<crate::schedule::ScheduleStatus>, crate::error::register::RegisterError> {
                let rows = self.registers().inspect(crate::schedule::KEY_PREFIX)$(.$await)??;
                Ok(rows.iter().filter_map(|(key, row)| crate::schedule::ScheduleStatus::read(key, &row.value)).collect())
            }
        }
    };
}
