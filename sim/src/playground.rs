//! Runs that people click together in a browser, on the page `docs/playground.html`. The page asks in words, and the same words
//! give the same answers on every machine:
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

use crate::faults::{Plan, trial};
use crate::kernel::Sim;
pub use address::{Address, Click};
use frame::Frame;
use member::Member;
pub use run::Run;
use run::{Action, UNTIL_MAX};

/// How long after the page's present time a click has its effect. Everything until the present time has happened.
const MOMENT: Duration = Duration::from_millis(1);

/// A run that goes on as long as somebody looks at it.
#[derive(Debug)]
pub struct Playground {
    run: Run,
    sim: Sim<Member>,
}

/// Eight members at time zero.
impl Default for Playground {
    fn default() -> Self {
        Self::open(Address::default())
    }
}

/// The response to an invalid request.
#[derive(Serialize)]
struct Refusal {
    error: String,
}

/// What only a check could cause.
const QUIET: &str = "no check objects";

/// Starts the members of a run.
fn begin(plan: &Plan) -> Sim<Member> {
    let config = plan.base_config();
    let mut sim =
        Sim::with_applier(plan.seed, Arc::new(move |boot| Member::new(boot, &config)), Sim::apply_basic);
    trial::begin(&mut sim, plan).expect(QUIET);
    sim
}

impl Playground {
    /// The run of an address, at time zero.
    #[must_use]
    pub fn open(address: Address) -> Self {
        Self::start(address.into())
    }

    fn start(run: Run) -> Self {
        Self { sim: begin(&run.plan()), run }
    }

    /// Carries out a request of the page. The answer is JSON: what is to be seen then, or an `error` in words.
    ///
    /// | request | what happens |
    /// |---|---|
    /// | `open ADDRESS` | another run begins |
    /// | `run MILLISECONDS` | the run goes on until that time, or back to it |
    /// | `click CLICK` | somebody does something now; see [`Click`]. `join` adds a member, and `weight:n4:0` drains one |
    pub fn ask(&mut self, request: &str) -> String {
        let (word, rest) = request.split_once(' ').unwrap_or((request, ""));
        let done = match word {
            "open" => rest.parse().map(|run| *self = Self::start(run)),
            "run" => {
                rest.parse().map_err(|_| wrong(request)).and_then(|at| self.run(Duration::from_millis(at)))
            }
            "click" => rest.parse().and_then(|action| self.click(&action)),
            _ => Err(wrong(request)),
        };
        let answer = match done {
            Ok(()) => serde_json::to_string(&Frame::of(&self.sim, &self.run)),
            Err(error) => serde_json::to_string(&Refusal { error }),
        };
        answer.expect("numbers and texts can be serialized")
    }

    fn now(&self) -> Duration {
        self.sim.now().since(Time::ZERO)
    }

    fn run(&mut self, until: Duration) -> Result<(), String> {
        if until > UNTIL_MAX {
            return Err(format!("a run is limited to {} minutes", UNTIL_MAX.as_secs() / 60));
        }
        if until < self.now() {
            self.sim = begin(&self.run.plan());
        }
        let rest = until - self.now();
        self.sim.run_for(rest).expect(QUIET);
        Ok(())
    }

    /// Somebody clicks. What the address says of later times does not happen any more.
    fn click(&mut self, action: &Action) -> Result<(), String> {
        let (now, at) = (self.now(), self.now() + MOMENT);
        let mut run = self.run.clone();
        run.actions.retain(|(at, _)| *at <= now);
        let was_last = run.actions.len() == self.run.actions.len();
        run.actions.push((at, action.clone()));
        run.validate()?;
        self.run = run;
        // The simulator numbers its own shard releases after the actions of the URL, and these numbers order
        // simultaneous events. With shards, only a run from the start has the trace that the URL reproduces.
        if was_last && self.run.shards == 0 {
            self.sim.schedule(Time::ZERO + at, self.run.op(action));
        } else {
            self.sim = begin(&self.run.plan());
        }
        self.run(at)
    }
}

fn wrong(request: impl fmt::Display) -> String {
    format!("`{request}` is not a request")
}
