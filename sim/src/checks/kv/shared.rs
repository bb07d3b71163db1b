//! CK4: members that can reach each other converge on the same KV data (rules D9 to D11).

use core::time::Duration;

use bruit_core::kv::{Entry, Keys};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Violation, have_equal_kv};

/// A value that expires within this time may already have expired at another member.
const EXPIRY_MARGIN: Duration = Duration::from_millis(500);

/// The time after a restart in which a member hides restored values with a TTL.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// Checks that KV replicas converge (CK4). The check runs at the end, if the members have had time to agree
/// since the last change, or already have equal KV fingerprints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared;

/// Returns an entry of `source` that is missing or different in `replica`.
fn missing<'a>(source: Keys<'a>, replica: Keys<'a>) -> Option<Entry<'a>> {
    let outlives_margin = |entry: &Entry<'_>| entry.life.is_none_or(|ttl| ttl > EXPIRY_MARGIN);
    source.list("").filter(outlives_margin).find(|entry| {
        let other = replica.entry(&entry.key);
        other.is_none_or(|other| (&other.bytes, other.version) != (&entry.bytes, entry.version))
    })
}

impl Check<CheckContext<'_>> for Shared {
    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let is_stable = cx.is_settled(cx.bounds.agreement);
        // Members with equal KV fingerprints have converged, even if the last change was recent.
        let has_converged = |side: &Vec<Index>| have_equal_kv(side.iter().filter_map(|node| cx.node(*node)));
        let is_steady = cx.steady_since(cx.at).is_some_and(|steady| steady.since + SETTLE_TIME <= cx.at);

        let sides = cx.settled_sides(Duration::ZERO).into_iter();
        for side in sides.filter(|side| is_stable || is_steady && has_converged(side)) {
            let keys = side.into_iter().filter_map(|node| Some((node, cx.node(node)?.kv())));
            let mut keys = keys.filter(|(_, kv)| kv.is_kept());
            let Some((first, reference)) = keys.next() else { continue };

            for (node, other) in keys {
                cx.count_evaluation();
                let differs = missing(reference, other).or_else(|| missing(other, reference));
                if let Some(Entry { key, version, .. }) = differs {
                    let text = format!("{key} at {version} differs between this member and {first}");
                    return cx.fail(node, text);
                }
                if reference.fingerprint() != other.fingerprint() {
                    let text = format!("the KV root hash differs between this member and {first}");
                    return cx.fail(node, text);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, kv_put};

    #[test]
    fn key_missing_from_one_replica_is_detected() {
        let mut history = Fixture::new(2, "CK4");
        history.all_members_up().settles().ends().assert_passes();
        history.executes(1, kv_put("k")).ends().assert_violation("differs between this member and");
    }
}
