//! Operations on the environment of a process: disks, wall clocks and the operator's admission decisions.

use core::time::Duration;

use bruit_core::quorum::RosterChange;
use bruit_core::{Admission, Command, NodeId, Phase};

use super::applied::Applied;
use super::assertion::Assertion;
use super::check::Violation;
use super::happening::Happening;
use super::op::Op;
use super::sim::Sim;
use crate::base::Index;
use crate::process::{Answers, Epochs, Process, WallClock};

/// Selects the counter to increment when a command is accepted.
pub(super) type Counter = fn(&mut Applied) -> &mut u64;

impl<P: Process> Sim<P> {
    /// Sets how a process chooses its [epoch](Epochs) at each boot; [`Epochs::Boots`] by default. Call this
    /// method before spawning the first process.
    pub const fn set_epochs(&mut self, epochs: Epochs) {
        self.epochs = epochs;
    }

    /// Sets the wall clock of a process. With [`Epochs::Clock`], the clock determines the epoch at the next
    /// start, and a running process receives [`Command::SetWallClock`].
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_wall_clock(&mut self, index: Index, clock: WallClock) -> Result<(), Violation> {
        self.cluster.entries[index.get()].host.wall = clock;
        self.applied.wall_clock_changes += 1;
        self.hash_operation(15, index);
        self.observe(&Happening::ClockSet { node: index, clock })?;

        if self.epochs == Epochs::Boots {
            return Ok(());
        }
        let nanos = clock.nanos(self.cluster.now, self.cluster.entries[index.get()].host.boots);
        self.command(index, Command::SetWallClock { nanos })
    }

    /// Makes all disk writes of a process fail, or succeed again. When the disk recovers, the latest failed
    /// write of each slot (a named piece of durable state) is retried.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_disk_fails(&mut self, index: Index, fails: bool) -> Result<(), Violation> {
        let host = &mut self.cluster.entries[index.get()].host;
        let mut retries = host.disk.set_fails(fails);

        // As in the drivers, a newer write of the same slot replaces the retry.
        retries.retain(|retry| {
            self.engine
                .writes
                .of(index, host.boots)
                .all(|write| write.slot != retry.slot || write.serial < retry.serial)
        });
        self.hash_operation(16, index);
        self.write_all(index, retries);
        self.observe(&Happening::DiskChanged { node: index, fails })
    }

    /// Makes each write to the disk of one process take `delay`, also after a restart. Zero restores the
    /// [default](Self::set_disk_delay). A write that has already started keeps its completion time.
    ///
    /// As in the drivers, a slow disk writes one slot at a time. A newer write replaces a waiting write of
    /// the same slot, and ballots and rosters go first. Application files take `delay` too, but do not queue.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn set_disk_delay_of(&mut self, index: Index, delay: Duration) -> Result<(), Violation> {
        self.cluster.entries[index.get()].host.writer.delay = delay;
        self.hash_operation(40, index);
        self.observe(&Happening::DiskDelayed { node: index, delay })
    }

    /// Sets how the simulated operator of a member responds when the node asks whether to admit another
    /// member, and how long each response takes. By default, the operator never responds.
    pub fn set_answers(&mut self, index: Index, answers: Answers, after: Duration) {
        self.cluster.entries[index.get()].host.answers = Some((answers, after));
    }

    /// Schedules the simulated operator's answers to the node's latest requests to admit a member.
    pub(super) fn schedule_admissions(&mut self, index: Index) {
        for id in core::mem::take(&mut self.engine.admission_requests) {
            self.applied.admissions_asked += 1;
            let Some((answers, after)) = self.cluster.entries[index.get()].host.answers else { continue };

            let admission = match answers {
                Answers::Silence => None,
                Answers::Accept => Some(Admission::Accept),
                Answers::Veto => Some(Admission::Veto),
                Answers::Mixed => match self.admission_random.of(index.get()).below(3) {
                    0 => Some(Admission::Accept),
                    1 => Some(Admission::Veto),
                    _ => None,
                },
            };

            let Some(admission) = admission else { continue };
            let command = Command::Admit { id, admission };
            self.schedule(self.cluster.now + after, Op::Command { node: index, command });
        }
    }

    pub(super) fn stop_if_approved(&mut self, index: Index, within: Duration) -> Result<(), Violation> {
        let is_approved = core::mem::take(&mut self.engine.is_stop_approved);
        let Some(node) = self.cluster.node(index).filter(|_| is_approved) else { return Ok(()) };

        let expired_at = self.cluster.now + node.config().election.grant();
        self.schedule(expired_at, Op::Expect { that: Assertion::Leaders(1), within });
        self.crash(index)
    }

    /// Returns the counter for a command, or `None` if the command is not counted.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other commands are not counted")]
    pub(super) fn counter_for(&self, index: Index, command: &Command) -> Option<Counter> {
        let node = self.cluster.node(index)?;
        let knows = |id: NodeId| node.member(id).is_some();

        match command {
            Command::Join { .. } if node.phase() == Phase::Left => Some(|applied| &mut applied.rejoins),
            Command::Leave { .. } | Command::LeavePermanently { .. } => Some(|applied| &mut applied.leaves),
            Command::GiveUpVote if node.quorum().votes(node.id()) => {
                Some(|applied| &mut applied.votes_given_up)
            }
            Command::Lock(_) | Command::LockAsStandby(_) | Command::LockFor { .. } => {
                Some(|applied| &mut applied.locks)
            }
            Command::KeepVote if node.quorum().gives_up_vote() => Some(|applied| &mut applied.votes_kept),
            Command::ChangeRosterChecked(_) | Command::Administer(_) => {
                Some(|applied| &mut applied.checked_roster_changes)
            }
            Command::SetMeta(_) => Some(|applied| &mut applied.meta_changes),
            Command::AddPeer(_) | Command::Discovery(bruit_core::Discovery::Found(_)) => {
                Some(|applied| &mut applied.peers_added)
            }
            Command::RemovePeer(id) if knows(*id) => Some(|applied| &mut applied.peers_removed),
            Command::ChangeRoster(RosterChange::Force(_)) => Some(|applied| &mut applied.forced_rosters),
            Command::ChangeRoster(_) if node.quorum().roster().is_none() => {
                Some(|applied| &mut applied.first_rosters)
            }
            Command::Admit { admission: Admission::Veto, .. } => Some(|applied| &mut applied.vetoed),
            Command::Admit { admission: Admission::Accept, .. } => Some(|applied| &mut applied.admitted),
            _ => None,
        }
    }
}
