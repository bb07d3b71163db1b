//! Bugs of the store.

use super::{By, Mutant};

const MAP_VERSIONS: &str = "core/src/data/store/map_versions.rs";
const PULLS: &str = "core/src/data/store/pulls.rs";
const RELAY: &str = "core/src/data/broadcast/relay.rs";
const REPLICA: &str = "core/src/data/store/replica.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "what-is-only-late-is-asked-for-at-once",
        checks: &["D3"],
        patches: &[(PULLS, ".min(LATENESS_MAX) * 2", ".min(LATENESS_MAX) * 0")],
        by: By::Scenario("data::store::replicas_catch_up_after_write_overload"),
    },
    Mutant {
        name: "each-question-waits-as-in-the-worst-overload",
        checks: &["D3"],
        patches: &[(PULLS, ".min(LATENESS_MAX) * 2", ".max(LATENESS_MAX) * 2")],
        by: By::Scenario("data::store::writes_delayed_by_partition_arrive_soon_after_heal"),
    },
    Mutant {
        name: "members-that-have-dropped-off-slow-down-all-writes",
        checks: &["D3"],
        patches: &[
            (RELAY, "let sent = self.store_payloads.remove(&index);", "let sent = None::<Time>;"),
            (
                RELAY,
                "        if let Some(task) = self.tasks.remove(index) {\n",
                "        if let Some(sent) = self.store_payloads.remove(&index) {\n            self.latency = bcx.cx.now.since(sent);\n        }\n        if let Some(task) = self.tasks.remove(index) {\n",
            ),
        ],
        by: By::Scenario("data::kv::unreachable_members_do_not_delay_replication"),
    },
    Mutant {
        name: "each-copy-forgets-deleted-keys-by-its-own-clock",
        checks: &["CM7", "CK1", "CK2"],
        patches: &[(
            MAP_VERSIONS,
            "        for owner in self.comparison.take_quiet(cx) {\n",
            "        for owner in self.comparison.take_quiet(cx) {\n            if let Some(replica) = self.maps.get_mut(&owner) {\n                replica.map.raise_floor(replica.map.version);\n            }\n",
        )],
        by: By::WideSweep,
    },
    Mutant {
        name: "a-segment-joins-any-version",
        checks: &["CK1"],
        patches: &[(REPLICA, "segment.from <= at &&", "segment.from <= u64::MAX &&")],
        by: By::WideSweep,
    },
    Mutant {
        name: "the-map-of-a-previous-process-is-current",
        checks: &["CK9"],
        patches: &[(REPLICA, "|(_, writer)| writer == boot)", "|(_, writer)| writer == boot || boot > 0)")],
        by: By::WideSweep,
    },
];
