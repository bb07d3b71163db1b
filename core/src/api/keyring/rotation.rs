//! Key rotations (rule F4). In a key file, a rotation is the `replaces` clause that follows a key.

use core::fmt;
use core::time::Duration;

use super::key::Key;
use super::utc::UtcTime;
use crate::base::key_id::KeyId;
use crate::wire::KeyIds;

/// A key rotation: the older keys that a new key replaces, and when the new key was generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The replaced keys.
    pub replaces: KeyIds,
    /// When the new key was generated, in seconds since 1970.
    pub since: u64,
}

impl Rotation {
    /// Parses a clause such as `replaces 81aa03ff 5f3a19c2 since 2026-03-04T18:30:00Z`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (ids, since) = text.trim().strip_prefix("replaces ")?.split_once(" since ")?;
        let UtcTime(since) = UtcTime::parse(since.trim())?;

        let parse_id =
            |text: &str| if text.len() == 8 { u32::from_str_radix(text, 16).ok().map(KeyId) } else { None };
        let mut replaces = ids.split_whitespace().map(parse_id);
        let is_valid = replaces.clone().all(|id| id.is_some_and(|id| id != KeyId::UNSEALED));
        let replaces = KeyIds::new(replaces.by_ref().flatten());
        (is_valid && replaces.iter().next().is_some()).then_some(Self { replaces, since })
    }
}

/// Formats the clause that follows the key in a key file.
impl fmt::Display for Rotation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("replaces")?;
        for id in self.replaces.iter() {
            write!(f, " {id}")?;
        }
        write!(f, " since {}", UtcTime(self.since))
    }
}

/// A change that the driver should make to the key file during a key rotation (rule F4).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyChange {
    /// Add a key that was received from another member. Put the key at the top of the file, and list the keys
    /// that it replaces.
    Add {
        /// The key.
        key: Key,
        /// The keys that it replaces.
        replaces: KeyIds,
        /// How long ago the key was generated.
        age: Duration,
    },
    /// Remove this key, because no member needs it any more.
    End(KeyId),
}

#[cfg(test)]
mod tests {
    use std::string::ToString;

    use super::*;

    #[test]
    fn only_well_formed_rotation_clauses_are_parsed() {
        let replaces = KeyIds::new([KeyId(0x81aa_03ff), KeyId(7)]);
        let rotation = Rotation { replaces, since: 1_772_649_000 };
        assert_eq!(rotation.to_string(), "replaces 81aa03ff 00000007 since 2026-03-04T18:30:00Z");
        assert_eq!(Rotation::parse(&rotation.to_string()), Some(rotation));

        for text in [
            "replaces since 2026-03-04T18:30:00Z",
            "replaces 81aa03ff",
            "replaces 00000000 since 2026-03-04T18:30:00Z",
            "replaces 81aa since 2026-03-04T18:30:00Z",
            "81aa03ff since 2026-03-04T18:30:00Z",
        ] {
            assert_eq!(Rotation::parse(text), None, "{text}");
        }
    }
}
