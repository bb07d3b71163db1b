//! The settings that a node gets from its environment.

use bruit_core::Config;

use crate::workload::Workload;

/// The settings of a node that `init` does not contain.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The core's settings. All nodes of a cluster share them.
    pub config: Config,
    /// The workload. The node must know it, because `read` requests look the same in all workloads but need
    /// different responses.
    pub workload: Workload,
    /// The epoch of this start: see [`Boot::epoch`](bruit_core::Boot).
    pub epoch: u64,
    /// Random bytes that are never used twice: see [`Boot::seed`](bruit_core::Boot).
    pub seed: [u8; 32],
}
