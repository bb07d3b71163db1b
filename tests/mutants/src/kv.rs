//! Bugs in the KV store: simpler designs, each of which loses or revives a value.

use super::{By, Mutant};

const KV: &str = "core/src/data/kv.rs";
const TABLE: &str = "core/src/data/kv/table.rs";
const WRITE: &str = "core/src/data/kv/write.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-member-without-the-keys-is-ready",
        checks: &["CK5"],
        patches: &[("core/src/node/subsystems/readiness.rs", "Readiness::SyncingKv", "Readiness::Ready")],
        by: By::StoreSweep,
    },
    Mutant {
        name: "who-waits-for-names-takes-conditions",
        checks: &["CK5"],
        patches: &[(WRITE, "has_condition && !self.completeness.is_complete()", "false && has_condition")],
        by: By::StoreSweep,
    },
    Mutant {
        name: "the-last-write-goes-with-a-member",
        checks: &["CK5"],
        patches: &[(
            KV,
            "        self.comparison.sync.forget(id);\n",
            "        self.comparison.sync.forget(id);\n        let last = self.table.range(\"\").max_by_key(|(_, entry)| entry.stamp).map(|(key, _)| key.clone());\n        if let Some(key) = last {\n            self.table.remove(&key);\n            self.update_fingerprint(id_of(&key));\n        }\n",
        )],
        by: By::StoreSweep,
    },
    Mutant {
        name: "keys-are-compared-while-they-change",
        checks: &["D9"],
        patches: &[(KV, "self.comparison.set(id, None);", "self.update_fingerprint(id);")],
        by: By::Scenario("data::kv::frequently_written_key_triggers_no_reconciliation"),
    },
    Mutant {
        name: "keys-are-never-compared",
        checks: &["CK4"],
        patches: &[(
            "core/src/data/kv/compare.rs",
            "self.comparison.set(id, fingerprint_of(&self.table, id));",
            "",
        )],
        by: By::WideSweep,
    },
    Mutant {
        name: "the-write-that-comes-last-stays",
        checks: &["CK4", "CK5", "CM7"],
        patches: &[(
            TABLE,
            "match entry.rank().cmp(&local.rank()) {",
            "match entry.rank().cmp(&local.rank()).reverse() {",
        )],
        by: By::WideSweep,
    },
    Mutant {
        name: "a-delete-of-another-member-is-no-news",
        checks: &["CK6"],
        patches: &[(KV, "MergeResult::Newer => had_value || is_visible", "MergeResult::Newer => is_visible")],
        by: By::WideSweep,
    },
    Mutant {
        name: "a-full-cache-drops-store-payloads",
        checks: &["CK4", "CK8", "CM7"],
        patches: &[(
            "core/src/data/broadcast/store_payload.rs",
            "if to.is_some_and(|to| is_full ||",
            "if self.log.cache.bytes() + bytes.len() + 130 > cx.config.broadcast.cache_bytes_max as usize || to.is_some_and(|to| is_full ||",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "the-kv-file-is-truncated-at-the-quota",
        checks: &["CK7"],
        patches: &[(
            "core/src/data/kv/disk.rs",
            "            writer.push(&item);\n",
            "if writer.len() <= cx.config.store.quota_bytes as usize / 2 { writer.push(&item); }\n",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "values-with-a-ttl-never-return",
        checks: &["CK7"],
        patches: &[("core/src/data/kv/initial_sync.rs", "self.revive_saved_values(cx);", "")],
        by: By::StoreSweep,
    },
    Mutant {
        name: "the-downtime-does-not-count-against-a-ttl",
        checks: &["CK7"],
        patches: &[(
            "core/src/data/kv/saved.rs",
            "let life = saved.life_at(wall_clock);",
            "let life = saved.life_at(wall_clock.min(1));",
        )],
        by: By::StoreSweep,
    },
    Mutant {
        name: "a-newcomer-ignores-its-silent-seeds",
        checks: &["CK10"],
        patches: &[
            ("core/src/data/kv/initial_sync.rs", "peers.silent_seed()", "None"),
            ("core/src/membership/swim/lifecycle/join.rs", "if !cx.needs_silent_seeds {", "if true {"),
        ],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-joiner-is-ready-without-the-maps",
        checks: &["D12"],
        patches: &[("core/src/node/subsystems/readiness.rs", "Readiness::LacksMaps", "Readiness::Ready")],
        by: By::Unit(
            "data::store::tests::arrivals::joiner_is_ready_only_with_all_maps_even_if_they_never_stop_changing",
        ),
    },
    Mutant {
        name: "a-leave-does-not-wait-for-its-map",
        checks: &["CK10"],
        patches: &[(
            "core/src/data/store/hand_over.rs",
            "(*owner == self.me || is_relied_on)",
            "false && is_relied_on",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "evicted-deletes-are-forgotten",
        checks: &["D10"],
        patches: &[("core/src/data/kv/expiry.rs", "self.evicted.insert(&key, &entry, now);", "")],
        by: By::Unit("data::kv::tests::bulk::concurrent_deletes_beyond_the_tombstone_limit_stay_in_effect"),
    },
];
