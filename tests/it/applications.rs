//! Users' applications and services in the simulator.

pub(crate) mod aimed;
mod extra_runs;
#[cfg(any(clippy, not(debug_assertions)))]
mod own_app;
mod services;
mod testing;
mod tickets;
mod verdicts;
