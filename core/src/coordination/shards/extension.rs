//! The extension of a participant's record. It contains the failure history (rule H8).
//!
//! ```text
//! flags u8  failures u8  [inherited boot u64]  crashes u8  (id u64  boot u64  failures u8)…    (big-endian)
//! ```
//!
//! Unknown flags and further bytes are ignored, so that a later release can advertise more.

use alloc::vec;
use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;

/// The number of crashes that a member remembers for each set. It forgets the oldest first.
pub(super) const CRASHES_MAX: usize = 8;

const BACKING_OFF_FLAG: u8 = 1;
const HAS_INHERITED_FLAG: u8 = 2;

/// A process that had a weight in the set, and ended without leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Crash {
    pub(super) id: NodeId,
    pub(super) boot: u64,
    /// The number of consecutive failures, including this one.
    pub(super) failures: u8,
}

/// The failure history that a participant publishes about itself and other members (rule H8).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Extension {
    pub(super) is_backing_off: bool,
    pub(super) failures: u8,
    /// The boot of the crashed process whose failures this process has inherited.
    pub(super) inherited: Option<u64>,
    /// The crashes whose failure counts no replacement process has taken over yet.
    pub(super) crashes: Vec<Crash>,
}

impl Extension {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![if self.is_backing_off { BACKING_OFF_FLAG } else { 0 }, self.failures];
        if let Some(boot) = self.inherited {
            bytes[0] |= HAS_INHERITED_FLAG;
            bytes.extend(boot.to_be_bytes());
        }

        bytes.push(u8::try_from(self.crashes.len()).expect("the crashes are bounded"));
        for crash in &self.crashes {
            bytes.extend(crash.id.0.to_be_bytes());
            bytes.extend(crash.boot.to_be_bytes());
            bytes.push(crash.failures);
        }
        bytes
    }

    /// Returns `None` if the extension is missing or truncated.
    pub(super) fn decode(mut bytes: impl Iterator<Item = u8>) -> Option<Self> {
        let flags = bytes.next()?;
        let failures = bytes.next()?;
        let inherited = if flags & HAS_INHERITED_FLAG == 0 { None } else { Some(read_u64(&mut bytes)?) };

        let mut crashes = Vec::new();
        for _ in 0..usize::from(bytes.next()?).min(CRASHES_MAX) {
            let id = NodeId(read_u64(&mut bytes)?);
            let boot = read_u64(&mut bytes)?;
            crashes.push(Crash { id, boot, failures: bytes.next()? });
        }
        Some(Self { is_backing_off: flags & BACKING_OFF_FLAG != 0, failures, inherited, crashes })
    }
}

fn read_u64(bytes: &mut impl Iterator<Item = u8>) -> Option<u64> {
    (0..8).try_fold(0, |number, _| Some(number << 8 | u64::from(bytes.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_matches_golden_bytes() {
        let crashes = vec![Crash { id: NodeId(5), boot: 6, failures: 7 }];
        let extension = Extension { is_backing_off: true, failures: 2, inherited: Some(4), crashes };
        let bytes = extension.encode();
        let be_bytes = u64::to_be_bytes;
        assert_eq!(bytes, [&[3, 2][..], &be_bytes(4), &[1], &be_bytes(5), &be_bytes(6), &[7]].concat());

        assert!((0..bytes.len()).all(|len| Extension::decode(bytes[..len].iter().copied()).is_none()));
        assert_eq!(Extension::decode(bytes.into_iter().chain([9])), Some(extension));
    }
}
