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
#[cfg(test)]
mod tests;

use core::fmt;
use core::time::Duration;

use bruit_core::Time;

use crate::faults::{Plan, trial};
use crate::kernel::Sim;
use address::UNTIL_MAX;
pub use address::{Address, Click};
use frame::Frame;
use member::Member;

/// How long after the page's present time a click has its effect. Everything until the present time has happened.
const MOMENT: Duration = Duration::from_millis(1);

/// A run that goes on as long as somebody looks at it.
#[derive(Debug)]
pub struct Playground {
    address: Address,
    sim: Sim<Member>,
}

/// Eight members at time zero.
impl Default for Playground {
    fn default() -> Self {
        Self::open(Address::default())
    }
}

/// What only a check could cause.
const QUIET: &str = "no check objects";

/// Starts the members of a run.
fn begin(plan: &Plan) -> Sim<Member> {
    let config = plan.base_config();
    let mut sim = Sim::new(plan.seed, move |boot| Member::new(boot, &config));
    trial::begin(&mut sim, plan).expect(QUIET);
    sim
}

impl Playground {
    /// The run of an address, at time zero.
    #[must_use]
    pub fn open(address: Address) -> Self {
        Self { sim: begin(&address.plan()), address }
    }

    /// Carries out a request of the page. The answer is JSON: what is to be seen then, or an `error` in words.
    ///
    /// | request | what happens |
    /// |---|---|
    /// | `open ADDRESS` | another run begins |
    /// | `run MILLISECONDS` | the run goes on until that time, or back to it |
    /// | `click CLICK` | somebody does something now; see [`Click`] |
    pub fn ask(&mut self, request: &str) -> String {
        let (word, rest) = request.split_once(' ').unwrap_or((request, ""));
        let done = match word {
            "open" => rest.parse().map(|address| *self = Self::open(address)),
            "run" => {
                rest.parse().map_err(|_| wrong(request)).and_then(|at| self.run(Duration::from_millis(at)))
            }
            "click" => rest.parse().and_then(|click| self.click(click)),
            _ => Err(wrong(request)),
        };
        let answer = match done {
            Ok(()) => serde_json::to_string(&Frame::of(&self.sim, &self.address)),
            Err(error) => serde_json::to_string(&serde_json::json!({ "error": error })),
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
            self.sim = begin(&self.address.plan());
        }
        let rest = until - self.now();
        self.sim.run_for(rest).expect(QUIET);
        Ok(())
    }

    /// Somebody clicks. What the address says of later times does not happen any more.
    fn click(&mut self, click: Click) -> Result<(), String> {
        let (now, at) = (self.now(), self.now() + MOMENT);
        let mut address = self.address.clone();
        address.clicks.retain(|(at, _)| *at <= now);
        let was_last = address.clicks.len() == self.address.clicks.len();
        address.clicks.push((at, click.clone()));
        address.validate()?;
        self.address = address;
        if was_last {
            self.sim.schedule(Time::ZERO + at, click.op());
        } else {
            self.sim = begin(&self.address.plan());
        }
        self.run(at)
    }
}

fn wrong(request: impl fmt::Display) -> String {
    format!("`{request}` is not a request")
}
