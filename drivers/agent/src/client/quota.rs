//! Decides whether an import fits into the KV store or the registers, and orders its writes so that it does.

use std::collections::BTreeMap;

use bruit::core::registers::{bytes_against_quota, is_record};

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::protocol::maps::WriteView;

/// The store that receives an import.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    Kv,
    Registers,
}

impl Target {
    /// Returns the size that an entry counts against the quota.
    pub(super) fn entry_bytes(self, key: &str, value: Option<&Bytes>) -> usize {
        let overhead = match self {
            Self::Kv => bruit::core::KV_ENTRY_BYTES,
            Self::Registers => bruit::core::registers::ROW_BYTES,
        };
        overhead + key.len() + value.and_then(Bytes::to_vec).map_or(0, |value| value.len())
    }

    pub(super) fn write_bytes(self, write: &WriteView) -> usize {
        self.entry_bytes(&write.key, write.value.bytes())
    }

    /// Returns how much of these entries, each with its size, counts against the quota.
    fn bytes_against_quota(self, sizes: &BTreeMap<String, usize>) -> usize {
        let bytes = sizes.values().sum();
        match self {
            Self::Kv => bytes,
            Self::Registers => {
                let records = sizes.iter().filter(|(key, _)| is_record(key));
                bytes_against_quota(bytes, records.map(|(_, size)| size).sum())
            }
        }
    }

    pub(super) const fn setting(self) -> &'static str {
        match self {
            Self::Kv => "store.quota_bytes",
            Self::Registers => "registers.quota_bytes",
        }
    }
}

/// A store's size limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota {
    pub(super) target: Target,
    pub(super) bytes: usize,
}

impl Quota {
    /// Splits an import into two phases: the writes that need no more space, and then the others. In this
    /// order, no write exceeds the quota. `stored` has all current entries.
    pub(super) fn plan<'a>(
        self,
        writes: Vec<WriteView>,
        stored: impl Iterator<Item = (&'a str, Option<&'a Bytes>)>,
    ) -> Result<[Vec<WriteView>; 2], Failure> {
        let sizes = stored.map(|(key, value)| (key.to_owned(), self.target.entry_bytes(key, value)));
        self.plan_for_sizes(writes, sizes.collect())
    }

    /// Like [`plan`](Self::plan), given the size of each current entry.
    pub(super) fn plan_for_sizes(
        self,
        writes: Vec<WriteView>,
        mut sizes: BTreeMap<String, usize>,
    ) -> Result<[Vec<WriteView>; 2], Failure> {
        let before = self.target.bytes_against_quota(&sizes);
        let mut fitting = Vec::new();
        let mut growing = Vec::new();

        for write in writes {
            let old = sizes.get(write.key.as_str()).copied().unwrap_or(0);
            let is_skipped = write.expect.is_some() && old > 0;
            let new = if is_skipped { old } else { self.target.write_bytes(&write) };

            sizes.insert(write.key.clone(), new);
            if new > old { growing.push(write) } else { fitting.push(write) }
        }

        // A store that is already over its quota still accepts writes that need no more space.
        let after = self.target.bytes_against_quota(&sizes);
        if after > self.bytes && !growing.is_empty() {
            return Err(Failure::Refused(format!(
                "import too large: the {before} stored bytes would become {after}, and {} is {}; nothing was \
                 written; delete keys, or import fewer",
                self.target.setting(),
                self.bytes
            )));
        }
        Ok([fitting, growing])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_of_full_registers_fits_with_its_schedules() {
        let write = |key: &str| WriteView {
            key: key.to_owned(),
            value: None.into(),
            ttl_ms: None,
            expect: None,
            if_changed: false,
            ..WriteView::default()
        };
        let quota = Quota { target: Target::Registers, bytes: Target::Registers.write_bytes(&write("data")) };
        let fits = |other| quota.plan(vec![write("data"), write(other)], std::iter::empty()).is_ok();

        assert!(fits("bruit.schedule/job"));
        assert!(!fits("bruit.other/job"));
    }
}
