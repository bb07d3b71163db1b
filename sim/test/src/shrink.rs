//! Shrinks a failing run until nothing more can be removed.
//!
//! A simplification is kept only if the same check still fails for the same [`Reason`]. The shrinker first
//! truncates the run. It then removes operations, members and settings. Finally, it removes the random
//! datagram losses one by one.

mod passes;
mod reason;
pub(crate) mod renumber;
pub(crate) mod search;
mod simpler;
mod size;
pub(crate) mod subject;

pub use reason::Reason;
pub(crate) use search::{DEADLINE, Deadline, FailedRun, Search, size};
pub use search::{Progress, Shrunk};
pub use size::Size;
pub(crate) use subject::Subject;
