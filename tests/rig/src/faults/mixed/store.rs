//! The phases of a mixed plan that try to lose stored data without a fault of the old members: a large delete,
//! new members, and a leave right after some writes.

use core::time::Duration;

use serde_json::json;

use super::Builder;
use crate::base::{Index, Purpose, Random};
use crate::faults::Field;
use crate::kernel::Op;
use crate::network::{InFlight, Partition};

/// The keys of these phases are numbered from here, above those of all other writes.
const FIRST_KEY: u32 = 100;

/// The pause before each phase, after which the cluster counts as calm (check CK10).
const PAUSE: Duration = Duration::from_secs(7);

impl Builder {
    /// Appends the phases to half of the plans. They use a separate random stream, to keep the rest of the plan
    /// unchanged.
    pub(super) fn store_phases(&mut self) {
        let main_stream =
            core::mem::replace(&mut self.random, Random::of(self.plan.seed, Purpose::Mixed, 12));
        match self.random.below(8) {
            0 => self.bulk_delete(),
            1 | 2 => self.newcomers(),
            3 => self.leave_after_writes(),
            _ => {}
        }
        self.random = main_stream;
    }

    /// Lets up to three members delete more keys at once than there is room for tombstones (check CK5).
    fn bulk_delete(&mut self) {
        let written_at = self.plan.safety;
        let deleted_at = written_at + PAUSE;
        self.act(Duration::ZERO, Op::TinyLimits);

        for deleter in 0..self.number(1, 3) {
            let (key, count) = (FIRST_KEY * (deleter + 1), self.number(70, FIRST_KEY));
            for (at, bytes) in [(written_at, 24), (deleted_at, 0)] {
                let node = self.node();
                self.act(at, Op::Kv { node, key, count, bytes, ttl: None, if_absent: false });
            }
        }
        self.plan.safety = deleted_at + PAUSE;
    }

    /// Starts members that have all addresses as seeds. At first they may reach only each other.
    fn newcomers(&mut self) {
        let (node, written_at) = (self.node(), self.plan.safety);
        self.act(
            written_at,
            Op::Kv { node, key: FIRST_KEY, count: 2, bytes: 24, ttl: None, if_absent: false },
        );
        self.act(written_at, Op::Write { node, key: FIRST_KEY, count: 2, bytes: 24, ttl: None });

        let (old, count) = (self.plan.processes(), self.number(2, 4));
        let at = written_at + PAUSE;
        self.act(at, Op::Spawn { count, through: None, seeds: old + count });

        // This setting is drawn as the room that the cluster leaves free.
        for setting in self.plan.settings.iter_mut().filter(|setting| setting.field == Field::MembersMax) {
            setting.value += u64::from(count);
        }

        if self.random.chance(600_000) {
            let groups = [0..old, old..old + count].map(|group| group.map(Index).collect()).into();
            let lasts = Some(self.duration(Duration::from_secs(1), Duration::from_secs(8)));
            let cut = Partition::Split { groups };
            self.act(at, Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts, gray: None });
        }
        self.plan.safety = at + PAUSE * 2;
    }

    /// Lets a member write to its map several times, leave at once, and join again.
    fn leave_after_writes(&mut self) {
        let (node, at) = (self.node(), self.plan.safety + PAUSE);
        self.set("store.keep_left", json!(true));

        for _ in 0..self.number(3, 20) {
            self.act(at, Op::Write { node, key: FIRST_KEY, count: 1, bytes: 24, ttl: None });
        }
        self.act(at, Op::Leave { node, within: Duration::from_secs(2) });
        self.act(at + Duration::from_secs(3), Op::Join { node });
        self.plan.safety = at + PAUSE;
    }
}
