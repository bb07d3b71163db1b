//! The settings of a test that each simulated process sees.

use core::time::Duration;
use std::collections::BTreeMap;

use super::host::Host;

#[derive(Clone, Debug)]
pub(super) struct HostSettings {
    /// The variables that the test has set. They replace the host's own.
    pub(super) variables: BTreeMap<String, String>,
    pub(super) request_delay_max: Duration,
    pub(super) link_delay: Option<Duration>,
    /// A part of the message of the panics that do not fail a run.
    pub(super) expected_panic: Option<&'static str>,
    /// The nanoseconds that are added to the wall clocks of all hosts.
    pub(super) wall_offset_nanos: u64,
    /// The interval at which a runtime is polled, because Tokio does not expose its next deadline.
    pub(super) timer_resolution: Duration,
}

impl Default for HostSettings {
    fn default() -> Self {
        Self {
            variables: BTreeMap::new(),
            request_delay_max: Duration::ZERO,
            link_delay: None,
            expected_panic: None,
            wall_offset_nanos: 0,
            timer_resolution: Duration::from_millis(10),
        }
    }
}

impl HostSettings {
    /// Returns the environment of a host. As in a typical deployment, only the voters have a disk.
    pub(super) fn environment(&self, host: &Host) -> BTreeMap<String, String> {
        let voters: Vec<String> = host.first_hosts().map(|index| index.to_string()).collect();
        let state_dir = if voters.contains(&host.name()) { "state" } else { "" };
        let own = [
            ("BRUIT_CLUSTER", "test".to_owned()),
            ("BRUIT_NAME", host.name()),
            ("BRUIT_BIND", host.addr()),
            ("BRUIT_JOIN", host.seeds().join(",")),
            ("BRUIT_VOTERS", voters.join(",")),
            ("BRUIT_STATE", state_dir.to_owned()),
        ];

        let mut variables: BTreeMap<_, _> = own.map(|(name, value)| (name.to_owned(), value)).into();
        variables.extend(self.variables.clone());
        variables.retain(|_, value| !value.is_empty());
        variables
    }
}
