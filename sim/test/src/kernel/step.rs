//! Processes one queued event (a tick, a datagram or a completed write), and passes inputs to processes.

use core::time::Duration;

use bruit_core::Time;

use super::check::Violation;
use super::cluster::{ClusterFields, ProcessEntry};
use super::happening::Happening;
use super::sim::Sim;
use crate::base::{Index, hash_bytes, mix, panics};
use crate::network::{Arrival, DatagramId, DropReason};
use crate::process::engine::Output;
use crate::process::queue::Due;
use crate::process::{Input, Io, Process, Status};

/// The retry interval for a failed file write.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of ticks that a process may request at one instant.
const REPEATED_TICKS_MAX: u32 = 10_000;

/// The maximum number of outputs that are reported after a panic. A busy loop leaves too many to explain.
const INTERRUPTED_OUTPUTS_MAX: usize = 200;

impl<P: Process> Sim<P> {
    /// Processes the next queued event that is due at or before `until`. Returns false if there is none.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn step(&mut self, until: Time) -> Result<bool, Violation> {
        let Some((time, due)) = self.engine.queue.pop(until) else { return Ok(false) };
        self.advance(time);

        match due {
            Due::Wake(index) => self.wake(index)?,
            Due::Deliver(id) => self.enter_link(id)?,
            Due::Dequeued(id) => self.arrive(id)?,
            Due::Read(index) => self.read_inbox(index)?,
            Due::Drained(index) => self.report_limits(index)?,
            Due::Exit(index) => self.exit_if_due(index)?,
            Due::Durable(number) => self.complete_write(number)?,
            Due::File(number) => self.complete_file_write(number)?,
            Due::Op(number) => {
                if let Some(op) = self.plan[number as usize].take() {
                    (self.applier)(self, op)?;
                }
            }
        }
        Ok(true)
    }

    pub(super) fn advance(&mut self, now: Time) {
        self.cluster.now = now;
        self.engine.hash.advance(now);
    }

    fn wake(&mut self, index: Index) -> Result<(), Violation> {
        let busy_until = self.busy_until(index);
        let now = self.cluster.now;
        let host = &mut self.cluster.entries[index.get()].host;
        // Ignore a wake-up that was cancelled or replaced.
        if host.scheduled != now {
            return Ok(());
        }

        // Postpone the tick of a busy process until it is idle. The tick then competes with the next inbox
        // read. Their order is random, so neither can starve the other.
        if let Some(idle_at) = busy_until {
            host.scheduled = idle_at;
            self.engine.push(idle_at, index, host, Due::Wake(index));
            return Ok(());
        }

        host.unschedule();
        if host.status != Status::Running {
            return Ok(());
        }
        if host.next_wake > now {
            self.add_wake(index, now);
            return Ok(());
        }
        self.tick(index)
    }

    pub(super) fn tick(&mut self, index: Index) -> Result<(), Violation> {
        self.observe(&Happening::Ticked { node: index })?;
        self.engine.has_node_ticked = false;
        self.input(index, 3, Input::Tick)?;

        if self.cluster.entries[index.get()].host.next_wake <= self.cluster.now {
            self.check_repeated_tick(index)?;
        }
        Ok(())
    }

    /// Checks a process that requests another tick at the same instant. A node's own tick must not do so (rule G3),
    /// but a command that the application passes afterwards may.
    fn check_repeated_tick(&mut self, index: Index) -> Result<(), Violation> {
        let now = self.cluster.now;
        let node_wake = self.cluster.node(index).and_then(bruit_core::Node::next_wake);
        if self.engine.has_node_ticked && node_wake.is_some_and(|wake| wake <= self.cluster.local_now(index))
        {
            let text = "the node requests another tick immediately after a tick";
            return Err(Violation::new("wake", now, text).at_node(index));
        }

        let (at, count) = &mut self.cluster.entries[index.get()].host.repeated_ticks;
        *count = if *at == now { *count + 1 } else { 1 };
        *at = now;
        if *count > REPEATED_TICKS_MAX {
            let text = format!(
                "busy loop: the process requests {REPEATED_TICKS_MAX} ticks at one instant; add a delay"
            );
            return Err(Violation::new("wake", now, text).at_node(index));
        }
        Ok(())
    }

    pub(super) fn arrive(&mut self, id: DatagramId) -> Result<(), Violation> {
        let now = self.cluster.now;
        let datagram = self.cluster.datagrams.get(id);
        let Some(to) = self.cluster.addresses.owner(datagram.target) else {
            return self.drop_datagram(id, None, DropReason::Unreachable);
        };

        let from = datagram.from;
        let sent = datagram.sent;
        let len = datagram.bytes.len();
        match self.cluster.network.arrival(now, sent, from, to) {
            Arrival::Passes => {}
            Arrival::Lost => return self.drop_datagram(id, Some(to), DropReason::CutInFlight),
            Arrival::Held(cut) => {
                self.cluster.network.counters_mut().held += 1;
                self.held.push((cut, id));
                return Ok(());
            }
        }

        let host = &mut self.cluster.entries[to.get()].host;
        match host.status {
            Status::Running => self.receive(id, to),
            Status::Crashed => self.drop_datagram(id, Some(to), DropReason::Crashed),
            Status::Paused if host.inbox.push(id, len) => Ok(()),
            Status::Paused => self.drop_datagram(id, Some(to), DropReason::InboxFull),
        }
    }

    pub(super) fn drop_datagram(
        &mut self,
        id: DatagramId,
        to: Option<Index>,
        reason: DropReason,
    ) -> Result<(), Violation> {
        let datagram = self.cluster.datagrams.take(id);
        self.cluster.network.counters_mut().count_drop(reason);
        let from = datagram.from;
        let port = datagram.port;
        self.cluster.datagrams.recycle(datagram);
        self.observe(&Happening::Lost { from, to, port, reason })
    }

    pub(super) fn deliver(&mut self, id: DatagramId, to: Index) -> Result<(), Violation> {
        let datagram = self.cluster.datagrams.take(id);
        self.cluster.network.counters_mut().delivered += 1;

        let port = datagram.port;
        let bytes = datagram.bytes.as_slice();
        if self.engine.outputs.has_routine_events() {
            let from = datagram.from;
            let sent = datagram.sent;
            let damaged = datagram.damaged;
            let bytes = &*self.keys.readable(bytes);
            self.observe(&Happening::Delivered { from, to, port, bytes, sent, damaged })?;
        }

        self.record_for_replay(&datagram, to);
        let from = datagram.source.addr();
        let result = self.input(to, datagram.digest, Input::Datagram { from, port, bytes });
        self.cluster.datagrams.recycle(datagram);
        result
    }

    fn complete_write(&mut self, number: u32) -> Result<(), Violation> {
        let write = self.engine.writes.take(number);
        let host = &mut self.cluster.fields.entries[write.node.get()].host;
        if host.status == Status::Crashed || host.boots != write.boot {
            return Ok(());
        }

        if host.writer.finish(number) {
            self.applied.slow_writes += 1;
            self.engine.start_next_write(self.cluster.fields.now, write.node, host);
        }

        let node = write.node;
        let slot = write.content.slot;
        let serial = write.content.serial;
        if host.disk.fails() {
            host.disk.refuse(write.content);
            self.applied.refused_writes += 1;
            return Ok(());
        }

        let crash_point = self.count_write(node, slot);
        if let Some(point) = crash_point.as_ref().filter(|point| !point.is_stored) {
            // An interrupted append is either lost or torn.
            if serial % 2 == 1 && matches!(write.content.append, Some((bruit_core::Destination::Slot, _))) {
                self.applied.torn_appends += 1;
                self.cluster.fields.entries[node.get()].host.disk.tear(&write.content);
            }
            return self.crash_at(point, node);
        }

        self.cluster.fields.entries[node.get()].host.disk.write(write.boot, write.content);
        self.observe(&Happening::Durable { node, slot, serial })?;
        if let Some(point) = crash_point {
            return self.crash_at(&point, node);
        }

        let host = &mut self.cluster.fields.entries[node.get()].host;
        if host.status == Status::Paused {
            host.confirmed.push((slot, serial));
            return Ok(());
        }
        self.input(node, serial, Input::Stored { slot, serial })
    }

    fn complete_file_write(&mut self, number: u32) -> Result<(), Violation> {
        let write = self.engine.file_writes[number as usize].take().expect("a write is confirmed once");
        let node = write.node;
        let now = self.cluster.now;
        let host = &mut self.cluster.entries[node.get()].host;
        if host.status == Status::Crashed || host.boots != write.boot {
            return Ok(());
        }

        if host.disk.fails() {
            self.applied.refused_writes += 1;
            self.engine.file_writes[number as usize] = Some(write);
            self.engine.push(now + RETRY_INTERVAL, node, host, Due::File(number));
            return Ok(());
        }

        host.files.write(number, write.file.clone(), write.bytes);
        if host.status == Status::Paused {
            host.files.confirmed.push(write.file);
            return Ok(());
        }
        self.notify_written(node, &write.file)
    }

    pub(super) fn notify_written(&mut self, node: Index, file: &str) -> Result<(), Violation> {
        self.with_process(node, hash_bytes(file.as_bytes()), |process, now, io| {
            process.written(file, now, io)
        });
        self.after_input(node)
    }

    /// Sends a client request to a process. A paused or crashed process does not receive it.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn request(&mut self, node: Index, number: u64) -> Result<(), Violation> {
        if self.cluster.status(node) != Status::Running {
            return Ok(());
        }
        self.observe(&Happening::Requested { node, number })?;
        self.with_process(node, mix(5, number), |process, now, io| process.request(number, now, io));
        self.after_input(node)
    }

    /// Passes an input to a process. `digest` represents the input in the trace hash.
    pub(super) fn input(&mut self, index: Index, digest: u64, input: Input<'_>) -> Result<(), Violation> {
        self.with_process(index, digest, |process, now, io| process.handle(input, now, io));
        self.after_input(index)
    }

    /// Calls `f` on a process. Returns `None` if the process is crashed.
    pub(super) fn with_process<R>(
        &mut self,
        index: Index,
        digest: u64,
        f: impl FnOnce(&mut dyn Process, Time, &mut Io<'_>) -> R,
    ) -> Option<R> {
        let Self { cluster, engine, seed, .. } = self;
        let ClusterFields { now, entries, network, addresses, datagrams, changes, notes, .. } =
            &mut cluster.fields;
        let ProcessEntry { process, host } = &mut entries[index.get()];
        let process = process.as_deref_mut()?;
        if let Some(machine) = engine.resources.get(index) {
            machine.charge_event(*now);
        }

        engine.hash.add(now.as_nanos());
        engine.hash.add(digest ^ u64::from(index.0).rotate_left(32));

        let local = host.clock.local(*now);
        let me = index;
        let now = *now;
        let seed = *seed;
        engine.current = Some(index);
        let mut io = Io { me, now, host, engine, network, addresses, datagrams, changes, notes, seed };
        let result = f(process, local, &mut io);
        engine.current = None;
        Some(result)
    }

    /// Returns the process whose input a panic has interrupted, and reports its outputs up to the panic.
    pub(crate) fn report_interrupted_input(&mut self) -> Option<Index> {
        let node = self.engine.current.take()?;
        self.engine.interrupted_outputs = self.engine.outputs.entries.len() as u64;
        self.engine.outputs.entries.truncate(INTERRUPTED_OUTPUTS_MAX);

        // The panic is the failure of this run, whatever a check makes of the state that it has left.
        drop(panics::catch(|| self.report_outputs(node)));
        Some(node)
    }

    pub(super) fn after_input(&mut self, index: Index) -> Result<(), Violation> {
        if core::mem::take(&mut self.engine.found_nondeterminism) {
            let text = "nondeterminism: a clone of the node handled the same event differently";
            return Err(Violation::new("CS6", self.cluster.now, text).at_node(index));
        }

        if !self.engine.admission_requests.is_empty() {
            self.schedule_admissions(index);
        }
        if !self.engine.shard_changes.is_empty() {
            self.schedule_shard_releases(index);
        }
        if !self.engine.task_events.is_empty() {
            self.schedule_tasks(index);
        }
        if !self.engine.delivered_queries.is_empty() {
            self.respond(index);
        }

        if !self.engine.outputs.entries.is_empty() {
            self.report_outputs(index)?;
        }
        if self.engine.outputs.has_routine_events() {
            self.observe(&Happening::Handled { node: index })?;
        }

        if !self.engine.intercepted.is_empty() {
            self.respond_as_spoofers()?;
        }
        if !self.engine.key_changes.is_empty() {
            self.apply_key_changes(index)?;
        }
        self.reschedule(index, self.cluster.now);
        Ok(())
    }

    /// Reads a process's next wake-up time, which may have changed, and schedules it.
    pub(super) fn reschedule(&mut self, index: Index, now: Time) {
        let ProcessEntry { process, host } = &mut self.cluster.entries[index.get()];
        let wake = process.as_deref().and_then(Process::next_wake);
        host.next_wake = wake.map_or(Time::MAX, |wake| host.clock.true_time_at(wake));
        if host.status == Status::Running && host.next_wake < host.requested_wake {
            self.add_wake(index, now);
        }
    }

    /// Queues the next wake-up of a process, unless an earlier wake-up is already queued.
    fn add_wake(&mut self, index: Index, now: Time) {
        let host = &mut self.cluster.entries[index.get()].host;
        let wake = host.next_wake.max(now);
        if wake >= host.requested_wake {
            return;
        }

        let late = match host.tick_delay_max {
            Duration::ZERO => Duration::ZERO,
            max => {
                let max = u64::try_from(max.as_nanos()).unwrap_or(u64::MAX);
                self.applied.late_ticks += 1;
                Duration::from_nanos(self.tick_delay_random.of(index.get()).between(0, max))
            }
        };

        host.requested_wake = wake;
        host.scheduled = wake + late;
        let scheduled = host.scheduled;
        if scheduled < Time::MAX {
            self.engine.push(scheduled, index, host, Due::Wake(index));
        }
    }

    fn report_outputs(&mut self, node: Index) -> Result<(), Violation> {
        let entries = core::mem::take(&mut self.engine.outputs.entries);
        let bytes = core::mem::take(&mut self.engine.outputs.bytes);
        let result = entries.iter().try_for_each(|output| match output {
            Output::Sent { to, port, bytes: range, fate } => {
                let bytes = &bytes[range.clone()];
                self.observe_encrypted(node, bytes)?;
                let bytes = &*self.keys.readable(bytes);
                self.observe(&Happening::Sent { from: node, to: *to, port: *port, bytes, fate: *fate })
            }
            Output::Answered(answer) => self.observe(&Happening::Answered { node, answer }),
            Output::Notice(notice) => self.observe(&Happening::Notice { node, notice }),
            Output::RegisterRequested(request) => {
                self.observe(&Happening::RegisterRequested { node, request })
            }
            Output::Injected(result) => self.observe(&Happening::Injected { node, result: *result }),
            Output::Noted(text) => self.observe(&Happening::Noted { node, text }),
            Output::Storing { slot, serial } => {
                self.observe(&Happening::Storing { node, slot: *slot, serial: *serial })
            }
        });

        // Keep the buffers, to reuse their allocations.
        let outputs = &mut self.engine.outputs;
        outputs.entries = entries;
        outputs.bytes = bytes;
        outputs.entries.clear();
        outputs.bytes.clear();
        result
    }

    pub(super) fn observe(&mut self, happening: &Happening<'_>) -> Result<(), Violation> {
        let cluster = &self.cluster;
        self.checks.iter_mut().try_for_each(|check| check.observe(happening, cluster))
    }
}
