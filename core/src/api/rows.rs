//! A sorted map of registers whose clones share their memory.
//!
//! The rows lie in a tree of short chunks, which are copied on write. A clone therefore freezes the map in constant
//! time, and a later change copies one chunk on each level. Each chunk knows the size and the highest version of
//! its rows, so that a search can skip it.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;
use core::{fmt, iter, ops};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::api::value::Register;
use crate::base::id::Version;

/// Longer chunks make the first change after a clone copy more, and shorter ones make the tree deeper.
const CHUNK_MAX: usize = 32;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) key: String,
    pub(crate) register: Register,
}

impl Row {
    /// Returns the length of this row in a list: the key, the version and the value, with two varints.
    fn encoded_len(&self) -> usize {
        let with_length = |len: usize| len + (len | 1).ilog2() as usize / 7 + 1;
        with_length(self.key.len()) + size_of::<Version>() + with_length(self.register.value.len())
    }
}

/// The number and the encoded length of consecutive rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
    /// The length of the keys and the values alone.
    pub(crate) payload: usize,
}

impl ops::Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            rows: self.rows + other.rows,
            bytes: self.bytes + other.bytes,
            payload: self.payload + other.payload,
        }
    }
}

impl ops::Sub for Size {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            rows: self.rows - other.rows,
            bytes: self.bytes - other.bytes,
            payload: self.payload - other.payload,
        }
    }
}

#[derive(Clone, Debug)]
enum Child {
    Row(Arc<Row>),
    Chunk(Arc<Chunk>),
}

impl Child {
    fn size(&self) -> Size {
        match self {
            Self::Row(row) => size_of_row(Some(row)),
            Self::Chunk(chunk) => chunk.size,
        }
    }

    fn newest(&self) -> Version {
        match self {
            Self::Row(row) => row.register.version,
            Self::Chunk(chunk) => chunk.newest,
        }
    }

    fn last_key(&self) -> &str {
        match self {
            Self::Row(row) => &row.key,
            Self::Chunk(chunk) => chunk.children.last().expect("only the root can be empty").last_key(),
        }
    }
}

fn size_of_row(row: Option<&Arc<Row>>) -> Size {
    row.map_or_else(Size::default, |row| Size {
        rows: 1,
        bytes: row.encoded_len(),
        payload: row.key.len() + row.register.value.len(),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Keep {
    Inside,
    Outside,
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    /// Either rows, or chunks of equal height.
    children: Vec<Child>,
    size: Size,
    /// No row has a higher version.
    newest: Version,
}

impl Chunk {
    fn of(children: Vec<Child>) -> Self {
        let mut chunk = Self { children, ..Self::default() };
        for child in &chunk.children {
            chunk.size = chunk.size + child.size();
            chunk.newest = chunk.newest.max(child.newest());
        }
        chunk
    }

    /// Returns the index of the first child that does not precede a key.
    fn position(&self, key: &str) -> usize {
        self.children.partition_point(|child| child.last_key() < key)
    }

    /// Sets or removes the row with a key, and returns the previous one.
    fn set(&mut self, key: &str, new: Option<&Arc<Row>>) -> Option<Arc<Row>> {
        let position = self.position(key);
        let index = position.min(self.children.len().saturating_sub(1));

        let old = match self.children.get_mut(index) {
            Some(Child::Chunk(chunk)) => {
                let old = Arc::make_mut(chunk).set(key, new);
                self.rebalance(index);
                old
            }
            Some(Child::Row(row)) if row.key == key => match new {
                Some(new) => Some(core::mem::replace(row, Arc::clone(new))),
                None => {
                    let old = Arc::clone(row);
                    self.children.remove(index);
                    Some(old)
                }
            },
            Some(Child::Row(_)) | None => {
                self.children.insert(position, Child::Row(Arc::clone(new?)));
                None
            }
        };

        self.size = self.size + size_of_row(new) - size_of_row(old.as_ref());
        self.newest = new.map_or(self.newest, |new| self.newest.max(new.register.version));
        old
    }

    /// Returns the rows at these positions, or all the others. Only the chunks at the two ends are copied.
    fn cut(&self, range: &Range<usize>, keep: Keep) -> Self {
        let mut children = Vec::new();
        let mut start = 0;
        for child in &self.children {
            let len = child.size().rows;
            let overlap =
                range.start.saturating_sub(start).min(len)..range.end.saturating_sub(start).min(len);
            start += len;

            if let Child::Chunk(chunk) = child
                && (1..len).contains(&overlap.len())
            {
                children.push(Child::Chunk(Arc::new(chunk.cut(&overlap, keep))));
            } else if overlap.is_empty() == (keep == Keep::Outside) {
                children.push(child.clone());
            }
        }
        Self::of(children)
    }

    fn grandchildren(&self, index: usize) -> &[Child] {
        match &self.children[index] {
            Child::Chunk(chunk) => &chunk.children,
            Child::Row(_) => &[],
        }
    }

    /// Splits a changed chunk if it is too long, and merges it with a neighbour if both are sparse.
    fn rebalance(&mut self, index: usize) {
        let len = self.grandchildren(index).len();
        if len == 0 {
            self.children.remove(index);
        } else if len > CHUNK_MAX {
            let [lower, upper] = halves(self.grandchildren(index));
            self.children[index] = lower;
            self.children.insert(index + 1, upper);
        } else if self.children.len() > 1 {
            let first = index.saturating_sub(1);
            let pair = [first, first + 1].map(|index| self.grandchildren(index));
            if pair[0].len() + pair[1].len() <= CHUNK_MAX / 2 {
                self.children[first] = Child::Chunk(Arc::new(Self::of(pair.concat())));
                self.children.remove(first + 1);
            }
        }
    }
}

fn halves(children: &[Child]) -> [Child; 2] {
    let (lower, upper) = children.split_at(children.len() / 2);
    [lower, upper].map(|half| Child::Chunk(Arc::new(Chunk::of(half.to_vec()))))
}

#[derive(Clone, Default)]
pub(crate) struct Rows(Arc<Chunk>);

impl Rows {
    pub(crate) fn size(&self) -> Size {
        self.0.size
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Register> {
        let mut chunk = &*self.0;
        loop {
            match chunk.children.get(chunk.position(key))? {
                Child::Chunk(child) => chunk = child,
                Child::Row(row) => return (row.key == key).then_some(&row.register),
            }
        }
    }

    /// Sets a register, and returns the previous row.
    pub(crate) fn insert(&mut self, key: String, register: Register) -> Option<Arc<Row>> {
        self.insert_shared(&Arc::new(Row { key, register }))
    }

    /// Like [`insert`](Self::insert), for a row of another map.
    pub(crate) fn insert_shared(&mut self, row: &Arc<Row>) -> Option<Arc<Row>> {
        let old = Arc::make_mut(&mut self.0).set(&row.key, Some(row));
        if self.0.children.len() > CHUNK_MAX {
            self.0 = Arc::new(Chunk::of(halves(&self.0.children).into()));
        }
        old
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Arc<Row>> {
        self.get(key)?;
        let old = Arc::make_mut(&mut self.0).set(key, None);
        self.lower_root();
        old
    }

    fn lower_root(&mut self) {
        while let [Child::Chunk(only)] = &self.0.children[..] {
            self.0 = Arc::clone(only);
        }
    }

    fn cut(&self, (before, size): (Size, Size), keep: Keep) -> Self {
        let mut rows = Self(Arc::new(self.0.cut(&(before.rows..before.rows + size.rows), keep)));
        rows.lower_root();
        rows
    }

    /// Returns the first `count` rows with a prefix that follow a key. They share their memory with this map.
    pub(crate) fn page(&self, prefix: &str, after: Option<&str>, count: usize) -> Self {
        self.cut(self.extent_after(prefix, after, count), Keep::Inside)
    }

    pub(crate) fn remove_prefix(&mut self, prefix: &str) {
        *self = self.cut(self.extent(prefix, usize::MAX), Keep::Outside);
    }

    pub(crate) fn to_vec(&self) -> Vec<(String, Register)> {
        self.iter().map(|row| (row.key.clone(), row.register.clone())).collect()
    }

    /// Returns a version that no row exceeds.
    pub(crate) fn newest(&self) -> Version {
        self.0.newest
    }

    pub(crate) fn iter(&self) -> Cursor<'_> {
        Cursor { levels: vec![&self.0.children] }
    }

    /// Skips the children that `is_skipped` accepts, given the size up to their end. Returns the skipped size.
    fn seek(&self, is_skipped: &dyn Fn(&Child, Size) -> bool) -> (Size, Cursor<'_>) {
        let mut skipped = Size::default();
        let mut cursor = self.iter();

        while let Some(child) = cursor.peek() {
            let end = skipped + child.size();
            if is_skipped(child, end) {
                skipped = end;
                cursor.pass();
            } else if let Child::Chunk(chunk) = child {
                cursor.enter(chunk);
            } else {
                break;
            }
        }
        (skipped, cursor)
    }

    /// Returns the rows from the one that contains an offset of the encoded list, and the size of the earlier ones.
    pub(crate) fn at_offset(&self, offset: usize) -> (Size, Cursor<'_>) {
        self.seek(&|_, end| end.bytes <= offset)
    }

    /// Returns the size of the rows before a prefix, and the size of the first `count` rows with it.
    pub(crate) fn extent(&self, prefix: &str, count: usize) -> (Size, Size) {
        self.extent_after(prefix, None, count)
    }

    /// Like [`extent`](Self::extent), but starts with the first row that follows a key.
    pub(crate) fn extent_after(&self, prefix: &str, after: Option<&str>, count: usize) -> (Size, Size) {
        let is_earlier = |key: &str| key < prefix || Some(key) <= after;
        let (start, _) = self.seek(&|child, _| is_earlier(child.last_key()));
        let (end, _) = self.seek(&|child, end| {
            let key = child.last_key();
            is_earlier(key) || key.starts_with(prefix) && end.rows - start.rows <= count
        });
        (start, end - start)
    }

    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Row>> {
        let (_, cursor) = self.seek(&|child, _| child.last_key() < prefix);
        cursor.take_while(move |row| row.key.starts_with(prefix))
    }

    /// Returns the rows with a prefix whose version exceeds `version`, without visiting the others.
    pub(crate) fn newer<'a>(
        &'a self,
        prefix: &'a str,
        version: Version,
    ) -> impl Iterator<Item = &'a Arc<Row>> {
        let (_, mut cursor) = self.seek(&|child, _| child.last_key() < prefix);
        iter::from_fn(move || {
            loop {
                match cursor.peek()? {
                    Child::Chunk(chunk) if chunk.newest > version => cursor.enter(chunk),
                    child if !child.last_key().starts_with(prefix) => return None,
                    child if child.newest() > version => return cursor.next(),
                    Child::Chunk(_) | Child::Row(_) => cursor.pass(),
                }
            }
        })
    }

    /// Returns each key that differs from `earlier`, with its present register. Shared chunks cost nothing.
    pub(crate) fn changed_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (&'a String, Option<&'a Register>)> {
        let (mut old, mut new) = (earlier.iter(), self.iter());
        iter::from_fn(move || {
            loop {
                let order = match (old.peek(), new.peek()) {
                    (Some(Child::Chunk(one)), Some(Child::Chunk(other))) => {
                        if Arc::ptr_eq(one, other) {
                            old.pass();
                            new.pass();
                        } else if one.size.rows > other.size.rows {
                            old.enter(one);
                        } else {
                            new.enter(other);
                        }
                        continue;
                    }
                    (Some(Child::Chunk(chunk)), _) => {
                        old.enter(chunk);
                        continue;
                    }
                    (_, Some(Child::Chunk(chunk))) => {
                        new.enter(chunk);
                        continue;
                    }
                    (Some(Child::Row(one)), Some(Child::Row(other))) => one.key.cmp(&other.key),
                    (Some(Child::Row(_)), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };

                if order == Ordering::Less {
                    return Some((&old.next()?.key, None));
                }
                let row = new.next()?;
                if order == Ordering::Greater || old.next() != Some(row) {
                    return Some((&row.key, Some(&row.register)));
                }
            }
        })
    }
}

/// Builds [`Rows`] in ascending order, without a search for each row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Rows", into = "Rows")]
pub(crate) struct RowsBuilder {
    /// The children of the last chunk of each height. The lowest level is empty only before the first row.
    levels: Vec<Vec<Child>>,
}

impl RowsBuilder {
    /// Adds a row. Returns `None` unless its key exceeds all earlier ones.
    pub(crate) fn push(&mut self, key: String, register: Register) -> Option<()> {
        let last = self.levels.first().and_then(|rows| rows.last());
        last.is_none_or(|last| last.last_key() < key.as_str()).then_some(())?;
        self.push_child(0, Child::Row(Arc::new(Row { key, register })));
        Some(())
    }

    fn push_child(&mut self, height: usize, child: Child) {
        if height == self.levels.len() {
            self.levels.push(Vec::new());
        } else if self.levels[height].len() == CHUNK_MAX {
            self.close_chunk(height);
        }
        self.levels[height].push(child);
    }

    fn close_chunk(&mut self, height: usize) {
        let chunk = Chunk::of(core::mem::take(&mut self.levels[height]));
        self.push_child(height + 1, Child::Chunk(Arc::new(chunk)));
    }
}

impl From<RowsBuilder> for Rows {
    fn from(mut builder: RowsBuilder) -> Self {
        let mut height = 0;
        while height + 1 < builder.levels.len() {
            builder.close_chunk(height);
            height += 1;
        }
        Self(Arc::new(Chunk::of(builder.levels.pop().unwrap_or_default())))
    }
}

impl From<Rows> for RowsBuilder {
    fn from(rows: Rows) -> Self {
        let mut builder = Self::default();
        for row in rows.iter() {
            builder.push_child(0, Child::Row(Arc::clone(row)));
        }
        builder
    }
}

/// A position in [`Rows`], which iterates over the rows from there.
#[derive(Clone, Debug)]
pub(crate) struct Cursor<'a> {
    /// The remaining children of each entered chunk.
    levels: Vec<&'a [Child]>,
}

impl<'a> Cursor<'a> {
    fn peek(&mut self) -> Option<&'a Child> {
        loop {
            if let [next, ..] = *self.levels.last()? {
                return Some(next);
            }
            self.levels.pop();
        }
    }

    /// Skips the child that [`peek`](Self::peek) has returned.
    fn pass(&mut self) {
        if let Some(level) = self.levels.last_mut() {
            *level = &level[1..];
        }
    }

    fn enter(&mut self, chunk: &'a Chunk) {
        self.pass();
        self.levels.push(&chunk.children);
    }
}

impl<'a> Iterator for Cursor<'a> {
    type Item = &'a Arc<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.peek()? {
                Child::Chunk(chunk) => self.enter(chunk),
                Child::Row(row) => {
                    self.pass();
                    return Some(row);
                }
            }
        }
    }
}

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        self.size() == other.size() && self.changed_since(other).next().is_none()
    }
}

impl Eq for Rows {}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|row| (&row.key, &row.register))).finish()
    }
}

impl FromIterator<(String, Register)> for Rows {
    fn from_iter<I: IntoIterator<Item = (String, Register)>>(entries: I) -> Self {
        let mut rows = Self::default();
        for (key, register) in entries {
            rows.insert(key, register);
        }
        rows
    }
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeSeq as _;

        let mut sequence = serializer.serialize_seq(Some(self.size().rows))?;
        for row in self.iter() {
            sequence.serialize_element(&(&row.key, &row.register))?;
        }
        sequence.end()
    }
}

impl<'de> Deserialize<'de> for Rows {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<(String, Register)>::deserialize(deserializer).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::format;

    use super::*;
    use crate::base::rng::{Rng, Stream};

    type Plain = BTreeMap<String, Register>;

    fn assert_searches_agree(rows: &Rows, plain: &Plain, prefix: &str, version: Version) {
        let keys =
            |rows: &mut dyn Iterator<Item = &Arc<Row>>| rows.map(|row| row.key.clone()).collect::<Vec<_>>();
        let with_prefix = || plain.iter().filter(|(key, _)| key.starts_with(prefix));
        let newer = with_prefix().filter(|(_, register)| register.version > version);

        assert!(rows.iter().map(|row| (&row.key, &row.register)).eq(plain));
        assert!(keys(&mut rows.with_prefix(prefix)).iter().eq(with_prefix().map(|(key, _)| key)));
        assert!(keys(&mut rows.newer(prefix, version)).iter().eq(newer.map(|(key, _)| key)));

        let (before, size) = rows.extent(prefix, 50);
        assert_eq!(before.rows, plain.keys().filter(|key| key.as_str() < prefix).count());
        assert_eq!(size.rows, with_prefix().count().min(50));
        assert_eq!(rows.at_offset(before.bytes).0, before);

        let page = rows.page(prefix, None, 50);
        assert_eq!(page.size(), size);
        assert!(keys(&mut page.iter()).iter().eq(with_prefix().take(50).map(|(key, _)| key)));

        let mut rest = Rows::from(RowsBuilder::from(rows.clone()));
        assert_eq!(rest, *rows);
        rest.remove_prefix(prefix);
        assert!(keys(&mut rest.iter()).iter().eq(plain.keys().filter(|key| !key.starts_with(prefix))));
        for row in rows.with_prefix(prefix) {
            rest.insert_shared(row);
        }
        assert!(rest.iter().eq(rows.iter()) && plain.keys().all(|key| rest.get(key).is_some()));
    }

    #[test]
    fn rows_agree_with_a_plain_map_and_clones_stay_frozen() {
        let mut rng = Rng::new([3; 32], Stream::Registers);
        let (mut rows, mut plain) = (Rows::default(), Plain::new());
        let mut version = Version::default();

        // The map grows to three levels, and then shrinks to one.
        for phase in 0..16 {
            let (frozen, frozen_plain, frozen_version) = (rows.clone(), plain.clone(), version);
            for _ in 0..[1, 30, 1_500, 1_500][phase % 4] {
                let key = format!("{}", rng.below(2_000));
                version.number += 1;
                if phase < 4 || phase < 8 && rng.below(2) == 0 {
                    let register = Register { value: vec![1; rng.below(200)], version };
                    let old = rows.insert(key.clone(), register.clone());
                    assert_eq!(old.map(|row| row.register.clone()), plain.insert(key, register));
                } else {
                    assert_eq!(rows.remove(&key).map(|row| row.register.clone()), plain.remove(&key));
                }
            }

            let keys: BTreeSet<&String> = plain.keys().chain(frozen_plain.keys()).collect();
            let changed = keys.into_iter().filter(|key| plain.get(*key) != frozen_plain.get(*key));
            assert!(rows.changed_since(&frozen).eq(changed.map(|key| (key, plain.get(key)))));
            for prefix in ["", "1", "77", "x"] {
                assert_searches_agree(&rows, &plain, prefix, frozen_version);
            }
            assert_searches_agree(&frozen, &frozen_plain, "5", Version::default());
        }
    }
}
