//! Interactive runs for the page `docs/playground.html`. The page sends text requests, and the same requests
//! produce the same responses on every platform:
//!
//! ```
//! use bruit_sim::playground::Playground;
//!
//! let mut playground = Playground::default();
//! playground.ask("open nodes=8&seed=7");
//! playground.ask("run 9000"); // until 9 s
//! let frame = playground.ask("click crash:n3");
//! assert!(frame.contains(r#""address":"nodes=8&seed=7&9001ms=crash:n3""#));
//! ```

mod address;
mod frame;
mod member;
mod run;
#[cfg(test)]
mod tests;

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use bruit_core::Time;
use serde::Serialize;

use crate::faults::Plan;
use crate::kernel::Sim;
pub use address::{Address, Click};
use frame::Frame;
use member::Member;
pub use run::Run;
use run::{Action, RUN_DURATION_MAX};

/// The delay before a click takes effect. It is needed because all events up to the current time have already
/// run.
const CLICK_DELAY: Duration = Duration::from_millis(1);

/// An interactive run, which advances at the page's request.
#[derive(Debug)]
pub struct Playground {
    run: Run,
    sim: Sim<Member>,
}

/// Creates a cluster of eight members at time zero.
impl Default for Playground {
    fn default() -> Self {
        Self::open(Address::default())
    }
}

/// The response to an invalid request.
#[derive(Serialize)]
struct ErrorResponse {
    error: String,
}

/// The `expect` message for simulator calls, which can fail only if a check is installed.
const NO_CHECKS: &str = "the playground installs no checks";

/// Creates the simulation and starts its members.
fn new_sim(plan: &Plan) -> Sim<Member> {
    let config = plan.base_config();
    let mut sim = Sim::with_applier(
        plan.seed,
        Arc::new(move |boot, _| Box::new(Member::new(boot, &config))),
        Sim::apply_basic,
    );
    crate::faults::start::begin(&mut sim, plan).expect(NO_CHECKS);
    sim
}

impl Playground {
    /// Opens the run that `address` describes, at time zero.
    #[must_use]
    pub fn open(address: Address) -> Self {
        Self::start(address.into())
    }

    fn start(run: Run) -> Self {
        Self { sim: new_sim(&run.plan()), run }
    }

    /// Handles a request from the page. Returns JSON with either the new frame or an `error` message.
    ///
    /// | request | effect |
    /// |---|---|
    /// | `open ADDRESS` | starts a new run |
    /// | `run MILLISECONDS` | advances or rewinds the run to that time |
    /// | `click CLICK` | applies a [`Click`] now; `join` adds a member, and `weight:n4:0` drains `n4` |
    pub fn ask(&mut self, request: &str) -> String {
        let (verb, rest) = request.split_once(' ').unwrap_or((request, ""));
        let result = match verb {
            "open" => rest.parse().map(|run| *self = Self::start(run)),
            "run" => rest
                .parse()
                .map_err(|_| invalid_request(request))
                .and_then(|at| self.run(Duration::from_millis(at))),
            "click" => rest.parse().and_then(|action| self.click(&action)),
            _ => Err(invalid_request(request)),
        };

        let response = match result {
            Ok(()) => serde_json::to_string(&Frame::of(&self.sim, &self.run)),
            Err(error) => serde_json::to_string(&ErrorResponse { error }),
        };

        // Discard the error, because the code that prints it would enlarge the page.
        response.map_err(drop).expect("numbers and strings can be serialized")
    }

    fn now(&self) -> Duration {
        self.sim.now().since(Time::ZERO)
    }

    fn run(&mut self, until: Duration) -> Result<(), String> {
        if until > RUN_DURATION_MAX {
            return Err(format!("a run is limited to {} minutes", RUN_DURATION_MAX.as_secs() / 60));
        }

        // Rewinding replays the run from the start.
        if until < self.now() {
            self.sim = new_sim(&self.run.plan());
        }

        let rest = until - self.now();
        self.sim.run_for(rest).expect(NO_CHECKS);
        Ok(())
    }

    /// Applies a user action, and discards all actions that were scheduled after the current time.
    fn click(&mut self, action: &Action) -> Result<(), String> {
        let now = self.now();
        let at = self.now() + CLICK_DELAY;
        let mut run = self.run.clone();
        run.actions.retain(|(at, _)| *at <= now);
        let was_last = run.actions.len() == self.run.actions.len();
        run.actions.push((at, action.clone()));
        run.validate()?;
        self.run = run;

        // A run with shards must be rerun from the start, or its trace could differ from a replay of its URL.
        // The reason is that the order of simultaneous operations depends on when they were scheduled. A
        // replay schedules all user actions before the simulator schedules any shard release.
        if was_last && self.run.shards == 0 {
            self.sim.schedule(Time::ZERO + at, self.run.op(action));
        } else {
            self.sim = new_sim(&self.run.plan());
        }
        self.run(at)
    }
}

fn invalid_request(request: impl fmt::Display) -> String {
    format!("`{request}` is not a request")
}
