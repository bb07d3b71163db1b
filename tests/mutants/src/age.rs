//! Mutants that let departed members displace, delay or impersonate live ones.

use super::{By, HEAL, Mutant};

const TOMBSTONE: &str = "core/src/membership/swim/tombstone.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "departed-members-fill-the-table",
        checks: &["CM10", "expect"],
        patches: &[(
            TOMBSTONE,
            "self.table.members() < config",
            "self.table.members() + self.table.spreading_tombstones() < config",
        )],
        by: By::AgeSweep,
    },
    Mutant {
        name: "a-record-without-its-tombstone-is-believed",
        checks: &["CM20"],
        patches: &[
            (
                TOMBSTONE,
                "self.is_behind_horizon(age, cx) && !self.roster.listed.contains(&id)",
                "self.table.tombstones() >= cx.config.membership.tombstones_max as usize",
            ),
            (TOMBSTONE, "epoch <= self.history.epoch_max", "false"),
            (TOMBSTONE, "if verdict.age < age &&", "if false &&"),
            ("core/src/membership/swim/verdict.rs", "if follows_refused_verdict || ", "if "),
        ],
        by: By::AgeSweep,
    },
    Mutant {
        name: "departed-origins-keep-their-shares-of-the-cache",
        checks: &["expect"],
        patches: &[(
            "core/src/data/broadcast/log/eviction.rs",
            "let me = self.me;",
            "let me = self.me;
            while self.cache.bytes() > bytes_max {
                let largest = self.origins.iter().map(|(id, known)| (known.bytes, id)).max();
                if !largest.is_some_and(|(_, id)| self.evict_oldest(id, Needed::KeepUpTo(bytes_max / 2))) {
                    break;
                }
            }",
        )],
        by: By::AgeSweep,
    },
    Mutant {
        name: "healing-ignores-the-age-of-failures",
        checks: &["expect"],
        patches: &[(HEAL, "for size in TIERS {", "for size in [usize::MAX] {")],
        by: By::AgeSweep,
    },
];
