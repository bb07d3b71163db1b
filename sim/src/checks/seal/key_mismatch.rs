//! CF4: if two members cannot communicate because they share no key, one of them reports it (rule F3).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::wire::KeyIds;
use bruit_core::{Command, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CF4: checked at the end of the run, for members that have run undisturbed with their current keys for long
/// enough.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyMismatch {
    /// Who was told of which member.
    told: BTreeSet<(Index, NodeId)>,
    /// Who was told that a seed is silent.
    alone: BTreeSet<Index>,
    /// When a process has got its present keys.
    changed: BTreeMap<Index, Time>,
}

impl KeyMismatch {
    fn is_told(&self, scene: &CheckContext<'_>, observer: Index, other: Index) -> bool {
        self.alone.contains(&observer) || self.told.contains(&(observer, scene.world.id(other)))
    }

    /// Since when two members could have told each other of their keys.
    fn since(&self, scene: &CheckContext<'_>, a: Index, b: Index) -> Option<Time> {
        let joined = scene.world.joined(a)?.max(scene.world.joined(b)?);
        let changed = [a, b].map(|index| self.changed.get(&index).copied().unwrap_or_default());
        Some(scene.world.undisturbed(a, b)?.max(joined).max(changed[0]).max(changed[1]))
    }
}

impl Check<CheckContext<'_>> for KeyMismatch {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice } => match notice {
                Notice::NoSharedKey { id: of, .. }
                | Notice::UnknownKey { sender: of, .. }
                | Notice::Unsealed { sender: of, .. } => _ = self.told.insert((node, *of)),
                Notice::SeedSilent { .. } => _ = self.alone.insert(node),
                _ => {}
            },
            Happening::Command { node, command: Command::SetKeyring(_) } => {
                self.changed.insert(node, scene.at);
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let config = &scene.config.membership;
        let within = config.heal_interval + 2 * scene.bounds.period + Duration::from_secs(10);
        for (a, b) in scene.world.indices().flat_map(|a| scene.world.indices().map(move |b| (a, b))) {
            let [Some(one), Some(other)] = [a, b].map(|index| scene.node(index)) else { continue };
            if a >= b || self.since(scene, a, b).is_none_or(|since| since + within > scene.at) {
                continue;
            }
            let [one, other] = [one, other]
                .map(|node| node.keyring().map_or(KeyIds::UNSEALED, |keyring| KeyIds::new(keyring.ids())));
            if one.iter().any(|key| other.contains(key)) {
                continue;
            }
            scene.judges();
            if !self.is_told(scene, a, b) && !self.is_told(scene, b, a) {
                return Err(scene.violation(
                    a,
                    format!("shares no encryption key with {b}, and neither member reported it"),
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Event, Key, Keyring};

    use super::*;
    use crate::checks::fixture::{Fixture, config, node};

    /// Two members, each with a key of its own.
    fn apart(is_told: bool) -> Fixture {
        let mut fixture = Fixture::new(2, "CF4");
        for index in 0..2_u8 {
            let mut inside = node(u64::from(index) + 1, 1, config());
            let keyring = Keyring::of(Key::new([index + 1; 32]).expect("a key"));
            inside.handle(Event::Command(Command::SetKeyring(keyring)), Time::ZERO);
            fixture.becomes(index.into(), inside);
        }
        fixture.joins(0).joins(1);
        if is_told {
            let (from, sender) = ("10.0.0.2:7946".parse().expect("an address"), NodeId(2));
            fixture.sees(&Happening::Notice { node: Index(0), notice: &Notice::Unsealed { from, sender } });
        }
        fixture.after(Duration::from_secs(1_000)).ends();
        fixture
    }

    #[test]
    fn two_members_without_a_shared_key_of_which_nobody_is_told_are_found() {
        apart(false).fires("neither member reported it");
        apart(true).is_silent();
    }
}
