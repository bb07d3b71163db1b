//! A bruit node for [Maelstrom](https://github.com/jepsen-io/maelstrom).
//!
//! [`Host`] wraps the sans-IO [`Node`](bruit_core::Node) in Maelstrom's protocol: it consumes and produces
//! JSON lines, and does no I/O itself. [`stdio`] runs one host on standard input and output.
//!
//! ```text
//! message.rs              parsing and serialising JSON lines
//! directory.rs            mapping between node names and addresses
//! host.rs member.rs       Maelstrom's protocol; the node that `init` creates
//! shared.rs               sets and counters on the key-value store
//! lin_kv.rs lin_kv/       linearizable keys on the registers
//! settings.rs workload.rs output.rs   the host's input and output
//! stdio.rs                the loop on stdin and stdout
//! preset.rs overrides.rs  presets for slow links and few messages; overrides of individual settings
//! ```
#![forbid(unsafe_code)]
#![expect(clippy::std_instead_of_core, reason = "a driver is built on std, and one spelling reads better")]

mod directory;
mod host;
pub mod lin_kv;
mod member;
mod message;
mod output;
pub mod overrides;
mod preset;
mod settings;
mod shared;
pub mod stdio;
mod workload;

pub use host::Host;
pub use output::Output;
pub use preset::Preset;
pub use settings::Settings;
pub use workload::Workload;
