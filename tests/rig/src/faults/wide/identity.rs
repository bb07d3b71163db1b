//! Faults in which another process takes a member's id or address: duplicates, snapshots and address reuse.

use core::time::Duration;

use super::{ExtraFaultsBuilder, FollowUp};
use crate::base::Index;
use crate::kernel::{Memory, Op, Release};
use crate::process::WallClock;

impl ExtraFaultsBuilder {
    pub(super) fn takeovers(&mut self) {
        let Some((former, at)) = self.reserve_victim(Duration::from_secs(11)) else { return };
        let taken_at = at + self.millis(300, 10_000);
        let node = (0..8).find_map(|_| {
            let node = self.builder.node();
            self.builder.reserve(node, taken_at, taken_at + Duration::from_secs(1)).then_some(node)
        });
        let Some(node) = node else { return };

        self.act(at, Op::Crash { node: former });
        self.act(taken_at, Op::TakeOver { node, former });
        if self.random().chance(500_000) {
            self.builder.stay_down.push(former);
        }
    }

    pub(super) fn replacements(&mut self) {
        for _ in 0..self.number(1, 2) {
            let Some((former, at)) = self.reserve_victim(Duration::from_secs(11)) else { continue };
            let spawn_at = at + self.millis(10, 10_000);
            self.act(at, Op::Crash { node: former });
            self.spawn(spawn_at, Op::Replace { former }, FollowUp::Nothing);
            if self.random().chance(666_666) {
                self.builder.stay_down.push(former);
            }
        }
    }

    /// Starts a process under a name that is in use, while the original stays, leaves, crashes or pauses.
    pub(super) fn name_conflicts(&mut self) {
        self.with_wall_clocks();
        for _ in 0..self.number(1, 2) {
            let Some((node, at)) = self.reserve_victim(Duration::from_secs(10)) else { continue };
            let clock = self.wall_clock();
            let spawn_at = at + self.millis(500, 2_000);
            self.spawn(spawn_at, Op::Clone { node, clock }, FollowUp::Nothing);

            match self.random().below(5) {
                0 => self.act(at, Op::Leave { node, within: Duration::from_secs(1) }),
                1 => {
                    self.act(
                        spawn_at + Duration::from_secs(5),
                        Op::Leave { node, within: Duration::from_secs(1) },
                    );
                }
                2 => {
                    self.act(at, Op::Crash { node });
                    self.builder.stay_down.push(node);
                }
                3 => {
                    let lasts = self.millis(2_000, 8_000);
                    self.act(at, Op::Pause { node });
                    self.act(at + lasts, Op::Resume { node, release: Release::InboxFirst });
                }
                _ => {}
            }
        }
    }

    pub(super) fn several_duplicates(&mut self) {
        let first = self.removable_node();
        for _ in 0..self.number(2, 3) {
            let node = if self.random().chance(400_000) { first } else { self.removable_node() };
            let at = self.builder.random_start(Duration::from_secs(1));
            if self.builder.reserve(node, at, at + Duration::from_secs(1)) {
                self.spawn(at, Op::Clone { node, clock: WallClock::Right }, FollowUp::Nothing);
            }
        }
    }

    /// Starts a second process from a snapshot while the original keeps running.
    pub(super) fn copies(&mut self) {
        let lasts = self.millis(10, 8_000);
        let found = (0..8).find_map(|_| {
            let node = self.removable_node();
            let at = self.builder.random_start(lasts + Duration::from_secs(2));
            self.builder.reserve(node, at, at + lasts).then_some((node, at))
        });
        let Some((node, at)) = found else { return };

        self.act(at, Op::Save { node });
        if self.random().chance(500_000) {
            let bytes = self.number(24, 200);
            self.act(at + lasts / 2, Op::SetMeta { node, bytes });
        }
        self.spawn(at + lasts, Op::Copy { node }, FollowUp::Nothing);
    }

    /// Takes a snapshot of a member, lets it run on, then crashes it and restores the snapshot.
    pub(super) fn snapshots(&mut self) {
        for _ in 0..self.number(1, 2) {
            let uptime = self.millis(10, 6_000);
            let down = self.millis(1, 8_000);
            let lasts = uptime + down;
            let Some((node, at)) = self.builder.reserve_any(lasts + Duration::from_millis(200)) else {
                continue;
            };

            self.act(at, Op::Save { node });
            for _ in 0..self.number(0, 3) {
                let later = uptime * self.number(1, 8) / 9;
                let bytes = self.number(24, 200);
                self.act(at + later, Op::SetMeta { node, bytes });
            }
            self.act(at + uptime, Op::Crash { node });
            self.act(at + lasts, Op::Restart { node, memory: Memory::Snapshot });
        }
    }

    pub(super) fn clock_steps(&mut self) {
        self.with_wall_clocks();
        for _ in 0..self.number(1, 3) {
            let lasts = self.millis(1, 6_000);
            let Some((node, at)) = self.builder.reserve_any(lasts + Duration::from_millis(200)) else {
                continue;
            };
            let clock = self.wall_clock();
            let memory = if self.random().chance(500_000) { Memory::Disk } else { Memory::Amnesia };
            self.act(at, Op::WallClock { node, clock });
            self.act(at + Duration::from_millis(1), Op::Crash { node });
            self.act(at + Duration::from_millis(1) + lasts, Op::Restart { node, memory });

            // Give a second member the same clock error for a while, without restarting it.
            let neighbour = Index((node.0 + 1) % self.plan.nodes);
            self.act(at, Op::WallClock { node: neighbour, clock });
            self.act(at + lasts, Op::WallClock { node: neighbour, clock: WallClock::Right });
        }
    }

    pub(super) fn repeated_disk_loss(&mut self) {
        let first = Index(self.number(0, self.plan.nodes - 1));
        for _ in 0..self.number(2, 5) {
            let lasts = self.millis(1, 5_000);
            let node = if self.random().chance(600_000) { first } else { self.builder.node() };
            let Some(at) = self.builder.try_reserve(node, lasts + Duration::from_millis(200)) else {
                continue;
            };

            let memory =
                [Memory::StaleDisk, Memory::Amnesia, Memory::AmnesiaClockBack][self.random().position(3)];
            self.act(at, Op::Crash { node });
            self.act(at + lasts, Op::Restart { node, memory });
        }
    }
}
