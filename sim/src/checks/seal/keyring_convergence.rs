//! CF3: all members eventually have the newest key, and no key that was replaced long ago (rule F4).

use bruit_core::KeyId;
use bruit_core::limits::ENDS_KEYS_AFTER;
use core::time::Duration;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Violation, unix_secs};

/// The time for a new key to reach all members of an undisturbed cluster. The number of members with the key
/// doubles every two seconds.
const KEY_SPREAD_TIME: Duration = Duration::from_secs(60);
/// The time for a replaced key to be retired. It includes a margin, because members check for expired keys
/// every ten seconds.
const KEY_RETIREMENT_TIME: Duration = Duration::from_secs(ENDS_KEYS_AFTER.as_secs() + 30);

/// Checks that a new key reaches all members (CF3). The check runs at the end of the run, for members that
/// have been undisturbed for a minute.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyringConvergence;

impl Check<CheckContext<'_>> for KeyringConvergence {
    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if !cx.world.is_fully_connected() {
            return Ok(());
        }
        let Some(stable_since) = cx.world.stable_since() else { return Ok(()) };

        let since = |index: Index| cx.world.joined(index).map(|joined| joined.max(stable_since));
        let is_stable = |index: &Index| since(*index).is_some_and(|since| since + KEY_SPREAD_TIME < cx.at);
        let members: Vec<Index> = cx.world.indices().filter(is_stable).collect();

        for index in &members {
            let keyring = cx.node(*index).and_then(|node| node.keyring());
            for (new, rotation) in keyring.into_iter().flat_map(|keyring| keyring.rotations()) {
                cx.count_evaluation();
                if let Some(other) = members.iter().find(|other| is_missing_key(cx, **other, new)) {
                    return cx.fail(*other, format!("is missing the new key {new} of {index}"));
                }

                let age = Duration::from_secs(unix_secs(cx.at).saturating_sub(rotation.since));
                let must_be_retired = age > cx.config.membership.forget_after + KEY_RETIREMENT_TIME
                    && members.len() > 1
                    && members.iter().all(|member| {
                        since(*member)
                            .is_some_and(|since| since + KEY_SPREAD_TIME + KEY_RETIREMENT_TIME < cx.at)
                    });
                let is_overdue = |old: &KeyId| must_be_retired && can_decrypt(cx, *index, *old) == Some(true);
                if let Some(old) = rotation.replaces.iter().find(is_overdue) {
                    return cx.fail(*index, format!("the key {old} was replaced, but is still accepted"));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a member has neither this key nor its replacement. A member may skip an intermediate key.
fn is_missing_key(cx: &CheckContext<'_>, index: Index, key: KeyId) -> bool {
    let keyring = cx.node(index).and_then(|node| node.keyring());
    let has_later = || keyring?.rotations().find(|(_, rotation)| rotation.replaces.contains(key));
    can_decrypt(cx, index, key) == Some(false) && has_later().is_none()
}

/// Returns whether a member can decrypt with this key, or `None` if it has no keyring.
fn can_decrypt(cx: &CheckContext<'_>, index: Index, key: KeyId) -> Option<bool> {
    cx.node(index)?.keyring().map(|keyring| keyring.ids().any(|id| id == key))
}

#[cfg(test)]
mod tests {
    use bruit_core::wire::KeyIds;
    use bruit_core::{Command, Key, KeyChange, Keyring, Time};

    use super::*;
    use crate::checks::tests::fixture::{Fixture, config};

    fn key(byte: u8) -> Key {
        Key::new([byte; 32]).expect("the key is valid")
    }

    /// Runs a history in which the first of two members has rotated its key. `both_have_new_key` selects whether the
    /// second member also has the new key.
    fn after_rotation(both_have_new_key: bool, after: Duration) -> Fixture {
        let old = key(1).reveal();
        let replaces = KeyIds::new([key(1).id()]);
        let new = KeyChange::Add { key: key(2), replaces, age: Duration::ZERO }
            .apply_to(&old, unix_secs(Time::ZERO));

        let mut fixture = Fixture::new(2, "CF3");
        for (index, text) in [&new, if both_have_new_key { &new } else { &old }].into_iter().enumerate() {
            let keyring: Keyring = text.parse().expect("the key file is valid");
            fixture
                .executes(index, Command::SetKeyring(keyring))
                .executes(index, Command::Join { seeds: Vec::new() });
        }
        fixture.joins(0).joins(1).after(after).ends();
        fixture
    }

    #[test]
    fn member_without_the_new_key_is_detected() {
        after_rotation(false, Duration::from_secs(61)).assert_violation("is missing the new key");
    }

    #[test]
    fn replaced_key_that_is_never_retired_is_detected() {
        after_rotation(true, config().membership.forget_after + Duration::from_secs(800))
            .assert_violation("is still accepted");
        after_rotation(true, Duration::from_secs(800)).assert_passes();
    }
}
