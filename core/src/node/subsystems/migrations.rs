//! Converts slots that earlier releases have stored to the present formats, before any subsystem reads them.
//!
//! Only pure conversions of bytes belong here. They are not written back, so each start repeats them until the
//! subsystem next writes its slot. What a missing slot or value implies is a rule of its subsystem:
//!
//! | Stored state | Rule |
//! |---|---|
//! | A roster without `life.slot` | `Generation::derived_from` |
//! | A roster without `lease.slot` | `StoredLease::restore` |
//! | A forced roster without a stored use of the registers | `RegisterUse::implied_by` |
//! | A snapshot in place of a lost table | `Replica::drop_placeholder` |
//! | A table without an id | `Table::id` |
//! | Changes in `kv-recent.slot`, `kv-latest.slot` and `map-recent.slot` | `Kv::restore`, `MapFiles::add_changes` |

use alloc::vec::Vec;

use crate::api::boot::Boot;
use crate::base::id::Slot;

/// The length of `lease.slot` up to 0.1.7: the lease and the drift.
const LEASE_SETTINGS_BYTES: usize = 8 + 4;
/// The voters for which the history is complete follow the settings. Zeros mean that it is incomplete.
const INCOMPLETE_HISTORY: [u8; 16] = [0; 16];

/// Converts all restored slots. A slot in a present format is left as it is.
pub(super) fn migrate(boot: &mut Boot) {
    if let Some(converted) = boot.slot(Slot::Lease).and_then(lease_with_history) {
        boot.set_slot(Slot::Lease, Some(converted));
    }
}

/// Returns the present form of a `lease.slot` that contains only the settings.
fn lease_with_history(stored: &[u8]) -> Option<Vec<u8>> {
    (stored.len() == LEASE_SETTINGS_BYTES).then(|| [stored, &INCOMPLETE_HISTORY].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::lan::boot;

    fn migrated_lease(stored: &[u8]) -> Vec<u8> {
        let mut boot = boot(1, 1).with_slots([(Slot::Lease, stored.to_vec())]);
        migrate(&mut boot);
        boot.slot(Slot::Lease).expect("the slot stays").to_vec()
    }

    #[test]
    fn only_a_lease_without_a_history_is_converted() {
        assert_eq!(migrated_lease(&[7; 12]), [&[7; 12][..], &[0; 16]].concat());
        for len in [0, 11, 28, 40] {
            assert_eq!(migrated_lease(&vec![7; len]), vec![7; len]);
        }
    }

    #[test]
    fn node_without_a_disk_gets_none() {
        let mut boot = boot(1, 1);
        migrate(&mut boot);
        assert!(!boot.has_disk());
    }
}
