//! The keys that a syncing member has only because somebody has written them meanwhile (rule D18).
//!
//! A few of them land in every range. They do not show that the range has been fetched, so a pass still requests it
//! whole, and receives them twice.

use serde::Serialize;

use crate::base::key::Key;
use crate::base::sorted::SortedSet;
use crate::data::kv::table::{Table, id_of};
use crate::transport::reconcile::{Fingerprints, position};
use crate::wire::{KeyRange, KvEntries};

/// Further keys are not recorded, so their ranges are compared instead.
const KEYS_MAX: usize = 131_072;

/// The positions of the keys that no response has contained.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::kv) struct StreamedKeys(SortedSet<u64>);

impl StreamedKeys {
    pub(in crate::data::kv) const fn new() -> Self {
        Self(SortedSet::new())
    }

    /// Records received entries, before they are merged into the table.
    pub(in crate::data::kv) fn on_entries(
        &mut self,
        entries: KvEntries<'_>,
        is_response: bool,
        table: &Table,
    ) {
        if is_response && self.0.is_empty() {
            return;
        }

        for item in entries.iter() {
            let at = position(id_of(&Key::from(item.key)));
            if is_response {
                self.0.remove(&at);
            } else if self.0.len() < KEYS_MAX && table.get(item.key).is_none() {
                self.0.insert(at);
            }
        }
    }

    /// Whether this node has no other keys in a range.
    pub(super) fn covers(&self, range: KeyRange, tree: &impl Fingerprints) -> bool {
        tree.items(range).all(|(id, _)| self.0.contains(&position(id)))
    }
}
