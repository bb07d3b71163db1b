//! Membership changes: joins, leaves, removals, metadata updates and admission.

use core::time::Duration;

use bruit_core::Admission;

use super::{ADMIT_BEFORE_END, ExtraFaultsBuilder, FollowUp, SPAWN};
use crate::base::Index;
use crate::faults::Field;
use crate::kernel::{Answers, Memory, Op};

impl ExtraFaultsBuilder {
    /// Makes some members leave. A third of those processes exit soon afterwards.
    pub(super) fn leaves(&mut self) {
        for _ in 0..self.number(1, 1 + self.plan.nodes / 4) {
            let Some((node, at)) = self.reserve_victim(Duration::from_secs(1)) else { continue };
            let within = self.millis(0, 3_000);
            self.act(at, Op::Leave { node, within });
            if self.random().chance(333_333) {
                let exit_at = at + self.millis(100, 5_000);
                self.act(exit_at, Op::Crash { node });
                self.builder.stay_down.push(node);
            }
        }
    }

    pub(super) fn rejoins(&mut self) {
        for _ in 0..self.number(1, 3) {
            let within = self.millis(0, 1_500);
            let away = self.millis(20, 8_000);
            let lasts = within + away;
            let Some((node, at)) = self.builder.reserve_any(lasts + Duration::from_secs(1)) else { continue };
            self.act(at, Op::Leave { node, within });
            self.act(at + lasts, Op::Join { node });
        }
    }

    pub(super) fn late_joins(&mut self) {
        for _ in 0..self.number(1, 4) {
            let lasts = self.millis(300, 6_000);
            let at = self.builder.random_start(lasts + Duration::from_secs(3));
            let then = match self.random().below(4) {
                0 => FollowUp::Restart(lasts),
                1 => FollowUp::Leave,
                _ => FollowUp::Nothing,
            };
            self.spawn(at, SPAWN, then);
        }
    }

    pub(super) fn peers(&mut self) {
        for _ in 0..self.number(1, 3) {
            // The member must be running when the new process is introduced.
            let found = self.builder.reserve_any(Duration::from_secs(4));
            let Some((member, at)) = found else { continue };
            self.spawn(at, SPAWN, FollowUp::Introduce(member));
        }
    }

    /// Removes running or crashed members. Some of the running ones later restart.
    pub(super) fn removals(&mut self) {
        for _ in 0..self.number(1, 2) {
            let Some((peer, at)) = self.reserve_victim(Duration::from_secs(12)) else { continue };
            let crashed = self.random().chance(333_333);
            let removal = if crashed { at + self.millis(200, 8_000) } else { at };
            let operator = (0..8).find_map(|_| {
                let operator = self.builder.node();
                self.builder.reserve(operator, removal, removal + Duration::from_secs(1)).then_some(operator)
            });
            let Some(operator) = operator else { continue };

            self.act(removal, Op::RemovePeer { node: operator, peer });
            if crashed {
                self.act(at, Op::Crash { node: peer });
                self.builder.stay_down.push(peer);
            } else if self.random().chance(500_000) {
                let exit_at = at + self.millis(500, 4_000);
                let lasts = self.millis(100, 5_000);
                let memory = if self.random().chance(500_000) { Memory::Disk } else { Memory::Amnesia };
                self.act(exit_at, Op::Crash { node: peer });
                self.act(exit_at + lasts, Op::Restart { node: peer, memory });
            }
        }
    }

    pub(super) fn metadata(&mut self) {
        for _ in 0..self.number(1, 6) {
            let Some((node, at)) = self.builder.reserve_any(Duration::from_millis(500)) else { continue };
            for step in 0..self.number(1, 5) {
                let bytes = self.number(24, 512);
                let pause = self.millis(0, 80);
                self.act(at + pause * step, Op::SetMeta { node, bytes });
            }
        }
    }

    /// Gives each member a random admission policy. Shortly before all faults end, every policy changes to
    /// admit all members.
    pub(super) fn admission(&mut self) {
        let setting = Field::Admission.draw(self.random());
        self.plan.settings.push(setting);

        for node in (0..self.plan.nodes).map(Index) {
            let answers =
                [Answers::Silence, Answers::Accept, Answers::Veto, Answers::Mixed][self.random().position(4)];
            let at = self.millis(0, 3_000);
            let after = self.millis(0, 2_000);
            self.act(at, Op::Answers { node, answers, after });
            let end = self.plan.safety - ADMIT_BEFORE_END;
            self.act(end, Op::Answers { node, answers: Answers::Accept, after });
        }

        for _ in 0..self.number(0, 4) {
            let lasts = self.millis(500, 10_000);
            let at = self.builder.random_start(lasts + ADMIT_BEFORE_END);
            let node = Index(self.number(0, self.plan.nodes - 1));
            let peer = Index((node.0 + self.number(1, self.plan.nodes - 1)) % self.plan.nodes);
            self.act(at, Op::Admit { node, peer, admission: Admission::Veto });
            self.act(at + lasts, Op::Admit { node, peer, admission: Admission::Accept });
        }
    }
}
