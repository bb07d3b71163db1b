//! The iterators over a borrowed map.

use alloc::vec::Vec;

/// The index of a chunk, and that of an entry in it.
pub(super) type Position = (usize, usize);

#[derive(Debug)]
pub struct Range<'a, K, V> {
    pub(super) chunks: &'a [Vec<(K, V)>],
    /// Both ends are the position of an entry, or that after the map's last one.
    pub(super) front: Position,
    pub(super) back: Position,
}

impl<K, V> Clone for Range<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let (chunk, index) = self.front;
        if chunk == self.back.0 && index == self.back.1 {
            return None;
        }

        let entries = &self.chunks[chunk][..];
        let leaves_chunk = index + 1 == entries.len() && chunk < self.back.0;
        self.front = if leaves_chunk { (chunk + 1, 0) } else { (chunk, index + 1) };
        let (key, value) = &entries[index];
        Some((key, value))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (chunk, index) = self.back;
        if chunk == self.front.0 && index == self.front.1 {
            return None;
        }

        self.back =
            if index == 0 { (chunk - 1, self.chunks[chunk - 1].len() - 1) } else { (chunk, index - 1) };
        let (key, value) = &self.chunks[self.back.0][self.back.1];
        Some((key, value))
    }
}

/// All entries, whose number is known.
#[derive(Debug)]
pub struct Iter<'a, K, V> {
    pub(super) range: Range<'a, K, V>,
    pub(super) remaining: usize,
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { range: self.range.clone(), remaining: self.remaining }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.saturating_sub(1);
        self.range.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.saturating_sub(1);
        self.range.next_back()
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

#[derive(Debug)]
pub struct Keys<'a, K, V>(pub(super) Iter<'a, K, V>);

impl<K, V> Clone for Keys<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<'a, K, V> Iterator for Keys<'a, K, V> {
    type Item = &'a K;

    fn next(&mut self) -> Option<&'a K> {
        Some(self.0.next()?.0)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<K, V> DoubleEndedIterator for Keys<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.0.next_back()?.0)
    }
}

impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
