//! An ordered index of the member table, used for lookups and for the range scans of reconciliation.
//!
//! A key's home cell is proportional to its value. An entry is stored in its home cell, or in the first cell
//! after the entries that precede it, so the array is sorted and has gaps. With four bytes per member, it
//! supports lookups, insertions that move few entries, and range scans. It is fastest when keys are evenly
//! distributed, which always holds for the *position* of an id.

use alloc::vec::Vec;
use core::marker::PhantomData;

use serde::Serialize;

use super::rows::Rows;
use super::{LARGE_TABLE_LEN, capacity_for, grow};
use crate::base::id::NodeId;
use crate::transport::reconcile::position;

/// The number of low bits in a cell that hold the entry's row number.
///
/// The high bits hold the entry's *displacement*: the distance from its key's ideal position to the end of
/// the cell, in fractions of a cell. A search compares displacements instead of keys, because reading each
/// key would cost a cache miss.
const ROW_BITS: u32 = 22;
const ROW_MASK: u32 = (1 << ROW_BITS) - 1;
const STEPS_PER_CELL: usize = 16;
/// The largest distance from a key's ideal position that a cell can store. Larger distances saturate.
const DISPLACEMENT_MAX: usize = (u32::MAX >> ROW_BITS) as usize;
/// The value of an empty cell. No entry has a displacement of 0, so an empty cell sorts after all keys.
const EMPTY: u32 = 0;
/// The number of cells that a lookup scans linearly before it switches to exponential search. This bounds the
/// cost if a peer chooses ids with the same home cell.
const LINEAR_SCAN_MAX: usize = 16;
/// The number of extra cells, which keep a small table sparse and fast.
const CELLS_MIN: usize = 64;

/// The sort key of an index. Different ids have different keys.
pub(super) trait Key {
    /// The maximum number of cells per entry when the index grows because of clustering.
    const CELLS_PER_ENTRY_MAX: usize;
    /// Whether all keys may be small, so that they must be scaled to cover the index.
    const MAY_BE_SMALL: bool;

    fn of(id: NodeId) -> u64;
}

/// Orders entries by their position in the key space of reconciliation. A joining member receives one range
/// of positions at a time, so its entries crowd together until the index has reached its full size.
#[derive(Clone, Debug, Default)]
pub(super) struct ByPosition;

impl Key for ByPosition {
    const CELLS_PER_ENTRY_MAX: usize = 16;
    const MAY_BE_SMALL: bool = false;

    #[inline(always)]
    fn of(id: NodeId) -> u64 {
        position(id)
    }
}

/// Orders by id. Ids are hashes of names, or are numbered from 1.
#[derive(Clone, Debug, Default)]
pub(super) struct ById;

impl Key for ById {
    const CELLS_PER_ENTRY_MAX: usize = 1;
    const MAY_BE_SMALL: bool = true;

    #[inline(always)]
    fn of(id: NodeId) -> u64 {
        id.0
    }
}

/// Table rows sorted by key.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct OrderedIndex<K> {
    /// The cells that keys map to directly, followed by overflow cells for entries that were displaced past
    /// the end.
    cells: Vec<u32>,
    /// The number of home cells, which are the cells that keys map to directly.
    home_cells: usize,
    /// The factor by which small keys are scaled. No stored key overflows when multiplied by it.
    scale: u64,
    len: usize,
    #[serde(skip)]
    key: PhantomData<K>,
}

/// Packs a row number and its distance from its ideal position (`displacement`) into a cell.
#[expect(clippy::cast_possible_truncation, reason = "the maximum displacement fits")]
#[inline(always)]
fn cell(displacement: usize, row: u32) -> u32 {
    (displacement.min(DISPLACEMENT_MAX) as u32) << ROW_BITS | row
}

/// Returns the distance from a key's ideal position `ideal_position` to the end of cell `at`, in fractions of
/// a cell.
#[inline(always)]
const fn displacement(ideal_position: usize, at: usize) -> usize {
    (at + 1) * STEPS_PER_CELL - ideal_position
}

/// Returns the rows of the occupied cells.
fn occupied_rows(cells: &[u32]) -> impl DoubleEndedIterator<Item = u32> {
    cells.iter().filter(|cell| **cell != EMPTY).map(|cell| cell & ROW_MASK)
}

impl<K: Key> OrderedIndex<K> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns a key's ideal position in the index, in fractions of a cell.
    #[inline(always)]
    fn ideal_position(&self, key: u64) -> usize {
        let key = if K::MAY_BE_SMALL { key.saturating_mul(self.scale) } else { key };
        let share = u128::from(key) * (self.home_cells * STEPS_PER_CELL) as u128;
        usize::try_from(share >> 64).expect("below the number of steps")
    }

    /// Returns the ideal position of a row's key in the index.
    fn ideal_position_of(&self, row: u32, rows: &Rows) -> usize {
        self.ideal_position(K::of(rows.head(row).id))
    }

    /// Returns the row of the entry with this id.
    pub(super) fn find(&self, id: NodeId, rows: &Rows) -> Option<u32> {
        let ideal_position = self.ideal_position(K::of(id));
        let mut wanted = cell(STEPS_PER_CELL - ideal_position % STEPS_PER_CELL, 0);

        for stored in self.cells.get(ideal_position / STEPS_PER_CELL..)? {
            // If the stored entry has the same ideal position as `id`, the high bits cancel and the row
            // number remains. An underflow means that the scan has passed the place where `id` would be.
            let row = stored.checked_sub(wanted)?;
            if row <= ROW_MASK || wanted > cell(LINEAR_SCAN_MAX * STEPS_PER_CELL, 0) {
                return if row <= ROW_MASK && rows.has(row, id) {
                    Some(row)
                } else {
                    self.find_clustered(id, rows)
                };
            }
            wanted += cell(STEPS_PER_CELL, 0);
        }
        None
    }

    /// Returns the content of the cell at which a search for `id` starts.
    #[inline(always)]
    pub(super) fn home(&self, id: NodeId) -> u32 {
        self.cells.get(self.ideal_position(K::of(id)) / STEPS_PER_CELL).copied().unwrap_or(EMPTY)
    }

    /// Returns the first row that [`find`](Self::find) would read for this id.
    #[inline(always)]
    pub(super) fn guess(&self, id: NodeId) -> Option<u32> {
        let ideal_position = self.ideal_position(K::of(id));
        let cells = self.cells.get(ideal_position / STEPS_PER_CELL..)?.iter().take(LINEAR_SCAN_MAX);
        let mut candidates = (1..).zip(cells).map(|(nth, stored)| {
            stored.checked_sub(cell(nth * STEPS_PER_CELL - ideal_position % STEPS_PER_CELL, 0))
        });
        candidates.find(|row| row.is_none_or(|row| row <= ROW_MASK))?
    }

    /// The slow path of [`find`](Self::find), for clustered entries.
    #[cold]
    #[inline(never)]
    fn find_clustered(&self, id: NodeId, rows: &Rows) -> Option<u32> {
        let stored = self.cells.get(self.search(id, rows)).filter(|stored| **stored != EMPTY)?;
        Some(stored & ROW_MASK).filter(|row| rows.head(*row).id == id)
    }

    /// Returns the index of an id's cell, or its insertion point.
    pub(super) fn search(&self, id: NodeId, rows: &Rows) -> usize {
        self.search_key(K::of(id), rows)
    }

    /// Searches from the key's ideal cell, and returns the first cell that is empty or holds an equal or
    /// greater key.
    fn search_key(&self, key: u64, rows: &Rows) -> usize {
        let ideal_position = self.ideal_position(key);
        let is_before = |at: usize| {
            let stored = self.cells.get(at).copied().unwrap_or(EMPTY);
            let wanted = cell(displacement(ideal_position, at), 0);
            if stored & !ROW_MASK == wanted {
                K::of(rows.head(stored & ROW_MASK).id) < key
            } else {
                stored > wanted
            }
        };

        let mut low = ideal_position / STEPS_PER_CELL;
        let mut step = 1;
        if !is_before(low) {
            return low;
        }
        while is_before(low + step) {
            low += step;
            step *= 2;
        }

        // Binary search is valid because displaced entries leave no gaps, so all smaller keys are contiguous.
        while step > 1 {
            step /= 2;
            if is_before(low + step) {
                low += step;
            }
        }
        low + 1
    }

    /// Adds an entry.
    pub(super) fn insert(&mut self, row: u32, rows: &Rows) {
        let key = K::of(rows.head(row).id);
        if (self.len + 1) * 8 > self.home_cells * 7 {
            self.rebuild(self.home_cells_needed(), key, rows);
        } else if key.checked_mul(self.scale).is_none() {
            self.rebuild(self.home_cells, key, rows);
        }

        self.len += 1;
        let at = self.search_key(key, rows);
        let displacement = displacement(self.ideal_position(key), at);
        self.put(at, cell(displacement, row));

        // An entry far from its ideal cell indicates many collisions, so enlarge the index.
        if displacement >= DISPLACEMENT_MAX / 4
            && self.home_cells * 3 / 2 <= self.len * K::CELLS_PER_ENTRY_MAX
        {
            self.rebuild(self.home_cells * 3 / 2, key, rows);
        }
    }

    /// Returns the number of cells after a resize, excluding overflow cells. A large table gets more spare
    /// cells, because each resize reads all entries.
    const fn home_cells_needed(&self) -> usize {
        self.len * 7 / if self.len < LARGE_TABLE_LEN { 5 } else { 4 } + CELLS_MIN
    }

    /// Writes cell `at`, and shifts the entries up to the next gap by one cell.
    fn put(&mut self, at: usize, mut moving: u32) {
        for stored in &mut self.cells[at..] {
            let displaced = core::mem::replace(stored, moving);
            if displaced == EMPTY {
                return;
            }
            moving = cell((displaced >> ROW_BITS) as usize + STEPS_PER_CELL, displaced & ROW_MASK);
        }
        grow(&mut self.cells, 1);
        self.cells.push(moving);
    }

    /// Removes a row from the index.
    pub(super) fn remove(&mut self, row: u32, rows: &Rows) {
        let mut at = self.search(rows.head(row).id, rows);
        assert_eq!(self.cells[at] & ROW_MASK, row, "every entry is indexed");

        // Shift displaced entries back towards their ideal cells.
        while let Some(next) = self.cells.get(at + 1).filter(|next| **next >= cell(STEPS_PER_CELL + 1, 0)) {
            let next = next & ROW_MASK;
            self.cells[at] = cell(displacement(self.ideal_position_of(next, rows), at), next);
            at += 1;
        }

        self.cells[at] = EMPTY;
        self.len -= 1;
        if self.len * 3 + CELLS_MIN < self.home_cells {
            self.rebuild(self.home_cells_needed(), 0, rows);
        }
    }

    /// Rebuilds the index with `home_cells` cells, plus overflow cells. `next` is a key that must fit
    /// afterwards.
    fn rebuild(&mut self, home_cells: usize, next: u64, rows: &Rows) {
        if K::MAY_BE_SMALL {
            let last = occupied_rows(&self.cells).next_back().map_or(0, |row| K::of(rows.head(row).id));
            let max_key = last.max(next);
            self.scale = u64::MAX / max_key.saturating_add(max_key / 8 + 8);
        }
        self.home_cells = home_cells;

        // A separate tight loop lets the CPU overlap the cache misses of many entries.
        let mut entries: Vec<_> = self.iter().map(|row| (0, row)).collect();
        for (ideal_position, row) in &mut entries {
            *ideal_position = self.ideal_position_of(*row, rows);
        }

        self.cells = Vec::with_capacity(capacity_for(home_cells, home_cells + LINEAR_SCAN_MAX));
        self.cells.resize(home_cells, EMPTY);
        let mut free = 0;
        for (ideal_position, row) in entries {
            let at = (ideal_position / STEPS_PER_CELL).max(free);
            if at == self.cells.len() {
                grow(&mut self.cells, 1);
                self.cells.push(EMPTY);
            }
            self.cells[at] = cell(displacement(ideal_position, at), row);
            free = at + 1;
        }
    }

    /// Returns all rows in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        occupied_rows(&self.cells)
    }

    /// Returns all rows in key order, starting at cell `at` and wrapping around.
    pub(super) fn iter_wrapping(&self, at: usize) -> impl DoubleEndedIterator<Item = u32> {
        let (before, after) = self.cells.split_at(at);
        occupied_rows(after).chain(occupied_rows(before))
    }

    /// Returns the rows with keys in `first..=last`, in key order.
    pub(super) fn range(&self, first: u64, last: u64, rows: &Rows) -> impl Iterator<Item = u32> {
        let end = last.checked_add(1).map_or(self.cells.len(), |next| self.search_key(next, rows));
        occupied_rows(self.cells.get(self.search_key(first, rows)..end).unwrap_or_default())
    }

    /// Asserts that the entries are sorted by key, and that each cell stores the correct distance from its
    /// entry's ideal position.
    pub(super) fn check(&self, rows: &Rows) {
        assert_eq!(self.iter().count(), self.len, "the entries are counted");
        assert!(self.iter().is_sorted_by_key(|row| K::of(rows.head(row).id)), "the keys are in order");
        for (at, stored) in self.cells.iter().enumerate().filter(|(_, stored)| **stored != EMPTY) {
            let row = stored & ROW_MASK;
            assert_eq!(
                *stored,
                cell(displacement(self.ideal_position_of(row, rows), at), row),
                "an entry has its displacement"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::head::Head;
    use super::*;
    use crate::base::id::{Incarnation, MemberState};
    use crate::membership::swim::rules::Claim;
    use crate::transport::reconcile::id_at;

    /// Generates evenly distributed ids, and ids that map to the same cell.
    fn any_id() -> impl Strategy<Value = NodeId> {
        prop_oneof![
            (1..200_u64).prop_map(NodeId),
            (0..200_u64).prop_map(|offset| id_at(0x1234_5678_9abc_0000 + offset)),
            (0..9_u64).prop_map(|offset| id_at(u64::MAX - offset)),
        ]
    }

    fn add<K: Key>(index: &mut OrderedIndex<K>, rows: &mut Rows, id: NodeId) -> u32 {
        let row = rows.insert(Head::new(id, Claim::new(Incarnation::first(1), MemberState::Alive), 0));
        index.insert(row, rows);
        row
    }

    /// Toggles each id's presence, and asserts that the index behaves like a `BTreeMap`.
    fn assert_matches_sorted_map<K: Key + Default>(ids: &[NodeId]) {
        let mut index = OrderedIndex::<K>::default();
        let mut rows = Rows::default();
        let mut model = BTreeMap::new();
        for id in ids {
            let stored = model.remove(&K::of(*id));
            assert_eq!(index.find(*id, &rows), stored);
            if let Some(row) = stored {
                index.remove(row, &rows);
                rows.remove(row);
            } else {
                model.insert(K::of(*id), add(&mut index, &mut rows, *id));
            }
            assert_eq!(index.len(), model.len());
        }

        index.check(&rows);
        for keys in [0..=u64::MAX, 17..=90, 0x1234_5678_9abc_0010..=0x1234_5678_9abc_0020] {
            let found = index.range(*keys.start(), *keys.end(), &rows);
            assert!(found.eq(model.range(keys).map(|(_, row)| *row)));
        }
        assert!(model.values().all(|row| index.find(rows.head(*row).id, &rows) == Some(*row)));
    }

    proptest! {
        #[test]
        #[ignore = "long"]
        fn index_behaves_like_sorted_map(ids in prop::collection::vec(any_id(), 1..600)) {
            assert_matches_sorted_map::<ByPosition>(&ids);
            assert_matches_sorted_map::<ById>(&ids);
            assert_matches_sorted_map::<ById>(&ids.into_iter().filter(|id| id.0 < 200).collect::<Vec<_>>());
        }
    }

    /// Inserts `ids`, and returns the maximum distance of an entry from its ideal cell.
    fn max_displacement<K: Key + Default>(ids: impl Iterator<Item = NodeId>) -> usize {
        let mut index = OrderedIndex::<K>::default();
        let mut rows = Rows::default();
        for id in ids {
            add(&mut index, &mut rows, id);
        }
        index.cells.iter().map(|cell| (cell >> ROW_BITS) as usize / STEPS_PER_CELL).max().unwrap_or(0)
    }

    #[test]
    fn entries_stay_near_their_ideal_cells_when_keys_are_unevenly_distributed() {
        assert!(max_displacement::<ById>((1..3_000).map(NodeId)) < LINEAR_SCAN_MAX);
        assert!(
            max_displacement::<ByPosition>((1..2_000).map(|at| id_at(u64::MAX / 8_000 * at)))
                < 2 * LINEAR_SCAN_MAX
        );
    }

    #[test]
    fn ids_that_map_to_the_same_cell_are_all_found() {
        let mut index = OrderedIndex::<ByPosition>::default();
        let mut rows = Rows::default();
        for offset in 0..5_000 {
            add(&mut index, &mut rows, id_at(offset));
        }
        assert!((0..5_000).all(|offset| index.find(id_at(offset), &rows).is_some()));
        assert_eq!(index.find(id_at(5_000), &rows), None);
    }
}
