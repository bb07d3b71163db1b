//! Overload in mixed plans: a low-bandwidth link, a slow member, or a burst through a low-bandwidth link.

use core::time::Duration;

use super::{Builder, FIRST_LOAD_KEY, WARM_UP};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

impl Builder {
    /// Limits the CPU or bandwidth of one member in about a fifth of the plans. The length of the run is
    /// unchanged.
    ///
    /// This step must follow all steps that use the main random stream. It switches to a separate stream, to
    /// keep the rest of the plan unchanged.
    pub(super) fn overload(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 2);
        if !self.random.chance(200_000) {
            return;
        }

        let node = self.node();
        let latest = self.plan.safety - Duration::from_millis(10);
        let start = self.duration(WARM_UP, self.plan.safety / 2);
        let end = latest.min(start + self.duration(Duration::from_secs(3), Duration::from_secs(15)));

        match self.random.below(3) {
            0 => self.slow_member(node, start, end),
            1 => self.limit_bandwidth(node, start, end),
            _ => {
                self.limit_bandwidth(node, start, end);
                self.burst(node, (start * 3 + end) / 4);
            }
        }
    }

    fn slow_member(&mut self, node: Index, start: Duration, end: Duration) {
        let cost = self.duration(Duration::from_millis(1), Duration::from_millis(10));
        self.act(start, Op::EventCost { node, cost });
        self.act(end, Op::EventCost { node, cost: Duration::ZERO });
    }

    /// Limits a member's bandwidth. The rate is low, so that overloading the link takes little traffic and
    /// little CPU time.
    fn limit_bandwidth(&mut self, node: Index, start: Duration, end: Duration) {
        let kbit = 64 << self.number(0, 3);
        let queue_bytes = 2_048 << self.number(0, 3);
        self.act(start, Op::LinkRate { node, kbit, queue_bytes });
        self.act(end, Op::LinkRate { node, kbit: 0, queue_bytes });
    }

    /// Makes the limited member or a random member submit a burst of broadcasts and KV writes.
    fn burst(&mut self, limited: Index, at: Duration) {
        let node = if self.random.chance(500_000) { limited } else { self.node() };
        let count = self.number(20, 60);
        self.act(
            at,
            Op::Broadcast { node, topic: String::new(), text: None, bytes: 1_000, count, report: None },
        );
        self.act(
            at,
            Op::Kv { node, key: FIRST_LOAD_KEY, count: 10, bytes: 1_000, ttl: None, if_absent: false },
        );
    }
}
