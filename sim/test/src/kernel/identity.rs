//! Operations that give an id or an address to another process: duplicates, snapshots and address reuse.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::Command;

use super::check::Violation;
use super::happening::{Happening, Memory};
use super::op::Op;
use super::sim::Sim;
use crate::base::Index;
use crate::process::engine::Write;
use crate::process::host::Snapshot;
use crate::process::{Input, Join, Process, Spawn, Status, WallClock};

impl<P: Process> Sim<P> {
    /// Moves a process to the address of a crashed process. The crashed process gets a new address. A running
    /// process is notified with `Command::SetAddr`.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    ///
    /// # Panics
    /// Panics if `former` is not crashed.
    pub fn take_over_address(&mut self, index: Index, former: Index) -> Result<(), Violation> {
        assert_eq!(
            self.cluster.status(former),
            Status::Crashed,
            "only the address of a crashed process can be taken over"
        );

        let addr = self.swap_address(index, former);
        self.applied.addresses_taken += 1;
        self.hash_operation(10, index);
        self.observe(&Happening::Moved { node: index, addr })?;
        self.command(index, Command::SetAddr(addr))
    }

    /// Starts a duplicate: a second process with the id of an existing process, at a new address. The
    /// duplicate joins through the first three processes of the run.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn clone_process(&mut self, index: Index) -> Result<Index, Violation> {
        self.clone_with_clock(index, WallClock::Right)
    }

    /// Like [`clone_process`](Self::clone_process), but also sets the wall clock of the new process.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn clone_with_clock(&mut self, index: Index, clock: WallClock) -> Result<Index, Violation> {
        let host = &self.cluster.entries[index.get()].host;
        let id = host.id;
        let name = host.name.clone();
        let zone = host.zone.clone();
        let duplicate = self.add_host(Spawn::new().id(id).name(name).zone(zone).join(Join::First(3)));
        self.cluster.entries[duplicate.get()].host.wall = clock;

        self.applied.clones += 1;
        self.cluster.has_duplicates = true;

        self.start(duplicate, Vec::new(), Memory::Amnesia)?;
        self.observe(&Happening::Cloned { node: duplicate, id })?;
        self.join_after_start(duplicate)?;
        Ok(duplicate)
    }

    /// Moves a process to the address of `former`, provided that `former` is crashed.
    pub(super) fn take_over_if_crashed(&mut self, index: Index, former: Index) -> Result<(), Violation> {
        let possible = index != former && self.cluster.status(former) == Status::Crashed;
        if possible { self.take_over_address(index, former) } else { Ok(()) }
    }

    /// Gives the address of `former` to `index`, and assigns `former` a new address. Returns the moved
    /// address.
    fn swap_address(&mut self, index: Index, former: Index) -> SocketAddr {
        let address = self.cluster.fields.entries[former.get()].host.address;
        self.cluster.fields.entries[former.get()].host.address = self.cluster.fields.addresses.assign(former);

        let host = &mut self.cluster.fields.entries[index.get()].host;
        self.cluster.fields.addresses.release(host.address);
        host.address = address;
        self.cluster.fields.addresses.reassign(address, index);
        self.cluster.addr(index)
    }

    /// Starts a process with a new id, which joins through the first three processes. If `former` is crashed,
    /// the new process takes its address, and `former` gets a new one.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn replace(&mut self, former: Index) -> Result<Index, Violation> {
        let zone = self.cluster.zone(former).to_owned();
        self.spawn_in_place_of(former, Spawn::new().zone(zone).join(Join::First(3)))
    }

    /// Applies [`Op::Arrive`].
    pub(super) fn spawn_through(
        &mut self,
        through: &[Index],
        former: Option<Index>,
    ) -> Result<(), Violation> {
        let seeds = through.iter().map(|seed| self.cluster.addr(*seed)).collect();
        let spawn = Spawn::new().join(if through.is_empty() { Join::First(3) } else { Join::Seeds(seeds) });
        match former {
            Some(former) => self.spawn_in_place_of(former, spawn).map(drop),
            None => self.spawn(spawn).map(drop),
        }
    }

    /// Applies [`Op::Depart`].
    pub(super) fn depart(&mut self, node: Index, within: Duration) -> Result<(), Violation> {
        self.cluster.departed.insert(node);
        if within.is_zero() {
            return self.crash(node);
        }

        self.schedule(self.cluster.now + within + Op::PERIOD_MIN, Op::Crash { node });
        self.command(node, Command::Leave { within })
    }

    fn spawn_in_place_of(&mut self, former: Index, spawn: Spawn) -> Result<Index, Violation> {
        let index = self.add_host(spawn);
        if self.cluster.status(former) == Status::Crashed {
            self.swap_address(index, former);
            self.applied.replacements += 1;
        }

        self.hash_operation(11, index);
        self.start(index, Vec::new(), Memory::Amnesia)?;
        self.observe(&Happening::Started { node: index })?;
        self.join_after_start(index)?;
        Ok(index)
    }

    /// Takes a snapshot of a running or paused process and its disk, replacing any earlier snapshot.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn save(&mut self, index: Index) -> Result<(), Violation> {
        let entry = &mut self.cluster.entries[index.get()];
        let Some(process) = entry.process.as_deref().and_then(Process::save) else { return Ok(()) };
        let writes = self.engine.writes.of(index, entry.host.boots);
        let mut writes: Vec<_> = writes.cloned().collect();
        writes.sort_by_key(|write| write.serial);
        let confirmed = entry.host.confirmed.clone();
        entry.host.saved = Some(Snapshot {
            process,
            boots: entry.host.boots,
            clock: entry.host.clock,
            disk: entry.host.disk.clone(),
            writes,
            confirmed,
        });

        self.hash_operation(12, index);
        self.observe(&Happening::Saved { node: index })
    }

    /// Resumes the latest snapshot of a process as a second process with the same id, at a new address.
    ///
    /// The original is not affected. If there is no snapshot, this method behaves like
    /// [`clone_process`](Self::clone_process).
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn copy(&mut self, original: Index) -> Result<Index, Violation> {
        let host = &self.cluster.entries[original.get()].host;
        let Some(saved) = host.saved.clone() else { return self.clone_process(original) };

        let id = host.id;
        let name = host.name.clone();
        let zone = host.zone.clone();
        let clock = host.clock;
        let copy = self.add_host(Spawn::new().id(id).name(name).zone(zone).join(Join::First(3)));
        self.cluster.entries[copy.get()].host.clock = clock;

        self.applied.copies += 1;
        self.cluster.has_duplicates = true;
        self.hash_operation(13, copy);

        self.restore(copy, &saved);
        self.observe(&Happening::Cloned { node: copy, id })?;
        self.reschedule(copy, self.cluster.now);
        self.read_key_file(copy)?;
        self.notify_address(copy)?;
        self.confirm_saved_writes(copy, &saved)?;
        Ok(copy)
    }

    /// Restores a crashed process from its latest snapshot. Does nothing if there is no snapshot.
    pub(super) fn resume_snapshot(&mut self, index: Index) -> Result<(), Violation> {
        let Some(saved) = self.cluster.entries[index.get()].host.saved.clone() else { return Ok(()) };
        self.applied.snapshots += 1;
        self.hash_operation(14, index);

        self.restore(index, &saved);
        self.observe(&Happening::Restarted { node: index, memory: Memory::Snapshot })?;
        self.reschedule(index, self.cluster.now);
        self.read_key_file(index)?;
        self.notify_address(index)?;
        self.confirm_saved_writes(index, &saved)
    }

    /// Reports the writes that had completed while the saved process was paused. It would wait for them for ever.
    fn confirm_saved_writes(&mut self, index: Index, saved: &Snapshot) -> Result<(), Violation> {
        for &(slot, serial) in &saved.confirmed {
            self.input(index, serial, Input::Stored { slot, serial })?;
        }
        Ok(())
    }

    /// Restores a process and its disk from a snapshot, and resubmits the disk writes that were pending.
    fn restore(&mut self, index: Index, saved: &Snapshot) {
        let now = self.cluster.now;
        let mut process = P::resume(&saved.process).expect("a process resumes from what it saved");
        self.unlock(&mut process);

        let entry = &mut self.cluster.entries[index.get()];
        entry.process = Some(Box::new(process));
        let host = &mut entry.host;
        // A boot since the snapshot has reset the host's clock, and the time of a process must not go back.
        host.clock.continue_from(saved.clock, now);
        host.disk = saved.disk.clone();
        host.status = Status::Running;
        host.started = now;
        // Use a higher boot count than the snapshot's. Otherwise the restored disk could ignore new writes as
        // outdated.
        host.boots = host.boots.max(saved.boots) + 1;
        host.unschedule();

        let writes = saved.writes.iter().cloned();
        self.write_all(index, writes.collect());
    }

    /// Submits writes on behalf of the current boot of a process.
    pub(super) fn write_all(&mut self, node: Index, writes: Vec<bruit_core::SlotWrite>) {
        for content in writes {
            let host = &mut self.cluster.fields.entries[node.get()].host;
            let write = Write { node, boot: host.boots, content };
            self.engine.submit_write(self.cluster.fields.now, host, write);
        }
    }
}
