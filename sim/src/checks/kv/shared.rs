//! CK4: members that can reach each other converge on the same KV data (rules D9 to D11).

use core::time::Duration;

use bruit_core::kv::{Entry, Keys};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Violation, have_equal_keys};

/// A value that ends as soon as this may have ended at another member already.
const SOON: Duration = Duration::from_millis(500);

/// The time after a restart in which a member hides restored values with a TTL.
const SETTLE: Duration = Duration::from_secs(5);

/// CK4: checked at the end, if nothing has changed for the agreement bound or the members have converged.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shared;

/// A value that one member shows and another one does not.
fn missing<'a>(of: Keys<'a>, at: Keys<'a>) -> Option<Entry<'a>> {
    let stays = |entry: &Entry<'_>| entry.life.is_none_or(|life| life > SOON);
    of.list("").filter(stays).find(|entry| {
        let other = at.entry(&entry.key);
        other.is_none_or(|other| (&other.bytes, other.version) != (&entry.bytes, entry.version))
    })
}

impl Check<CheckContext<'_>> for Shared {
    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let calm = scene.world.calm().is_some_and(|calm| calm + scene.bounds.agreement <= scene.at);
        // Members that report equal fingerprints have converged, however recently. A member with an unverified
        // roster is an exception, because its fingerprint may omit its restored keys (rule E17).
        let has_converged =
            |side: &Vec<Index>| have_equal_keys(side.iter().filter_map(|node| scene.node(*node)));
        let is_due = |node| calm || scene.node(node).is_some_and(|node| !node.quorum().sleeps());
        let is_steady = scene.steady_since(scene.at).is_some_and(|steady| steady.since + SETTLE <= scene.at);
        let sides = scene.world.sides().into_iter().flatten();
        for side in sides.filter(|side| calm || is_steady && has_converged(side)) {
            let members = side.into_iter().filter(|node| scene.nodes.is_member(*node) && is_due(*node));
            let keys = members.filter_map(|node| Some((node, scene.node(node)?.kv())));
            let mut keys = keys.filter(|(_, kv)| kv.is_kept());
            let Some((first, one)) = keys.next() else { continue };
            for (node, other) in keys {
                scene.judges();
                let differs = missing(one, other).or_else(|| missing(other, one));
                if let Some(Entry { key, version, .. }) = differs {
                    let text = format!("{key} at {version} differs between this member and {first}");
                    return Err(scene.violation(node, text));
                }
                if one.fingerprint() != other.fingerprint() {
                    let text = format!("the KV root hash differs between this member and {first}");
                    return Err(scene.violation(node, text));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Command, Event, Time, Write};

    use crate::checks::fixture::{Fixture, config, node};

    #[test]
    fn a_key_that_one_member_lacks_is_found() {
        let mut history = Fixture::new(2, "CK4");
        let bound = history.bounds().agreement;
        let mut inside = node(2, 1, config());
        history.acquainted().becomes(0, node(1, 1, config())).becomes(1, inside.clone());
        history.after(bound).ends().is_silent();
        inside.handle(Event::Command(Command::Kv(vec![Write::put("k", "v")])), Time::ZERO);
        history.becomes(1, inside).ends().fires("differs between this member and");
    }
}
