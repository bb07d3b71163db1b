//! How a new key comes to all members, and how the replaced ones end (rule F4): pure rules, and what the key file must still get.

use alloc::vec::Vec;
use core::time::Duration;

use crate::api::keyring::{Key, KeyChange, Keyring, Rotation};
use crate::base::key_id::KeyId;
use crate::base::time::Time;
use crate::wire::{KeyIds, NewKey};

/// The time between two looks at a group in which all have the new key.
const QUIET: Duration = Duration::from_secs(10);

/// The state of this node in a rotation.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Rotations {
    /// Since when this node has its present keys.
    since: Time,
    /// When it looks next for members that lack a key.
    next: Time,
    /// The keys that have ended here.
    ended: Vec<KeyId>,
    /// The key that a member has passed on. It is offered again to a node that goes on from serialised bytes.
    #[serde(skip)]
    offered: Option<KeyChange>,
}

impl Rotations {
    /// Resets the state for the keys that were just read.
    pub(super) fn begin(&mut self, now: Time) {
        *self = Self { since: now, next: now, ..Self::default() };
    }

    /// Whether it is time to look for members that lack a key. Nothing is to be done if no key of the file replaces another one of it.
    pub(super) fn is_due(&self, keyring: &Keyring, now: Time) -> bool {
        now >= self.next && keyring.rotations().any(|(_, rotation)| replaces_any(&rotation, keyring))
    }

    /// Notes that this node has looked.
    pub(super) fn look_again(&mut self, all_have: bool, interval: Duration, now: Time) {
        self.next = now + if all_have { QUIET.max(interval) } else { interval };
    }

    /// How long ago a key was made.
    pub(super) fn age(&self, keyring: &Keyring, rotation: &Rotation, now: Time) -> Duration {
        keyring.age(rotation) + now.since(self.since)
    }

    pub(super) fn end(&mut self, ended: Vec<KeyId>) {
        self.ended = ended;
    }

    /// Accepts a key from another member, if it belongs in the local key file.
    pub(super) fn take(&mut self, keyring: &Keyring, new: &NewKey<'_>) {
        let Ok(key) = Key::new(*new.secret) else { return };
        if self.offered.is_none() && may_take(keyring, key.id(), &new.replaces) {
            let (replaces, age) = (new.replaces, Duration::from_secs(new.age.into()));
            self.offered = Some(KeyChange::Add { key, replaces, age });
        }
    }

    /// What the key file must still get.
    pub(super) fn changes(&self) -> impl Iterator<Item = KeyChange> {
        self.offered.iter().cloned().chain(self.ended.iter().copied().map(KeyChange::End))
    }
}

fn has(keyring: &Keyring, id: KeyId) -> bool {
    id != KeyId::UNSEALED && keyring.ids().any(|held| held == id)
}

fn replaces_any(rotation: &Rotation, keyring: &Keyring) -> bool {
    rotation.replaces.iter().any(|old| has(keyring, old))
}

/// Whether a member that reads these keys has this one, or one that has replaced it: then it would not take it any more.
pub(crate) fn has_it_or_later(keyring: &Keyring, id: KeyId, reads: &KeyIds) -> bool {
    let is_later =
        |(later, rotation): (KeyId, Rotation)| rotation.replaces.contains(id) && reads.contains(later);
    reads.contains(id) || keyring.rotations().any(is_later)
}

/// The new key that a member which reads these keys is to be given: it has a replaced one, and lacks the new one.
pub(crate) fn lacks<'a>(keyring: &'a Keyring, reads: &KeyIds) -> Option<(&'a Key, Rotation)> {
    let lacks = |(id, rotation): &(KeyId, Rotation)| {
        !has_it_or_later(keyring, *id, reads)
            && rotation.replaces.iter().any(|old| reads.contains(old) && has(keyring, old))
    };
    let (id, rotation) = keyring.rotations().find(lacks)?;
    Some((keyring.key(id)?, rotation))
}

/// Whether a key that was passed on belongs in the file: it replaces one of it, and was not replaced itself. If the file has no room, the
/// driver says so.
fn may_take(keyring: &Keyring, new: KeyId, replaces: &KeyIds) -> bool {
    let is_replaced = keyring.rotations().any(|(_, rotation)| rotation.replaces.contains(new));
    !has(keyring, new) && !is_replaced && replaces.iter().any(|old| has(keyring, old))
}

/// The keys that end when nobody needs what these new ones have replaced. With a key end those that it has replaced itself: else
/// they would be read for ever.
pub(crate) fn ended(keyring: &Keyring, is_over: impl Fn(KeyId, &Rotation) -> bool) -> Vec<KeyId> {
    let mut ended: Vec<KeyId> = Vec::new();
    let end = |rotation: Rotation, ended: &mut Vec<KeyId>| {
        let new: Vec<KeyId> = rotation.replaces.iter().filter(|id| !ended.contains(id)).collect();
        ended.extend(new);
    };
    for (id, rotation) in keyring.rotations() {
        if is_over(id, &rotation) {
            end(rotation, &mut ended);
        }
    }
    let mut place = 0;
    while let Some(old) = ended.get(place).copied() {
        keyring.rotations().filter(|(id, _)| *id == old).for_each(|(_, rotation)| end(rotation, &mut ended));
        place += 1;
    }
    ended.retain(|id| has(keyring, *id));
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with these keys, of which some replace others.
    fn file(keys: &[u32], replaced: &[(u32, &[u32])]) -> Keyring {
        let mut numbers = keys.to_vec();
        for (new, old) in replaced {
            let count = u32::try_from(old.len()).expect("a few");
            numbers.extend([*new, 60, count].into_iter().chain(old.iter().copied()));
        }
        postcard::from_bytes(&postcard::to_allocvec(&numbers).expect("plain data")).expect("a keyring")
    }

    fn ids(ids: &[u32]) -> KeyIds {
        KeyIds::new(ids.iter().copied().map(KeyId))
    }

    #[test]
    fn a_new_key_is_taken_by_who_has_a_replaced_one_and_no_later_one() {
        assert!(may_take(&file(&[1], &[]), KeyId(2), &ids(&[1])));
        assert!(may_take(&file(&[2, 1], &[(2, &[1])]), KeyId(3), &ids(&[1])), "two operators have rotated");
        assert!(!may_take(&file(&[1], &[]), KeyId(2), &ids(&[7])), "it replaces none of the local keys");
        assert!(!may_take(&file(&[3, 1], &[(3, &[2, 1])]), KeyId(2), &ids(&[1])), "it was replaced, too");
        assert!(!may_take(&file(&[1, 0], &[]), KeyId(2), &ids(&[0])), "no key replaces `unsealed`");
    }

    // Rule F4.
    #[test]
    fn nobody_is_given_a_key_that_it_would_not_take() {
        let (first, missed) = (ids(&[1]), file(&[3, 1], &[(3, &[2, 1])]));
        assert!(!may_take(&missed, KeyId(2), &first), "its last key has replaced that one");
        let ring = file(&[3, 2, 1], &[(3, &[2, 1]), (2, &[1])]);
        assert!(has_it_or_later(&ring, KeyId(2), &KeyIds::new(missed.ids())));
        assert!(!has_it_or_later(&ring, KeyId(2), &first));
    }

    #[test]
    fn with_a_key_end_those_that_it_has_replaced() {
        let ring = file(&[3, 2, 1], &[(3, &[2]), (2, &[1])]);
        assert_eq!(ended(&ring, |_, _| false), []);
        assert_eq!(ended(&ring, |id, _| id == KeyId(2)), [KeyId(1)]);
        assert_eq!(ended(&ring, |id, _| id == KeyId(3)), [KeyId(2), KeyId(1)]);
    }
}
