//! An ordered index of the member table, used for lookups and for the range scans of reconciliation.
//!
//! A key's home cell is proportional to its value. An entry is stored in its home cell, or in the first cell
//! after the entries that precede it, so the array is sorted and has gaps. With four bytes per member, it
//! supports lookups, insertions that move few entries, and range scans. It is fastest when keys are evenly
//! distributed, which always holds for the *position* of an id.

use alloc::vec::Vec;
use core::marker::PhantomData;

use serde::{Deserialize, Serialize};

use super::rows::Rows;
use super::{LARGE, grow, room};
use crate::base::id::NodeId;
use crate::reconcile::position;

/// A cell holds the place of an entry and, above it, its *lag*: how far the end of the cell is behind the point to which the key leads,
/// in [`STEPS`] of a cell. Lags put neighbours in order without a look at their entries, each of which is a wait for memory.
const ROW_BITS: u32 = 22;
const ROW: u32 = (1 << ROW_BITS) - 1;
const STEPS: usize = 16;
/// The lag of all entries that are this far behind, or further.
const LAG_MAX: usize = (u32::MAX >> ROW_BITS) as usize;
/// No entry has the lag 0, so an empty cell comes behind all keys.
const EMPTY: u32 = 0;
/// A look-up passes this many cells one by one. A peer can choose ids that all want one cell; what stands further behind is searched
/// for in steps that double.
const NEAR: usize = 16;
/// So many cells beside those that are needed keep a small table fast.
const CELLS_MIN: usize = 64;

/// The sort key of an index. Different ids have different keys.
pub(super) trait Key {
    /// The most cells for each entry, where entries crowd.
    const ROOM_MAX: usize;
    /// Whether all keys may be small, so that they must be stretched to cover the line.
    const MAY_BE_SMALL: bool;

    fn of(id: NodeId) -> u64;
}

/// Orders by position. A joining member receives one range of positions at a time, so entries cluster until
/// the index has grown to the size of the whole cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct ByPosition;

impl Key for ByPosition {
    const ROOM_MAX: usize = 16;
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
    const ROOM_MAX: usize = 1;
    const MAY_BE_SMALL: bool = true;

    #[inline(always)]
    fn of(id: NodeId) -> u64 {
        id.0
    }
}

/// Table rows sorted by key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct OrderedIndex<K> {
    /// The cells, and behind them those that the last ones have pushed out.
    cells: Vec<u32>,
    /// The number of cells that keys lead to.
    homes: usize,
    /// No key on the line exceeds 64 bits when it is multiplied by this.
    stretch: u64,
    len: usize,
    #[serde(skip)]
    key: PhantomData<K>,
}

/// The cell for an entry with this lag.
#[expect(clippy::cast_possible_truncation, reason = "the greatest lag fits")]
#[inline(always)]
fn cell(lag: usize, row: u32) -> u32 {
    (lag.min(LAG_MAX) as u32) << ROW_BITS | row
}

/// The lag of an entry that stands in the cell `at`, and whose key leads to this point.
#[inline(always)]
const fn lag(point: usize, at: usize) -> usize {
    (at + 1) * STEPS - point
}

/// The places in some cells.
fn places(cells: &[u32]) -> impl DoubleEndedIterator<Item = u32> {
    cells.iter().filter(|cell| **cell != EMPTY).map(|cell| cell & ROW)
}

impl<K: Key> OrderedIndex<K> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The point to which a key leads, in steps from the first cell on.
    #[inline(always)]
    fn point(&self, key: u64) -> usize {
        let key = if K::MAY_BE_SMALL { key.saturating_mul(self.stretch) } else { key };
        let share = u128::from(key) * (self.homes * STEPS) as u128;
        usize::try_from(share >> 64).expect("below the number of steps")
    }

    /// The point to which the key of an entry leads.
    fn point_of(&self, row: u32, rows: &Rows) -> usize {
        self.point(K::of(rows.head(row).id))
    }

    /// The place of the entry with this id.
    pub(super) fn find(&self, id: NodeId, rows: &Rows) -> Option<u32> {
        let point = self.point(K::of(id));
        let mut wanted = cell(STEPS - point % STEPS, 0);
        for held in self.cells.get(point / STEPS..)? {
            let row = held.checked_sub(wanted)?;
            if row <= ROW || wanted > cell(NEAR * STEPS, 0) {
                return if row <= ROW && rows.has(row, id) {
                    Some(row)
                } else {
                    self.find_among_many(id, rows)
                };
            }
            wanted += cell(STEPS, 0);
        }
        None
    }

    /// The cell to which an id leads.
    #[inline(always)]
    pub(super) fn home(&self, id: NodeId) -> u32 {
        self.cells.get(self.point(K::of(id)) / STEPS).copied().unwrap_or(EMPTY)
    }

    /// The place at which [`find`](Self::find) would look first for this id.
    #[inline(always)]
    pub(super) fn guess(&self, id: NodeId) -> Option<u32> {
        let point = self.point(K::of(id));
        let cells = self.cells.get(point / STEPS..)?.iter().take(NEAR);
        let mut beyond =
            (1..).zip(cells).map(|(nth, held)| held.checked_sub(cell(nth * STEPS - point % STEPS, 0)));
        beyond.find(|row| row.is_none_or(|row| row <= ROW))?
    }

    /// As [`find`](Self::find), where entries crowd.
    #[cold]
    #[inline(never)]
    fn find_among_many(&self, id: NodeId, rows: &Rows) -> Option<u32> {
        let held = self.cells.get(self.search(id, rows)).filter(|held| **held != EMPTY)?;
        Some(held & ROW).filter(|row| rows.head(*row).id == id)
    }

    /// The cell of an id, or the one where it belongs.
    pub(super) fn search(&self, id: NodeId, rows: &Rows) -> usize {
        self.search_key(K::of(id), rows)
    }

    /// The first cell from the home of this key on that is empty or has an entry that does not come before it.
    fn search_key(&self, key: u64, rows: &Rows) -> usize {
        let point = self.point(key);
        let is_before = |at: usize| {
            let (held, wanted) = (self.cells.get(at).copied().unwrap_or(EMPTY), cell(lag(point, at), 0));
            if held & !ROW == wanted { K::of(rows.head(held & ROW).id) < key } else { held > wanted }
        };
        let mut low = point / STEPS;
        let mut step = 1;
        if !is_before(low) {
            return low;
        }
        while is_before(low + step) {
            low += step;
            step *= 2;
        }
        // Entries that have moved leave no gap behind them, so all that come before are next to each other.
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
        if (self.len + 1) * 8 > self.homes * 7 {
            self.spread(self.homes_needed(), key, rows);
        } else if key.checked_mul(self.stretch).is_none() {
            self.spread(self.homes, key, rows);
        }
        self.len += 1;
        let at = self.search_key(key, rows);
        let lag = lag(self.point(key), at);
        self.put(at, cell(lag, row));
        if lag >= LAG_MAX / 4 && self.homes * 3 / 2 <= self.len * K::ROOM_MAX {
            self.spread(self.homes * 3 / 2, key, rows);
        }
    }

    /// The cells that the entries get when there are too few or too many. To spread a large table costs a read of all its heads.
    const fn homes_needed(&self) -> usize {
        self.len * 7 / if self.len < LARGE { 5 } else { 4 } + CELLS_MIN
    }

    /// Fills the cell `at`. What stands from there up to the next gap moves on by one cell.
    fn put(&mut self, at: usize, mut moving: u32) {
        for held in &mut self.cells[at..] {
            let former = core::mem::replace(held, moving);
            if former == EMPTY {
                return;
            }
            moving = cell((former >> ROW_BITS) as usize + STEPS, former & ROW);
        }
        grow(&mut self.cells, 1);
        self.cells.push(moving);
    }

    /// Removes the entry at this place.
    pub(super) fn remove(&mut self, row: u32, rows: &Rows) {
        let mut at = self.search(rows.head(row).id, rows);
        assert_eq!(self.cells[at] & ROW, row, "every entry stands on the line");
        // What was moved because of it moves back.
        while let Some(next) = self.cells.get(at + 1).filter(|next| **next >= cell(STEPS + 1, 0)) {
            let next = next & ROW;
            self.cells[at] = cell(lag(self.point_of(next, rows), at), next);
            at += 1;
        }
        self.cells[at] = EMPTY;
        self.len -= 1;
        if self.len * 3 + CELLS_MIN < self.homes {
            self.spread(self.homes_needed(), 0, rows);
        }
    }

    /// Gives the entries another number of cells, on which the key `next` has its home, too.
    fn spread(&mut self, homes: usize, next: u64, rows: &Rows) {
        if K::MAY_BE_SMALL {
            let last = places(&self.cells).next_back().map_or(0, |row| K::of(rows.head(row).id));
            let greatest = last.max(next);
            self.stretch = u64::MAX / greatest.saturating_add(greatest / 8 + 8);
        }
        self.homes = homes;
        // A loop that does nothing else waits for many entries at a time.
        let mut entries: Vec<_> = self.iter().map(|row| (0, row)).collect();
        entries.iter_mut().for_each(|(point, row)| *point = self.point_of(*row, rows));
        self.cells = Vec::with_capacity(room(homes, homes + NEAR));
        self.cells.resize(homes, EMPTY);
        let mut free = 0;
        for (point, row) in entries {
            let at = (point / STEPS).max(free);
            if at == self.cells.len() {
                grow(&mut self.cells, 1);
                self.cells.push(EMPTY);
            }
            self.cells[at] = cell(lag(point, at), row);
            free = at + 1;
        }
    }

    /// The places of all entries, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        places(&self.cells)
    }

    /// The places of all entries, from the cell `at` on and round to it again.
    pub(super) fn round(&self, at: usize) -> impl DoubleEndedIterator<Item = u32> {
        let (before, after) = self.cells.split_at(at);
        places(after).chain(places(before))
    }

    /// The places of the entries between two keys, both included, in order.
    pub(super) fn range(&self, first: u64, last: u64, rows: &Rows) -> impl Iterator<Item = u32> {
        let end = last.checked_add(1).map_or(self.cells.len(), |next| self.search_key(next, rows));
        places(self.cells.get(self.search_key(first, rows)..end).unwrap_or_default())
    }

    /// Checks that the entries are in order, and that each has its lag.
    pub(super) fn check(&self, rows: &Rows) {
        assert_eq!(self.iter().count(), self.len, "the entries are counted");
        assert!(self.iter().is_sorted_by_key(|row| K::of(rows.head(row).id)), "the keys are in order");
        for (at, held) in self.cells.iter().enumerate().filter(|(_, held)| **held != EMPTY) {
            let row = held & ROW;
            assert_eq!(*held, cell(lag(self.point_of(row, rows), at), row), "an entry has its lag");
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
    use crate::membership::rules::Claim;
    use crate::reconcile::id_at;

    /// Ids that are spread evenly, and others that all want one cell.
    fn any_id() -> impl Strategy<Value = NodeId> {
        prop_oneof![
            (1..200_u64).prop_map(NodeId),
            (0..200_u64).prop_map(|near| id_at(0x1234_5678_9abc_0000 + near)),
            (0..9_u64).prop_map(|near| id_at(u64::MAX - near)),
        ]
    }

    fn add<K: Key>(line: &mut OrderedIndex<K>, rows: &mut Rows, id: NodeId) -> u32 {
        let row = rows.insert(Head::new(id, Claim::new(Incarnation::first(1), MemberState::Alive), 0));
        line.insert(row, rows);
        row
    }

    /// Entries that come and go in any order are found, and stand in order.
    fn is_a_sorted_map<K: Key + Default>(ids: &[NodeId]) {
        let (mut line, mut rows, mut model) =
            (OrderedIndex::<K>::default(), Rows::default(), BTreeMap::new());
        for id in ids {
            let held = model.remove(&K::of(*id));
            assert_eq!(line.find(*id, &rows), held);
            if let Some(row) = held {
                line.remove(row, &rows);
                rows.remove(row);
            } else {
                model.insert(K::of(*id), add(&mut line, &mut rows, *id));
            }
            assert_eq!(line.len(), model.len());
        }
        line.check(&rows);
        for keys in [0..=u64::MAX, 17..=90, 0x1234_5678_9abc_0010..=0x1234_5678_9abc_0020] {
            let found = line.range(*keys.start(), *keys.end(), &rows);
            assert!(found.eq(model.range(keys).map(|(_, row)| *row)));
        }
        assert!(model.values().all(|row| line.find(rows.head(*row).id, &rows) == Some(*row)));
    }

    proptest! {
        #[test]
        #[ignore = "long"]
        fn the_line_is_a_sorted_map(ids in prop::collection::vec(any_id(), 1..600)) {
            is_a_sorted_map::<ByPosition>(&ids);
            is_a_sorted_map::<ById>(&ids);
            is_a_sorted_map::<ById>(&ids.into_iter().filter(|id| id.0 < 200).collect::<Vec<_>>());
        }
    }

    /// The greatest number of cells by which an entry stands behind its home, once these ids have come.
    fn longest_way<K: Key + Default>(ids: impl Iterator<Item = NodeId>) -> usize {
        let (mut line, mut rows) = (OrderedIndex::<K>::default(), Rows::default());
        ids.for_each(|id| _ = add(&mut line, &mut rows, id));
        line.cells.iter().map(|cell| (cell >> ROW_BITS) as usize / STEPS).max().unwrap_or(0)
    }

    #[test]
    fn numbered_members_and_the_first_ranges_of_a_newcomer_do_not_crowd() {
        assert!(longest_way::<ById>((1..3_000).map(NodeId)) < NEAR);
        assert!(longest_way::<ByPosition>((1..2_000).map(|at| id_at(u64::MAX / 8_000 * at))) < 2 * NEAR);
    }

    #[test]
    fn a_cell_that_everybody_wants_is_searched_in_few_steps() {
        let (mut line, mut rows) = (OrderedIndex::<ByPosition>::default(), Rows::default());
        (0..5_000).for_each(|near| _ = add(&mut line, &mut rows, id_at(near)));
        assert!((0..5_000).all(|near| line.find(id_at(near), &rows).is_some()));
        assert_eq!(line.find(id_at(5_000), &rows), None);
    }
}
