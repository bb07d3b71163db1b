//! Bandwidth and CPU limits, and how they delay datagrams and ticks.

use core::time::Duration;

use bruit_core::Time;

use super::{Happening, Op, Sim, Violation};
use crate::base::Index;
use crate::network::{DatagramId, DropReason};
use crate::process::queue::Due;
use crate::process::{Process, Status};

impl Op {
    /// The maximum processing time per input that [`Op::EventCost`] may set in a plan or scenario. Use a
    /// pause for a longer stall.
    pub(crate) const EVENT_COST_MAX: Duration = Duration::from_secs(1);
}

impl<P: Process> Sim<P> {
    /// Limits each direction of the link of a process to `kbit` kbit/s, also after a restart. Zero lifts the
    /// limit. Datagrams that are already queued keep their departure times.
    ///
    /// Each datagram counts with 28 bytes of headers. A datagram that finds more than `queue_bytes` waiting
    /// is dropped with [`DropReason::Loss`].
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_link_rate(&mut self, index: Index, kbit: u32, queue_bytes: u32) -> Result<(), Violation> {
        let machine = self.engine.resources.get_or_insert(index);
        for queue in [&mut machine.egress, &mut machine.ingress] {
            queue.kbit = kbit;
            queue.queue_bytes = queue_bytes;
        }

        self.hash_operation(41, index);
        self.report_limits(index)
    }

    /// Limits only the datagrams that a process sends. Call it after [`set_link_rate`](Self::set_link_rate)
    /// to model an asymmetric link.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_uplink_rate(&mut self, index: Index, kbit: u32, queue_bytes: u32) -> Result<(), Violation> {
        let queue = &mut self.engine.resources.get_or_insert(index).egress;
        queue.kbit = kbit;
        queue.queue_bytes = queue_bytes;

        self.hash_operation(41, index);
        self.report_limits(index)
    }

    /// Makes each input keep a process busy for `cost`, also after a restart. Zero lifts the limit.
    ///
    /// While the process is busy, its ticks and outgoing datagrams wait, and incoming datagrams fill its
    /// [inbox](Self::set_inbox). Commands and completed writes are handled immediately, but cost the same.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_event_cost(&mut self, index: Index, cost: Duration) -> Result<(), Violation> {
        self.engine.resources.get_or_insert(index).event_cost = cost;
        self.hash_operation(42, index);
        self.report_limits(index)
    }

    /// Reports to the checks whether a process has a CPU or bandwidth limit. After the limit is lifted, the
    /// process counts as limited until its queues are empty.
    pub(super) fn report_limits(&mut self, node: Index) -> Result<(), Violation> {
        let machine = self.engine.resources.get_or_insert(node);
        let is_limited = machine.has_limit();
        if is_limited == machine.is_reported_limited {
            return Ok(());
        }

        let idle_at = machine.idle_at();
        if !is_limited && idle_at > self.cluster.now {
            self.schedule_for(node, idle_at, Due::Drained(node));
            return Ok(());
        }

        machine.is_reported_limited = is_limited;
        self.observe(&Happening::Limited { node, is_limited })
    }

    /// Passes a datagram through the link of its receiver.
    pub(super) fn enter_link(&mut self, id: DatagramId) -> Result<(), Violation> {
        let now = self.cluster.now;
        let datagram = self.cluster.datagrams.get(id);
        let Some(to) = self.cluster.addresses.owner(datagram.target) else { return self.arrive(id) };
        let Some(machine) = self.engine.resources.get(to) else { return self.arrive(id) };

        match machine.ingress.admit(now, datagram.bytes.len()) {
            None => self.drop_datagram(id, Some(to), DropReason::Loss),
            Some(passed) if passed == now => self.arrive(id),
            Some(passed) => {
                self.schedule_for(to, passed, Due::Dequeued(id));
                Ok(())
            }
        }
    }

    /// Delivers a datagram to a running process, or buffers it while the process is busy.
    pub(super) fn receive(&mut self, id: DatagramId, to: Index) -> Result<(), Violation> {
        let machine = self.engine.resources.get(to);
        if !machine.is_some_and(|machine| machine.is_reading || machine.cpu_idle_at > self.cluster.now) {
            return self.deliver(id, to);
        }

        let len = self.cluster.datagrams.get(id).bytes.len();
        if !self.cluster.entries[to.get()].host.inbox.push(id, len) {
            return self.drop_datagram(id, Some(to), DropReason::InboxFull);
        }

        self.applied.delayed_reads += 1;
        self.schedule_read(to);
        Ok(())
    }

    /// Delivers the oldest buffered datagram, unless another input has made the process busy again.
    pub(super) fn read_inbox(&mut self, node: Index) -> Result<(), Violation> {
        self.engine.resources.get_or_insert(node).is_reading = false;
        if self.cluster.status(node) != Status::Running {
            return Ok(());
        }

        if self.busy_until(node).is_none() {
            let inbox = &mut self.cluster.fields.entries[node.get()].host.inbox;
            let Some(id) = inbox.pop(&self.cluster.fields.datagrams) else { return Ok(()) };
            self.deliver(id, node)?;
        }

        self.schedule_read(node);
        Ok(())
    }

    pub(super) fn busy_until(&mut self, node: Index) -> Option<Time> {
        let idle_at = self.engine.resources.get(node)?.cpu_idle_at;
        (idle_at > self.cluster.now).then_some(idle_at)
    }

    fn schedule_read(&mut self, node: Index) {
        let machine = self.engine.resources.get_or_insert(node);
        if !machine.is_reading {
            machine.is_reading = true;
            let at = machine.cpu_idle_at.max(self.cluster.now);
            self.schedule_for(node, at, Due::Read(node));
        }
    }

    pub(super) fn schedule_for(&mut self, node: Index, at: Time, due: Due) {
        self.engine.push(at, node, &mut self.cluster.entries[node.get()].host, due);
    }
}
