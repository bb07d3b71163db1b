//! Faults that last for minutes: a bad link, a crash loop, and an isolation that outlasts the search for a
//! broadcast.

use core::time::Duration;

use super::Builder;
use crate::base::{Index, Purpose, Random};
use crate::kernel::{Memory, Op};
use crate::network::{Flap, Gray, InFlight, Partition};

impl Builder {
    /// Appends one of the phases to a few plans. A separate random stream keeps the other plans unchanged.
    pub(super) fn long_link_fault(&mut self) {
        let main_stream = core::mem::replace(&mut self.random, Random::of(self.plan.seed, Purpose::Mixed, 9));
        match self.random.below(20) {
            0 => self.bad_link(),
            1 => self.missed_broadcast(),
            2 => self.slow_crash_loop(),
            _ => {}
        }
        self.random = main_stream;
    }

    /// Makes one member flap, or lose most datagrams in one direction, until it reports that (rule B29).
    fn bad_link(&mut self) {
        let interval = self.config.membership.probe_interval.min(Duration::from_secs(1));
        let nodes = vec![self.node()];
        let gray = Gray { loss_ppm: self.number(700_000, 900_000), delay: Duration::ZERO };
        let (cut, flap, gray) = match self.random.below(3) {
            0 => (Partition::Ingress { nodes }, Some(Flap { down: interval * 20, up: interval * 20 }), None),
            1 => (Partition::Ingress { nodes }, None, Some(gray)),
            _ => (Partition::Egress { nodes }, None, Some(gray)),
        };

        let lasts = interval * self.number(100, 150);
        self.act(
            self.plan.safety,
            Op::Partition { cut, in_flight: InFlight::Drop, flap, lasts: Some(lasts), gray },
        );
        self.plan.safety += lasts;
    }

    /// Restarts one member until the others put it on probation, and then lets it run (rule B14).
    fn slow_crash_loop(&mut self) {
        let interval = self.config.membership.probe_interval.min(Duration::from_secs(1));
        let node = self.node();
        if !self.may_crash(node) {
            return;
        }

        for _ in 0..4 {
            self.act(self.plan.safety, Op::Crash { node });
            let downtime = interval * self.number(15, 25);
            self.plan.safety += downtime;
            self.act(self.plan.safety, Op::Restart { node, memory: Memory::Disk });
            self.plan.safety += interval * 5;
        }
        self.plan.safety += interval * 60;
    }

    /// Isolates a member during a broadcast, and empties the cache of a member that it may meet first
    /// (rule C1).
    pub(super) fn missed_broadcast(&mut self) {
        let isolated = self.node();
        let [origin, restarted] = [1, 2].map(|offset| Index((isolated.0 + offset) % self.plan.nodes));
        let start = self.plan.safety;
        let second = Duration::from_secs(1);
        let lasts = self.duration(second * 50, second * 70);

        let cut = Partition::Isolate { nodes: vec![isolated] };
        self.act(
            start,
            Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None },
        );
        let topic = String::new();
        self.act(
            start + second,
            Op::Broadcast { node: origin, topic, text: None, bytes: 32, count: 1, report: None },
        );
        if self.may_crash(restarted) {
            self.act(start + second * 10, Op::Crash { node: restarted });
            self.act(start + second * 11, Op::Restart { node: restarted, memory: Memory::Disk });
        }
        self.plan.safety += lasts + second * 15;
    }
}
