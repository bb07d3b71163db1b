//! The serialised form of a keyring: a list of integers that contains no key material.
//!
//! The list starts with the id of each entry. Each rotation follows, as: the new key's id, its age in seconds
//! when the key file was read, the number of replaced keys, and their ids.

use alloc::vec::Vec;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ring::{KeyEntry, Keyring};
use super::rotation::Rotation;
use crate::base::key_id::KeyId;
use crate::wire::KeyIds;

impl From<Vec<KeyId>> for Keyring {
    fn from(ids: Vec<KeyId>) -> Self {
        let entry = |id| if id == KeyId::UNSEALED { KeyEntry::Unsealed } else { KeyEntry::Locked(id) };
        Self::from_entries(ids.into_iter().map(entry).collect(), Vec::new())
    }
}

impl From<Keyring> for Vec<KeyId> {
    fn from(keyring: Keyring) -> Self {
        keyring.ids().collect()
    }
}

/// The list of integers that represents a keyring.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct EncodedKeyring(Vec<u32>);

impl Serialize for Keyring {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        EncodedKeyring::from(self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Keyring {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        EncodedKeyring::deserialize(deserializer).map(Self::from)
    }
}

impl From<EncodedKeyring> for Keyring {
    fn from(EncodedKeyring(numbers): EncodedKeyring) -> Self {
        // The list holds the entry ids and then the rotations. Entry ids are distinct, so the first repeated
        // id marks the start of the rotations.
        let is_entry = |index: &usize| !numbers[..*index].contains(&numbers[*index]);
        let entry_count = (0..numbers.len()).take_while(is_entry).count();

        let mut rest = numbers[entry_count..].iter().copied();
        let mut rotations = Vec::new();
        // Each rotation stores only its age, and its start time is computed as `read_at - age`. Choose the
        // largest possible age as `read_at`, so that the subtraction cannot underflow.
        let read_at = u32::MAX.into();
        while let (Some(id), Some(age), Some(count)) = (rest.next(), rest.next(), rest.next()) {
            let replaces = KeyIds::new(rest.by_ref().take(count as usize).map(KeyId));
            rotations.push((KeyId(id), Rotation { replaces, since: read_at - u64::from(age) }));
        }

        let ids: Vec<KeyId> = numbers[..entry_count].iter().copied().map(KeyId).collect();
        Self::from(ids).with_rotations(rotations).read_at(read_at)
    }
}

impl From<&Keyring> for EncodedKeyring {
    fn from(keyring: &Keyring) -> Self {
        let mut numbers: Vec<u32> = keyring.ids().map(|id| id.0).collect();
        for (id, rotation) in keyring.rotations() {
            let age = u32::try_from(keyring.age(&rotation).as_secs()).unwrap_or(u32::MAX);
            let replaced: Vec<u32> = rotation.replaces.iter().map(|id| id.0).collect();
            let count = u32::try_from(replaced.len()).unwrap_or_default();
            numbers.extend([id.0, age, count].into_iter().chain(replaced));
        }
        Self(numbers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serialised_keyring_preserves_key_ids_and_rotation_ages() {
        for numbers in
            [&[7][..], &[7, 8, 0], &[7, 8, 0, 7, 60, 1, 8], &[7, 8, 7, 60, 2, 8, 9, 8, 90_000, 1, 9]]
        {
            assert_eq!(EncodedKeyring::from(&Keyring::from(EncodedKeyring(numbers.to_vec()))).0, numbers);
        }

        let truncated = Keyring::from(EncodedKeyring(alloc::vec![7, 7, 60]));
        assert_eq!(EncodedKeyring::from(&truncated).0, [7], "a truncated rotation is dropped");
    }
}
