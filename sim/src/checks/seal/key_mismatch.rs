//! CF4: if two members cannot communicate because they share no key, one of them reports it (rule F3).

use core::time::Duration;

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::KeyIds;
use bruit_core::{Command, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that key mismatches are reported (CF4). The check runs at the end of the run, for members that have
/// run undisturbed with their current keys for long enough.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyMismatch {
    /// The reported key mismatches, by observer and peer.
    reported: SortedSet<(Index, NodeId)>,
    /// The processes that have reported a silent seed.
    silent_seed_reporters: SortedSet<Index>,
    /// When each process received its current keys.
    keys_changed_at: SortedMap<Index, Time>,
}

impl KeyMismatch {
    fn has_reported(&self, cx: &CheckContext<'_>, observer: Index, other: Index) -> bool {
        self.silent_seed_reporters.contains(&observer)
            || self.reported.contains(&(observer, cx.world.id(other)))
    }

    /// Returns the time since which two members could have noticed that their keys differ.
    fn since(&self, cx: &CheckContext<'_>, a: Index, b: Index) -> Option<Time> {
        let joined = cx.world.joined(a)?.max(cx.world.joined(b)?);
        let keys_changed_at =
            [a, b].map(|index| self.keys_changed_at.get(&index).copied().unwrap_or_default());
        Some(cx.world.undisturbed(a, b)?.max(joined).max(keys_changed_at[0]).max(keys_changed_at[1]))
    }
}

impl Check<CheckContext<'_>> for KeyMismatch {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice } => match notice {
                Notice::NoSharedKey { id: peer, .. }
                | Notice::UnknownKey { sender: peer, .. }
                | Notice::Unsealed { sender: peer, .. } => _ = self.reported.insert((node, *peer)),
                Notice::SeedSilent { .. } => _ = self.silent_seed_reporters.insert(node),
                _ => {}
            },
            Happening::Command { node, command: Command::SetKeyring(_) } => {
                self.keys_changed_at.insert(node, cx.at);
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let config = &cx.config.membership;
        let within = config.heal_interval + 2 * cx.bounds.period + Duration::from_secs(10);

        for (a, b) in cx.world.indices().flat_map(|a| cx.world.indices().map(move |b| (a, b))) {
            let [Some(one), Some(other)] = [a, b].map(|index| cx.node(index)) else { continue };
            if a >= b || self.since(cx, a, b).is_none_or(|since| since + within > cx.at) {
                continue;
            }

            let [one, other] = [one, other]
                .map(|node| node.keyring().map_or(KeyIds::UNSEALED, |keyring| KeyIds::new(keyring.ids())));
            if one.iter().any(|key| other.contains(key)) {
                continue;
            }

            cx.count_evaluation();
            if !self.has_reported(cx, a, b) && !self.has_reported(cx, b, a) {
                return cx
                    .fail(a, format!("shares no encryption key with {b}, and neither member reported it"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Key, Keyring};

    use super::*;
    use crate::checks::tests::fixture::Fixture;

    /// Returns a history of two members with different keys.
    fn with_different_keys(is_reported: bool) -> Fixture {
        let mut fixture = Fixture::new(2, "CF4");
        for index in 0..2_u8 {
            let keyring = Keyring::of(Key::new([index + 1; 32]).expect("the key is valid"));
            fixture.executes(index.into(), Command::SetKeyring(keyring));
        }
        fixture.joins(0).joins(1);

        if is_reported {
            let from = "10.0.0.2:7946".parse().expect("the address is valid");
            fixture.notices(0, &Notice::Unsealed { from, sender: NodeId(2) });
        }
        fixture.after_secs(1_000).ends();
        fixture
    }

    #[test]
    fn unreported_key_mismatch_is_detected() {
        with_different_keys(false).assert_violation("neither member reported it");
        with_different_keys(true).assert_passes();
    }
}
