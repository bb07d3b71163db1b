//! The record extension in which the author of a first or forced roster confirms it for others (rule E33).

use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Put as _;
use super::sizes::{FOUNDER_BYTES, FOUNDERS_MAX};

pub(super) const FOUNDERS_TAG: u8 = 4;

/// The processes of the voters that were running when a roster was created or forced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Founders {
    boot_prefixes: Vec<u8>,
}

impl Founders {
    /// The number of processes that fit into the record. With the author, they are a majority of 19 voters.
    pub(crate) const MAX: usize = FOUNDERS_MAX;

    pub(crate) fn of(boots: impl Iterator<Item = u64>) -> Self {
        let prefixes =
            boots.take(Self::MAX).flat_map(|boot| boot.to_le_bytes().into_iter().take(FOUNDER_BYTES));
        Self { boot_prefixes: prefixes.collect() }
    }

    /// Decodes the value of an extension.
    pub(crate) fn read(value: &[u8]) -> Self {
        let prefixes = value.as_chunks::<FOUNDER_BYTES>().0.iter().take(Self::MAX);
        Self { boot_prefixes: prefixes.flatten().copied().collect() }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.boot_prefixes
    }

    pub(crate) fn lists(&self, boot: u64) -> bool {
        self.boot_prefixes
            .as_chunks::<FOUNDER_BYTES>()
            .0
            .iter()
            .any(|prefix| boot.to_le_bytes().starts_with(prefix))
    }

    pub(crate) fn intersects(&self, other: &Self) -> bool {
        let is_listed =
            |prefix| other.boot_prefixes.as_chunks::<FOUNDER_BYTES>().0.iter().any(|listed| listed == prefix);
        self.boot_prefixes.as_chunks::<FOUNDER_BYTES>().0.iter().any(is_listed)
    }

    pub(crate) fn append_to(&self, record: &mut Vec<u8>) {
        if !self.boot_prefixes.is_empty() {
            record.put_u8(FOUNDERS_TAG);
            record.put_u8(u8::try_from(self.boot_prefixes.len()).expect("the number of founders is bounded"));
            record.put(&self.boot_prefixes);
        }
    }
}
