//! A sorted map and a sorted set that compile to little code.
//!
//! They replace `BTreeMap` and `BTreeSet` wherever users do not see the type. bruit has about 300 such types. A B-tree
//! adds 150 functions for each, which would make two fifths of an unoptimised build.
//!
//! The entries lie in a list of short sorted chunks. A lookup takes two binary searches, and an insertion moves the
//! entries of one chunk. Splitting a chunk also moves the list, which is rare and copies no entry.
//! The methods have the meaning of those of the standard library.

mod entry;
mod iter;
mod map;
mod set;
#[cfg(test)]
mod tests;
mod traits;

pub use entry::{Entry, OccupiedEntry, VacantEntry};
pub use iter::{Iter, Keys, Range};
pub use map::SortedMap;
pub use set::SortedSet;
