//! The bench for the `lin-kv` workload: concurrent clients, and a linearizability check of each key.

mod checker;
mod clients;
mod report;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bruit_core::Time;
use bruit_core::limits::REPLICAS_MAX;

use self::clients::Clients;
pub use self::report::Report;
use super::options::Options;
use super::schedule::{Partitioner, RandomStream, client_pause, random};
use super::world::World;
use crate::host::Host;
use crate::lin_kv::{self, Backend};
use crate::overrides;

/// The number of lease durations that the nodes get at the end of a run to respond to all requests.
const DRAIN_LEASES: u32 = 8;

/// Returns the default options of this workload: five nodes, 10 ms, and 100 operations a second for a minute.
#[must_use]
pub fn default_options() -> Options {
    Options {
        node_count: 5,
        latency: Duration::from_millis(10),
        time_limit: Duration::from_secs(60),
        ..Options::default()
    }
}

/// Runs the test in virtual time. The options `workload` and `preset` have no effect.
///
/// # Errors
///
/// Fails if there are no nodes or more than 15, or if an override is invalid.
pub fn run(options: &Options, backend: Backend) -> Result<Report, String> {
    if !(1..=REPLICAS_MAX).contains(&options.node_count) {
        return Err(format!("invalid node count {}: lin-kv needs 1 to {REPLICAS_MAX}", options.node_count));
    }

    let config = overrides::apply(&lin_kv::config(), &options.overrides)?;
    let drain_time = config.election.lease * DRAIN_LEASES;
    let mut world = World::new(options, config, move |settings| Host::lin_kv(settings, backend))?;
    let mut clients = Clients::start(&mut world, options.node_count);
    let mut partitioner = Partitioner::new(options);
    let mut random = random(options.seed, RandomStream::Clients);

    let end = Time::ZERO + options.time_limit;
    let mut request_at = Time::ZERO;
    while request_at.min(partitioner.due) < end {
        world.run_until(request_at.min(partitioner.due));
        if partitioner.due <= request_at {
            partitioner.toggle(&world);
        } else {
            clients.send_request(&mut world, &mut random);
            request_at = request_at + client_pause(options, &mut random);
        }
    }

    world.run_until(end);
    partitioner.heal(&world);
    world.run_until(end + drain_time);
    let history = clients.finish(&world);
    Ok(Report::new(options, backend, history, &world.router(), partitioner.cuts))
}
