//! Datagram corruption: a flipped bit, truncation, appended bytes, or delivery to the wrong address.

use crate::base::{Random, scale};

/// A way to corrupt a datagram. Each variant holds a random number that selects the details, such as which
/// bit to flip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    Flip(u64),
    Truncate(u64),
    Extend(u64),
    Misdeliver(u64),
}

const EXTENSION_MAX: u64 = 16;

impl Damage {
    pub(super) fn draw(ppm: u32, random: &mut Random) -> Option<Self> {
        if !random.chance(ppm) {
            return None;
        }

        let kind = random.below(4);
        let entropy = random.next_u64();
        Some(match kind {
            0 => Self::Flip(entropy),
            1 => Self::Truncate(entropy),
            2 => Self::Extend(entropy),
            _ => Self::Misdeliver(entropy),
        })
    }

    /// Corrupts the bytes. `Misdeliver` leaves them unchanged, because the caller changes the destination
    /// instead.
    pub(crate) fn apply(self, bytes: &mut Vec<u8>) {
        let position = |entropy, len: usize| {
            usize::try_from(scale(entropy, len as u64)).expect("the position is below the length")
        };
        match self {
            Self::Flip(entropy) if !bytes.is_empty() => {
                let bit = position(entropy, bytes.len() * 8);
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
            Self::Truncate(entropy) => bytes.truncate(position(entropy, bytes.len())),
            Self::Extend(entropy) => {
                let extra =
                    position(entropy, usize::try_from(EXTENSION_MAX).expect("the limit fits in a usize")) + 1;
                bytes.extend(entropy.to_le_bytes().iter().cycle().take(extra));
            }
            Self::Flip(_) | Self::Misdeliver(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_damage_kind_has_the_expected_effect() {
        let original = vec![7; 20];
        let damaged = |damage: Damage| {
            let mut bytes = original.clone();
            damage.apply(&mut bytes);
            bytes
        };

        let flipped = damaged(Damage::Flip(u64::MAX / 3));
        assert_eq!(original.iter().zip(&flipped).map(|(a, b)| (a ^ b).count_ones()).sum::<u32>(), 1);
        assert!(damaged(Damage::Truncate(u64::MAX)).len() < 20);
        assert!((21..=36).contains(&damaged(Damage::Extend(u64::MAX)).len()));
        assert_eq!(damaged(Damage::Misdeliver(1)), original);
        Damage::Flip(1).apply(&mut Vec::new());
    }
}
