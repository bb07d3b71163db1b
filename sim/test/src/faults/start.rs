//! The start of a run that follows a plan.

use bruit_core::Command;

use super::Plan;
use crate::base::Index;
use crate::kernel::{Sim, Violation};
use crate::process::{Join, Process, Spawn};

/// One in this many trials runs until the time limits of all checks have passed, to test late traffic and the
/// expiry of old entries. The other trials end once the cluster is quiescent, which is three times as fast.
#[doc(hidden)]
pub const LONG_TRIAL_INTERVAL: u64 = 4;

/// The number of processes that each node of a trial joins through.
const SEEDS: usize = 3;

/// Starts the members of a plan, and schedules its operations.
#[doc(hidden)]
pub fn begin<P: Process>(sim: &mut Sim<P>, plan: &Plan) -> Result<(), Violation> {
    sim.set_network(plan.network.clone())?;
    sim.set_epochs(plan.epochs);
    sim.schedule_all(&plan.acts)?;

    // Use several seeds. If the only seed had crashed, a node that restarts at a new address could not be
    // found.
    for node in (0..plan.nodes).map(Index) {
        sim.spawn(Spawn::new().zone(plan.zone(node)).join(Join::First(SEEDS)))?;
    }

    // Make the seeds join again, because each one started without the addresses of the later seeds.
    let first: Vec<Index> = sim.cluster().indices().take(SEEDS).collect();
    for node in &first {
        let seeds = first.iter().map(|seed| sim.cluster().addr_for(*node, *seed)).collect();
        sim.command(*node, Command::Join { seeds })?;
    }
    Ok(())
}
