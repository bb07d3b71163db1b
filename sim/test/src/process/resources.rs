//! The finite resources of a host: the two directions of its link, and its CPU.
//!
//! Each resource serves its work in order, so the time at which it becomes idle describes its whole queue.

use core::time::Duration;

use bruit_core::Time;

use crate::base::Index;

/// The default size of a link's queue.
pub(crate) const QUEUE_BYTES: u32 = 64 << 10;

/// The size of the IPv4 and UDP headers, which count towards a link's bandwidth.
const HEADER_BYTES: u64 = 28;

/// The CPU and bandwidth limits of all hosts. They are stored outside `Host`, so that a run without limits
/// never touches their memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resources(Vec<Machine>);

impl Resources {
    /// Returns the resources of a host. `None` means that they are unlimited.
    pub(crate) fn get(&mut self, node: Index) -> Option<&mut Machine> {
        self.0.get_mut(node.get())
    }

    pub(crate) fn get_or_insert(&mut self, node: Index) -> &mut Machine {
        if self.0.len() <= node.get() {
            self.0.resize_with(node.get() + 1, Machine::default);
        }
        &mut self.0[node.get()]
    }

    pub(crate) fn queue_drops(&self) -> u64 {
        self.0.iter().map(|machine| machine.egress.drops + machine.ingress.drops).sum()
    }
}

/// The resources of one host; unlimited by default.
#[derive(Clone, Debug, Default)]
pub(crate) struct Machine {
    pub(crate) egress: LinkQueue,
    pub(crate) ingress: LinkQueue,
    pub(crate) event_cost: Duration,
    pub(crate) cpu_idle_at: Time,
    /// Whether the next read from the inbox is scheduled.
    pub(crate) is_reading: bool,
    /// Whether the host was last reported to the checks as limited.
    pub(crate) is_reported_limited: bool,
}

impl Machine {
    pub(crate) const fn has_limit(&self) -> bool {
        self.egress.kbit > 0 || self.ingress.kbit > 0 || !self.event_cost.is_zero()
    }

    pub(crate) fn idle_at(&self) -> Time {
        self.cpu_idle_at.max(self.egress.idle_at).max(self.ingress.idle_at)
    }

    pub(crate) fn charge_event(&mut self, now: Time) {
        self.cpu_idle_at = self.cpu_idle_at.max(now) + self.event_cost;
    }
}

/// One direction of a link, with a drop-tail queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkQueue {
    /// The rate in kbit/s, or zero if it is unlimited.
    pub(crate) kbit: u32,
    pub(crate) queue_bytes: u32,
    idle_at: Time,
    drops: u64,
}

impl LinkQueue {
    /// Queues a datagram. Returns the time at which it has passed the link, or `None` if it is dropped.
    pub(crate) fn admit(&mut self, now: Time, len: usize) -> Option<Time> {
        if self.kbit == 0 {
            return Some(now);
        }

        // Ignore the size of the new datagram. Otherwise, small datagrams such as probes and votes would
        // always fit into a full queue.
        if self.idle_at > now + self.transmission_time(self.queue_bytes.into()) {
            self.drops += 1;
            return None;
        }

        self.idle_at = self.idle_at.max(now) + self.transmission_time(len as u64 + HEADER_BYTES);
        Some(self.idle_at)
    }

    fn transmission_time(&self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes * 8_000_000 / u64::from(self.kbit))
    }
}
