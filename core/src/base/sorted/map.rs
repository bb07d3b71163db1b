//! The sorted map.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::mem;
use core::ops::{Bound, RangeBounds};

use super::iter::{Iter, Keys, Position, Range};

/// Longer chunks make an insertion move more entries, and shorter ones make a split move more chunks.
pub(super) const CHUNK_MAX: usize = 64;

#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// Only a sole chunk can be empty. It keeps its allocation for the next entry.
    pub(super) chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { range: Range { chunks: &self.chunks, front: (0, 0), back: self.end() }, remaining: self.len }
    }

    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        self.into_iter()
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.chunks.iter_mut().flatten().map(|(_, value)| value)
    }

    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at((0, 0))) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let (chunk, len) = self.end();
        Some(self.remove_at((chunk, len.checked_sub(1)?)))
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        for chunk in &mut self.chunks {
            chunk.retain_mut(|(key, value)| keeps(key, value));
        }
        self.repair();
    }

    /// Removes the entries that `selects` accepts. Unlike `extract_if`, it does so at once.
    pub fn extract(&mut self, mut selects: impl FnMut(&K, &mut V) -> bool) -> Vec<(K, V)> {
        let mut extracted = Vec::new();
        for chunk in &mut self.chunks {
            for entry in chunk.extract_if(.., |(key, value)| selects(key, value)) {
                extracted.push(entry);
            }
        }
        self.repair();
        extracted
    }

    /// Returns the position after the last entry.
    fn end(&self) -> Position {
        match self.chunks.last() {
            Some(last) => (self.chunks.len() - 1, last.len()),
            None => (0, 0),
        }
    }

    pub(super) fn at_mut(&mut self, (chunk, index): Position) -> &mut V {
        &mut self.chunks[chunk][index].1
    }

    /// Inserts an entry, and returns the position that it has afterwards.
    pub(super) fn insert_at(&mut self, (mut chunk, mut index): Position, key: K, value: V) -> Position {
        if self.chunks.is_empty() {
            self.chunks.reserve_exact(1);
            self.chunks.push(Vec::new());
        }

        if self.chunks[chunk].len() == CHUNK_MAX {
            // Ascending keys leave full chunks behind.
            let split = if index == CHUNK_MAX { CHUNK_MAX } else { CHUNK_MAX / 2 };
            let upper = self.chunks[chunk].split_off(split);
            self.chunks.insert(chunk + 1, upper);
            if index >= split {
                chunk += 1;
                index -= split;
            }
        }

        self.chunks[chunk].insert(index, (key, value));
        self.len += 1;
        (chunk, index)
    }

    pub(super) fn remove_at(&mut self, (chunk, index): Position) -> (K, V) {
        let entry = self.chunks[chunk].remove(index);
        self.len -= 1;

        self.merge_into_previous(chunk + 1);
        self.merge_into_previous(chunk);
        entry
    }

    fn merge_into_previous(&mut self, chunk: usize) {
        if 0 < chunk
            && chunk < self.chunks.len()
            && are_sparse(self.chunks[chunk - 1].len(), self.chunks[chunk].len())
        {
            let mut merged = self.chunks.remove(chunk);
            self.chunks[chunk - 1].append(&mut merged);
        }
    }

    /// Merges the sparse chunks and counts the entries, after any chunk may have lost some.
    fn repair(&mut self) {
        self.chunks.dedup_by(|next, previous| {
            let merges = are_sparse(previous.len(), next.len());
            if merges {
                previous.append(next);
            }
            merges
        });

        self.len = 0;
        for chunk in &self.chunks {
            self.len += chunk.len();
        }
    }
}

/// Returns whether two adjacent chunks of these lengths become one. That bounds the unused memory.
const fn are_sparse(first: usize, second: usize) -> bool {
    first == 0 || second == 0 || first + second <= CHUNK_MAX / 2
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Returns the position of a key, or else the one at which to insert it. Only a key that follows all others gets
    /// the position after the end of a chunk.
    // Plain loops compile to less code than `binary_search_by` with its closures.
    pub(super) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        if self.len == 0 {
            return Err((0, 0));
        }

        let chunks = &self.chunks[..];
        let (mut chunk, mut last) = (0, chunks.len() - 1);
        while chunk < last {
            let middle = (chunk + last) / 2;
            let [.., (greatest, _)] = &chunks[middle][..] else { unreachable!("only a sole chunk is empty") };
            if greatest.borrow() < key { chunk = middle + 1 } else { last = middle }
        }

        let entries = &chunks[chunk][..];
        let (mut start, mut end) = (0, entries.len());
        while start < end {
            let middle = (start + end) / 2;
            match entries[middle].0.borrow().cmp(key) {
                Ordering::Less => start = middle + 1,
                Ordering::Equal => return Ok((chunk, middle)),
                Ordering::Greater => end = middle,
            }
        }
        Err((chunk, start))
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.search(key) else { return None };
        let (key, value) = &self.chunks[chunk][index];
        Some((key, value))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok((chunk, index)) = self.search(key) else { return None };
        Some(&self.chunks[chunk][index].1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        Some(self.at_mut(position))
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(position) => Some(mem::replace(self.at_mut(position), value)),
            Err(position) => {
                self.insert_at(position, key, value);
                None
            }
        }
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        Some(self.remove_at(position))
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.search(key) else { return None };
        Some(self.remove_at(position).1)
    }

    /// Returns the entries in a range. One whose start follows its end is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (front, back) = self.positions(range.start_bound(), range.end_bound());
        Range { chunks: &self.chunks, front, back }
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &mut self,
        range: R,
    ) -> impl Iterator<Item = (&K, &mut V)>
    where
        K: Borrow<Q>,
    {
        let (front, back) = self.positions(range.start_bound(), range.end_bound());
        let chunks = self.chunks[front.0..].iter_mut().zip(front.0..=back.0);
        let entries = chunks.flat_map(move |(entries, chunk)| {
            let end = if chunk == back.0 { back.1 } else { entries.len() };
            &mut entries[if chunk == front.0 { front.1 } else { 0 }..end]
        });
        entries.map(|(key, value)| (&*key, value))
    }

    fn positions<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Position, Position)
    where
        K: Borrow<Q>,
    {
        let boundary = |key: &Q, skipped_if_found: usize| match self.search(key) {
            Ok((chunk, index))
                if index + skipped_if_found == self.chunks[chunk].len() && chunk < self.end().0 =>
            {
                (chunk + 1, 0)
            }
            Ok((chunk, index)) => (chunk, index + skipped_if_found),
            Err(position) => position,
        };
        let front = match start {
            Bound::Included(key) => boundary(key, 0),
            Bound::Excluded(key) => boundary(key, 1),
            Bound::Unbounded => (0, 0),
        };
        let back = match end {
            Bound::Included(key) => boundary(key, 1),
            Bound::Excluded(key) => boundary(key, 0),
            Bound::Unbounded => self.end(),
        };
        (front, back.max(front))
    }

    /// Removes the entries from `key` on, and returns them.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        if self.is_empty() {
            return Self::new();
        }

        let (Ok((chunk, index)) | Err((chunk, index))) = self.search(key);
        let mut upper = Self { chunks: self.chunks.split_off(chunk + 1), len: 0 };
        upper.chunks.insert(0, self.chunks[chunk].split_off(index));
        self.repair();
        upper.repair();
        upper
    }
}
