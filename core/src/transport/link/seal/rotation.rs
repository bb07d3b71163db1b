//! Key rotation (rule F4): the rules for distributing new keys and retiring old keys, and the pending changes
//! to the key file.

use alloc::vec::Vec;
use core::time::Duration;

use crate::api::keyring::{Key, KeyChange, Keyring, Rotation};
use crate::base::backoff::Backoff;
use crate::base::key_id::KeyId;
use crate::base::time::Time;
use crate::wire::{KeyIds, NewKey};

/// The minimum interval between rotation checks once all members have the new keys.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The delays before the node requests a change to the key file again. The repetition needs no timer, because a
/// running node has an event in each probe interval.
const REPETITIONS: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));

/// This node's progress in key rotations.
#[derive(Clone, Debug, Default, serde::Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Rotations {
    /// When this node received its current keyring.
    loaded_at: Time,
    /// When this node next checks for members that are missing a key.
    next_check: Time,
    /// The keys that the driver should remove from the key file.
    retired: Vec<KeyId>,
    /// A new key from another member. It is not serialised, because members offer it again to a resumed node.
    #[serde(skip)]
    offered: Option<KeyChange>,
    /// When the pending changes were last requested, and the delay until their repetition. It is `None` if a
    /// change is new, and depends on `offered`, so it is not serialised either.
    #[serde(skip)]
    requested: Option<(Time, Duration)>,
}

impl Rotations {
    /// Resets the state for the keys that were just read.
    pub(super) fn reset(&mut self, now: Time) {
        *self = Self { loaded_at: now, next_check: now, ..Self::default() };
    }

    /// Returns whether it is time to check for members that are missing a key. Checks are needed only while
    /// the keyring contains a replaced key.
    pub(super) fn is_due(&self, keyring: &Keyring, now: Time) -> bool {
        now >= self.next_check && keyring.rotations().any(|(_, rotation)| replaces_any(&rotation, keyring))
    }

    /// Schedules the next rotation check.
    pub(super) fn schedule_check(&mut self, all_have_new_keys: bool, interval: Duration, now: Time) {
        self.next_check = now + if all_have_new_keys { IDLE_CHECK_INTERVAL.max(interval) } else { interval };
    }

    /// Returns the time since the new key of a rotation was generated.
    pub(super) fn age(&self, keyring: &Keyring, rotation: &Rotation, now: Time) -> Duration {
        keyring.age(rotation) + now.since(self.loaded_at)
    }

    pub(super) fn set_retired(&mut self, retired: Vec<KeyId>) {
        if retired != self.retired {
            self.retired = retired;
            self.requested = None;
        }
    }

    /// Accepts a key from another member, if it belongs in the local key file.
    pub(super) fn on_new_key(&mut self, keyring: &Keyring, new: &NewKey<'_>) {
        let Ok(key) = Key::new(*new.secret) else { return };
        if self.offered.is_none() && may_adopt(keyring, key.id(), &new.replaces) {
            let replaces = new.replaces;
            let age = Duration::from_secs(new.age.into());
            self.offered = Some(KeyChange::Add { key, replaces, age });
            self.requested = None;
        }
    }

    /// Returns whether the pending changes must be requested now, and if so schedules their repetition.
    pub(super) fn start_request(&mut self, now: Time) -> bool {
        let is_pending = self.offered.is_some() || !self.retired.is_empty();
        if !is_pending || self.requested.is_some_and(|(at, delay)| now < at + delay) {
            return false;
        }

        let previous = self.requested.map_or(Duration::ZERO, |(_, delay)| delay);
        self.requested = Some((now, REPETITIONS.after(previous)));
        true
    }

    /// Iterates over the pending changes to the key file.
    pub(super) fn changes(&self) -> impl Iterator<Item = KeyChange> {
        self.offered.iter().cloned().chain(self.retired.iter().copied().map(KeyChange::End))
    }
}

fn has_key(keyring: &Keyring, id: KeyId) -> bool {
    id != KeyId::UNSEALED && keyring.ids().any(|local| local == id)
}

fn replaces_any(rotation: &Rotation, keyring: &Keyring) -> bool {
    rotation.replaces.iter().any(|old| has_key(keyring, old))
}

/// Returns whether `accepted` contains the key `id` or a key that replaces it. A member with such keys would
/// not adopt `id`.
pub(crate) fn has_key_or_successor(keyring: &Keyring, id: KeyId, accepted: &KeyIds) -> bool {
    let is_later =
        |(later, rotation): (KeyId, Rotation)| rotation.replaces.contains(id) && accepted.contains(later);
    accepted.contains(id) || keyring.rotations().any(is_later)
}

/// Returns the new key to send to a member whose keys are `accepted`. A key qualifies if the member lacks it
/// but has a key that it replaces.
pub(crate) fn missing_key<'a>(keyring: &'a Keyring, accepted: &KeyIds) -> Option<(&'a Key, Rotation)> {
    let is_missing = |(id, rotation): &(KeyId, Rotation)| {
        !has_key_or_successor(keyring, *id, accepted)
            && rotation.replaces.iter().any(|old| accepted.contains(old) && has_key(keyring, old))
    };
    let (id, rotation) = keyring.rotations().find(is_missing)?;
    Some((keyring.key(id)?, rotation))
}

/// Returns whether a received key belongs in the key file: it replaces a local key, and no local key replaces
/// it. The file's capacity is not checked here, because the driver reports a full file.
fn may_adopt(keyring: &Keyring, new: KeyId, replaces: &KeyIds) -> bool {
    let is_replaced = keyring.rotations().any(|(_, rotation)| rotation.replaces.contains(new));
    !has_key(keyring, new) && !is_replaced && replaces.iter().any(|old| has_key(keyring, old))
}

/// Returns the local keys to retire: the keys replaced by each rotation for which `is_complete` is true.
pub(crate) fn keys_to_retire(
    keyring: &Keyring,
    is_complete: impl Fn(KeyId, &Rotation) -> bool,
) -> Vec<KeyId> {
    let mut retired: Vec<KeyId> = Vec::new();
    let retire = |rotation: Rotation, retired: &mut Vec<KeyId>| {
        let new: Vec<KeyId> = rotation.replaces.iter().filter(|id| !retired.contains(id)).collect();
        retired.extend(new);
    };

    for (id, rotation) in keyring.rotations() {
        if is_complete(id, &rotation) {
            retire(rotation, &mut retired);
        }
    }

    // Retiring a key also retires the keys that it replaced, which would otherwise be accepted forever.
    let mut index = 0;
    while let Some(old) = retired.get(index).copied() {
        for (_, rotation) in keyring.rotations().filter(|(id, _)| *id == old) {
            retire(rotation, &mut retired);
        }
        index += 1;
    }

    retired.retain(|id| has_key(keyring, *id));
    retired
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a keyring from key ids. `replaced` lists each new key with the keys that it replaces.
    fn keyring(keys: &[u32], replaced: &[(u32, &[u32])]) -> Keyring {
        let mut numbers = keys.to_vec();
        for (new, old) in replaced {
            let count = u32::try_from(old.len()).expect("the list is short");
            numbers.extend([*new, 60, count].into_iter().chain(old.iter().copied()));
        }
        postcard::from_bytes(&postcard::to_vec(&numbers).expect("serialisation succeeds"))
            .expect("the keyring is valid")
    }

    fn ids(ids: &[u32]) -> KeyIds {
        KeyIds::new(ids.iter().copied().map(KeyId))
    }

    #[test]
    fn unrelated_or_superseded_key_is_not_adopted() {
        assert!(may_adopt(&keyring(&[1], &[]), KeyId(2), &ids(&[1])));
        assert!(
            may_adopt(&keyring(&[2, 1], &[(2, &[1])]), KeyId(3), &ids(&[1])),
            "two operators have rotated"
        );
        assert!(!may_adopt(&keyring(&[1], &[]), KeyId(2), &ids(&[7])), "key 2 replaces no local key");
        assert!(!may_adopt(&keyring(&[3, 1], &[(3, &[2, 1])]), KeyId(2), &ids(&[1])), "key 3 replaces key 2");
        assert!(!may_adopt(&keyring(&[1, 0], &[]), KeyId(2), &ids(&[0])), "no key replaces `unsealed`");
    }

    // Rule F4.
    #[test]
    fn key_is_not_offered_to_a_member_that_has_its_successor() {
        let first = ids(&[1]);
        let missed = keyring(&[3, 1], &[(3, &[2, 1])]);
        assert!(!may_adopt(&missed, KeyId(2), &first), "key 3 replaces key 2");

        let ring = keyring(&[3, 2, 1], &[(3, &[2, 1]), (2, &[1])]);
        assert!(has_key_or_successor(&ring, KeyId(2), &KeyIds::new(missed.ids())));
        assert!(!has_key_or_successor(&ring, KeyId(2), &first));
    }

    #[test]
    fn retiring_a_key_also_retires_the_keys_it_replaced() {
        let ring = keyring(&[3, 2, 1], &[(3, &[2]), (2, &[1])]);
        assert_eq!(keys_to_retire(&ring, |_, _| false), []);
        assert_eq!(keys_to_retire(&ring, |id, _| id == KeyId(2)), [KeyId(1)]);
        assert_eq!(keys_to_retire(&ring, |id, _| id == KeyId(3)), [KeyId(2), KeyId(1)]);
    }
}
