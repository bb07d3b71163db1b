//! The simulation kernel, which owns the processes, the clock and the event queue.
//!
//! A run depends only on its seed. Events are ordered by (time, tie-breaker, sequence), and tie-breakers
//! derive from the seed. Each random choice has its own stream, and nothing is read from the host.

mod applied;
mod apply;
mod assertion;
mod check;
pub(crate) mod cluster;
mod crash_point;
mod encryption;
mod happening;
mod identity;
mod keys;
mod lifecycle;
mod load;
mod op;
mod operator;
pub mod payload;
pub mod queries;
mod recorder;
mod registers;
pub mod requests;
mod resources;
mod shards;
mod shared_state;
mod shutdown;
mod sim;
mod step;
#[cfg(test)]
mod tests;
mod topology;

pub use applied::Applied;
pub use assertion::Assertion;
pub use check::{Check, Violation};
pub use cluster::Cluster;
pub use cluster::alive_count;
pub use cluster::have_equal_kv;
pub use happening::{Happening, Memory};
pub use keys::unix_secs;
pub use load::lock_command;
pub use op::{LeaderFault, Op, RegisterAction, Release};
pub(crate) use shared_state::SharedState;
pub use sim::Sim;

pub use crate::process::Answers;
pub use crate::process::register_clients::FenceSource;
