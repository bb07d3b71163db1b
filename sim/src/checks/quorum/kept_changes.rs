//! CQ5: a roster change that an administrative request has acknowledged is never lost (rule E2).

use bruit_core::admin::AdminResponse;
use bruit_core::quorum::RosterVersion;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Generation, Notice};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::election::generation_of;
use crate::kernel::{Check, Happening, Violation};

type RosterId = (Generation, RosterVersion);

/// Checks that acknowledged roster changes are kept (CQ5). The check runs at each new roster and each
/// restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptChanges {
    /// The latest roster of each process. A crashed process keeps its entry until it shows what it has
    /// stored.
    held: SortedMap<Index, RosterId>,
    /// The generation in which each version was last adopted. A version that is missing here is new.
    generations: SortedMap<RosterVersion, Generation>,
    acknowledged: SortedSet<RosterId>,
}

/// Returns whether a process has no roster, or one that precedes `wanted` in the same cluster.
fn lacks((generation, version): RosterId, wanted: RosterId) -> bool {
    let is_earlier = (generation.turn(), version) < (wanted.0.turn(), wanted.1);
    version == RosterVersion::NONE || generation.origin() == wanted.0.origin() && is_earlier
}

impl KeptChanges {
    fn on_roster(
        &mut self,
        node: Index,
        version: RosterVersion,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let generation = generation_of(node, cx);
        let is_author = self.generations.insert(version, generation).is_none();
        let base = self.held.insert(node, (generation, version));

        // A force starts another generation, and may replace anything.
        let Some((_, base)) = base.filter(|base| is_author && base.0 == generation) else { return Ok(()) };
        self.require_none(node, "was overwritten by a change of an earlier roster", cx, |skipped| {
            skipped.0 == generation && base < skipped.1 && skipped.1 < version
        })
    }

    fn require_any_copy(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.require_none(node, "is on no member", cx, |wanted| {
            self.held.values().all(|held| lacks(*held, wanted))
        })
    }

    fn require_none(
        &self,
        node: Index,
        fate: &str,
        cx: &CheckContext<'_>,
        is_lost: impl Fn(RosterId) -> bool,
    ) -> Result<(), Violation> {
        let exemption = Exemption::ForgottenPromises.when(cx.world.voters.forgot_at.is_some());
        match self.acknowledged.iter().find(|roster| cx.finds(is_lost(**roster), exemption)) {
            Some((_, version)) => cx.fail(node, format!("the acknowledged roster {version} {fate}")),
            None => Ok(()),
        }
    }
}

impl Check<CheckContext<'_>> for KeptChanges {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Roster { version, .. } } => {
                self.on_roster(node, *version, cx)
            }
            Happening::Notice {
                node,
                notice: Notice::Administered { result: Ok(AdminResponse::Roster(version)), .. },
            } => {
                self.acknowledged
                    .extend(self.generations.get(version).map(|generation| (*generation, *version)));
                self.require_any_copy(node, cx)
            }
            Happening::Restarted { node, .. } => {
                let version = cx.node(node).map_or(RosterVersion::NONE, |node| node.quorum().version());
                self.held.insert(node, (generation_of(node, cx), version));
                self.require_any_copy(node, cx)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checks::tests::fixture::Fixture;

    fn adopted(number: u32) -> Notice<'static> {
        Notice::Roster { version: RosterVersion::of(number, &[]), overruled: false }
    }

    /// Returns a history in which only the first of two members has the acknowledged roster.
    fn acknowledged() -> Fixture {
        let id =
            serde_json::from_value(json!({ "sender": 1, "boot": 1, "number": 1 })).expect("the id is valid");
        let result = Ok(AdminResponse::Roster(RosterVersion::of(2, &[])));

        let mut history = Fixture::with_leases(2, "CQ5");
        history
            .notices(1, &adopted(1))
            .notices(0, &adopted(2))
            .notices(0, &Notice::Administered { id, result });
        history
    }

    #[test]
    fn loss_of_the_last_copy_is_detected() {
        acknowledged().crashes(0).restarts(0, 2).assert_violation("is on no member");
        acknowledged().notices(1, &adopted(2)).crashes(0).restarts(0, 2).assert_passes();
    }

    #[test]
    fn change_that_skips_an_acknowledged_one_is_detected() {
        acknowledged().notices(1, &adopted(3)).assert_violation("was overwritten");
        acknowledged().notices(0, &adopted(3)).notices(1, &adopted(3)).assert_passes();
    }
}
