//! CF3: all members eventually have the newest key, and no key that was replaced long ago (rule F4).

use bruit_core::KeyId;
use bruit_core::limits::ENDS_KEYS_AFTER;
use core::time::Duration;

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation, calendar};

/// A new key needs at most so long in a group that nothing disturbs: the members that have it double in two seconds.
const SPREADS_WITHIN: Duration = Duration::from_secs(60);
/// A member looks every ten seconds whether a key ends.
const ENDS_WITHIN: Duration = Duration::from_secs(ENDS_KEYS_AFTER.as_secs() + 30);

/// CF3: checked at the end of the run, for members that have been undisturbed for a minute.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyringConvergence;

impl Check<CheckContext<'_>> for KeyringConvergence {
    fn observe(&mut self, _: &Happening<'_>, _: &CheckContext<'_>) -> Result<(), Violation> {
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(calm) = scene.world.calm().filter(|_| scene.world.is_whole()) else { return Ok(()) };
        let since = |index: Index| scene.world.joined(index).map(|joined| joined.max(calm));
        let is_settled = |index: &Index| since(*index).is_some_and(|since| since + SPREADS_WITHIN < scene.at);
        let members: Vec<Index> = scene.world.indices().filter(is_settled).collect();
        for index in &members {
            let keyring = scene.node(*index).and_then(|node| node.keyring());
            for (new, rotation) in keyring.into_iter().flat_map(|keyring| keyring.rotations()) {
                scene.judges();
                if let Some(other) = members.iter().find(|other| lacks(scene, **other, new)) {
                    return Err(scene.violation(*other, format!("is missing the new key {new} of {index}")));
                }
                let age = Duration::from_secs(calendar(scene.at).saturating_sub(rotation.since));
                let is_over = age > scene.config.membership.forget_after + ENDS_WITHIN
                    && members.len() > 1
                    && members.iter().all(|member| {
                        since(*member).is_some_and(|since| since + SPREADS_WITHIN + ENDS_WITHIN < scene.at)
                    });
                let stays = |old: &KeyId| is_over && reads(scene, *index, *old) == Some(true);
                if let Some(old) = rotation.replaces.iter().find(stays) {
                    return Err(
                        scene.violation(*index, format!("the key {old} was replaced, but is still accepted"))
                    );
                }
            }
        }
        Ok(())
    }
}

/// Whether a member has neither a key nor a later one that has replaced it. It may have missed the one between.
fn lacks(scene: &CheckContext<'_>, index: Index, key: KeyId) -> bool {
    let keyring = scene.node(index).and_then(|node| node.keyring());
    let has_later = || keyring?.rotations().find(|(_, rotation)| rotation.replaces.contains(key));
    reads(scene, index, key) == Some(false) && has_later().is_none()
}

/// Whether a member reads what is encrypted under a key; `None` if it has no keys.
fn reads(scene: &CheckContext<'_>, index: Index, key: KeyId) -> Option<bool> {
    scene.node(index)?.keyring().map(|keyring| keyring.ids().any(|id| id == key))
}

#[cfg(test)]
mod tests {
    use bruit_core::wire::KeyIds;
    use bruit_core::{Command, Event, Key, KeyChange, Keyring, Time};

    use super::*;
    use crate::checks::fixture::{Fixture, config, node};

    fn key(byte: u8) -> Key {
        Key::new([byte; 32]).expect("a key")
    }

    /// Two members: the first one has a key that replaces the first one, the other one has it or not.
    fn ends(has_both: bool, after: Duration) -> Fixture {
        let old = key(1).reveal();
        let replaces = KeyIds::new([key(1).id()]);
        let new = KeyChange::Add { key: key(2), replaces, age: Duration::ZERO }
            .apply_to(&old, calendar(Time::ZERO));
        let mut fixture = Fixture::new(2, "CF3");
        for (index, text) in [&new, if has_both { &new } else { &old }].into_iter().enumerate() {
            let mut inside = node(index as u64 + 1, 1, config());
            let keyring: Keyring = text.parse().expect("a keyring");
            inside.handle(Event::Command(Command::SetKeyring(keyring)), Time::ZERO);
            inside.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
            fixture.becomes(index, inside);
        }
        fixture.joins(0).joins(1).after(after).ends();
        fixture
    }

    #[test]
    fn a_member_that_never_gets_a_new_key_is_found() {
        ends(false, Duration::from_secs(61)).fires("is missing the new key");
    }

    #[test]
    fn a_replaced_key_that_never_ends_is_found() {
        ends(true, config().membership.forget_after + Duration::from_secs(800)).fires("is still accepted");
        ends(true, Duration::from_secs(800)).is_silent();
    }
}
