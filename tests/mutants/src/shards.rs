//! Bugs in shard sets.

use super::{By, Mutant};

const REVIEW: &str = "core/src/coordination/shards/review.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "a-shard-token-outlives-its-lock",
        checks: &["CH1"],
        patches: &[(
            "core/src/coordination/shards/read.rs",
            "Shard::Owned { .. } | Shard::Releasing { .. } => self.locks.token(&self.lock(shard), now),",
            "Shard::Owned { token } | Shard::Releasing { token, .. } => Some(token),",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "a-lost-shard-has-no-time-to-stop",
        checks: &["CH3"],
        patches: &[(
            "core/src/coordination/shards/set.rs",
            "stop_grace(locks.granted_ttl(self.longest_ttl))",
            "Duration::ZERO",
        )],
        by: By::Unit(
            "coordination::shards::tests::failures::lost_shards_stay_unowned_while_their_reconnected_owner_stops",
        ),
    },
    Mutant {
        name: "a-new-participant-gets-no-shards",
        checks: &["CH4"],
        patches: &[(
            REVIEW,
            "census.members[owner].weight == 0 || moves.next().is_some()",
            "census.members[owner].weight == 0",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "the-assignment-ignores-the-present-owners",
        checks: &["CH5"],
        patches: &[(
            "core/src/coordination/shards/census.rs",
            "assignment::targets(&set.name, &members, &owners)",
            "assignment::targets(&set.name, &members, &vec![None; owners.len()])",
        )],
        by: By::Scenario(
            "coordination::shards::adding_or_draining_a_member_moves_the_minimum_number_of_shards",
        ),
    },
    Mutant {
        name: "a-shard-token-omits-the-lease",
        checks: &["CH2"],
        patches: &[(
            "core/src/coordination/shards/set.rs",
            "ShardChange::Gained { token }",
            "ShardChange::Gained { token: token % crate::base::limits::LOCK_TOKENS }",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "a-duplicate-piece-is-accepted",
        checks: &["CH6"],
        patches: &[(
            "core/src/coordination/requests/channel/inbound.rs",
            "        if self.accepted.contains(piece.number) {\n",
            "        if self.accepted.contains(piece.number) {\n            if piece.count == 1 {\n                let deadline = now + Duration::from_millis(piece.millis_left.into());\n                return Some(Delivery { bytes: Cow::Borrowed(piece.bytes), deadline });\n            }\n",
        )],
        by: By::MixedSweep,
    },
    Mutant {
        name: "a-shard-that-must-move-takes-requests",
        checks: &["CH7"],
        patches: &[(
            "core/src/coordination/requests/routes.rs",
            "?.token(*shard, now)",
            "?.final_token(*shard, now)",
        )],
        by: By::Unit("coordination::requests::tests::request_is_not_taken_while_its_shard_must_move"),
    },
    Mutant {
        name: "a-request-that-times-out-counts-as-unhandled",
        checks: &["CH8"],
        patches: &[(
            "core/src/coordination/requests/sender.rs",
            "then_some(RequestFailure::Unknown)",
            "then_some(RequestFailure::Unavailable)",
        )],
        by: By::SmallSweep,
    },
    Mutant {
        name: "a-silent-owner-is-never-polled",
        checks: &["CH9"],
        patches: &[(
            "core/src/coordination/requests/channel/connection.rs",
            "(due < Time::MAX)",
            "(due < Time::MAX && self.timeouts == 0)",
        )],
        by: By::Unit("coordination::requests::tests::requests_pass_a_broken_link_in_either_direction"),
    },
];
