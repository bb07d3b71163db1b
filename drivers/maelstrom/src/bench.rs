//! A deterministic version of Maelstrom's test that runs in one process and in virtual time, without a JVM.
//!
//! The same options and seed produce the same report on any host. The requests and their rate, the latency,
//! the partitions and when they drop a message, the `set-full` checker and the message counts all match
//! Maelstrom. The bench adds a seed and further checks ([`Rule`]). It supports only the workloads in
//! [`Workload`](crate::Workload) and [`lin_kv`], only partition faults, and only bruit nodes.
//!
//! ```text
//! options.rs               the options of a run
//! run.rs                   clients and nemesis, on one clock
//! schedule.rs              the times of requests and partitions
//! world.rs                 the nodes and the network between them
//! nemesis.rs               network partitions
//! history.rs               client operations and their results
//! set_full.rs rules.rs     the checkers
//! report.rs table.rs       the output
//! lin_kv.rs lin_kv/        the clients, checker and report of lin-kv
//! ```

mod history;
pub mod lin_kv;
mod nemesis;
mod options;
mod report;
mod rules;
mod run;
mod schedule;
mod set_full;
mod table;
#[cfg(test)]
mod tests;
mod world;

pub use options::{Availability, LatencyDist, Nemesis, Options, Topology};
pub use report::{Cut, Report, Verdict};
pub use rules::{Rule, Violation};
pub use run::run;
pub use set_full::{Quantiles, SetFull};
pub use table::Table;
pub use world::{Count, NetStats};
