//! Deterministic simulation testing for applications built on bruit.
//!
//! A test runs a whole cluster of your application in one process, in virtual time, under faults that it generates
//! from seeds. It shrinks a failing run, and prints its timeline.
//!
//! - For a Tokio service, enable the feature `tokio` and call `tokio::check`.
//! - For a state machine, implement [`App`] and call [`check`].
//! - To inject each fault by hand, use [`Sim`]. It runs any [`Process`], such as a bare [`Node`](bruit_core::Node).
//!
//! The same seed and the same calls produce the same [trace hash](Sim::trace_hash) on every platform.
//!
//! # Modules
//!
//! A module may depend only on the modules above it in this table.
//!
//! | module | contents |
//! |---|---|
//! | `base` | process indices, random numbers, hashes, duration parsing and formatting |
//! | [`network`] | addresses, links, partitions, filters, forged datagrams |
//! | `process` | [`Process`] and its host (clock, disk, inbox); [`Io`], the I/O interface of a process |
//! | `kernel` | [`Sim`], [`Cluster`], trace events, operations, the [`Check`] trait |
//! | [`timeline`] | the events of a run as lines of text |
//! | [`faults`] | fault plans |
//! | [`shrink`], [`explain`] | minimising and explaining a failing run |
//! | [`report`] | images and HTML reports of runs |
//! | [`testing`] | application testing: [`check`], the [`App`] trait and its [`Context`] |
//! | `tokio` | tests of Tokio services |
//! | `internal` | what only `bruit-sim` needs |

mod base;
pub mod explain;
pub mod faults;
#[doc(hidden)]
pub mod internal;
mod kernel;
pub mod network;
mod process;
pub mod report;
pub mod shrink;
pub mod testing;
pub mod timeline;
#[cfg(feature = "tokio")]
pub mod tokio;

pub use base::{Index, Random};
pub use faults::Preset;
pub use kernel::{Check, Cluster, Happening, Memory, Op, Release, Sim, Violation};
pub use network::{Delay, Link, Loss, NetworkConfig, Partition};
pub use process::{Input, Io, Process, RareResult, Spawn, Status};
pub use testing::{App, Context, Hosted, check, check_with};

/// The types that only hand-written runs and operations need.
pub mod low_level {
    pub use crate::base::{MILLION, TraceHash, span};
    pub use crate::kernel::payload::payload;
    pub use crate::kernel::{Answers, Applied, Assertion, FenceSource, LeaderFault, RegisterAction};
    pub use crate::process::{Epochs, Join, Note, WallClock};
}
