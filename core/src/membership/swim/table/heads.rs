//! Paged storage for the entries' heads, indexed by row.
//!
//! A large table grows by pages. A single array would be copied repeatedly, and would waste as much memory
//! through fragmentation as it uses.

use alloc::vec::Vec;

use serde::Serialize;

use super::head::Head;
use super::{LARGE_TABLE_LEN, grow};

/// The number of entries per page. The first page is accessed without indirection.
const PAGE_LEN: usize = LARGE_TABLE_LEN;

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Heads {
    first: Vec<Head>,
    pages: Vec<Vec<Head>>,
    len: u32,
}

impl Heads {
    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    /// Appends an entry's fixed-size fields, and returns the entry's row number.
    pub(super) fn push(&mut self, head: Head) -> u32 {
        let row = self.len;
        self.len += 1;
        if row > 0 && (row as usize).is_multiple_of(PAGE_LEN) {
            self.pages.push(Vec::with_capacity(PAGE_LEN));
        }

        let page = self.pages.last_mut().unwrap_or(&mut self.first);
        grow(page, 1);
        page.push(head);
        row
    }

    #[inline(always)]
    pub(super) fn get(&self, row: u32) -> &Head {
        let row = row as usize;
        if row < self.first.len() { &self.first[row] } else { self.paged(row - PAGE_LEN) }
    }

    #[inline(always)]
    pub(super) fn get_mut(&mut self, row: u32) -> &mut Head {
        let row = row as usize;
        if row < self.first.len() { &mut self.first[row] } else { self.paged_mut(row - PAGE_LEN) }
    }

    #[inline]
    fn paged(&self, offset: usize) -> &Head {
        &self.pages[offset / PAGE_LEN][offset % PAGE_LEN]
    }

    #[inline]
    fn paged_mut(&mut self, offset: usize) -> &mut Head {
        &mut self.pages[offset / PAGE_LEN][offset % PAGE_LEN]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Incarnation, MemberState, NodeId};
    use crate::membership::swim::rules::Claim;

    #[test]
    fn entries_keep_their_row_numbers_when_pages_are_added() {
        let mut heads = Heads::default();
        let claim = Claim::new(Incarnation::first(1), MemberState::Alive);
        for row in 0..2_500 {
            assert_eq!(heads.push(Head::new(NodeId(row.into()), claim, 0)), row);
            heads.get_mut(row).counter = row;
        }

        let kept = |row| (heads.get(row).id, heads.get(row).counter) == (NodeId(row.into()), row);
        assert!((0..heads.len()).all(kept));
    }
}
