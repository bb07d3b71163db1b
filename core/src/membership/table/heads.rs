//! The heads of all entries, by their places.
//!
//! A large table grows by pages. As one array it would be copied again and again, and leave as much memory in holes as it uses.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::head::Head;
use super::{LARGE, grow};

/// So many heads stand in one array. Those of the first are found in one step.
const PAGE: usize = LARGE;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Heads {
    first: Vec<Head>,
    pages: Vec<Vec<Head>>,
    len: u32,
}

impl Heads {
    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    /// Adds a head, and returns its place.
    pub(super) fn push(&mut self, head: Head) -> u32 {
        let row = self.len;
        self.len += 1;
        if row > 0 && (row as usize).is_multiple_of(PAGE) {
            self.pages.push(Vec::with_capacity(PAGE));
        }
        let page = self.pages.last_mut().unwrap_or(&mut self.first);
        grow(page, 1);
        page.push(head);
        row
    }

    #[inline(always)]
    pub(super) fn get(&self, row: u32) -> &Head {
        let row = row as usize;
        if row < self.first.len() { &self.first[row] } else { self.paged(row - PAGE) }
    }

    #[inline(always)]
    pub(super) fn get_mut(&mut self, row: u32) -> &mut Head {
        let row = row as usize;
        if row < self.first.len() { &mut self.first[row] } else { self.paged_mut(row - PAGE) }
    }

    #[inline]
    fn paged(&self, beyond: usize) -> &Head {
        &self.pages[beyond / PAGE][beyond % PAGE]
    }

    #[inline]
    fn paged_mut(&mut self, beyond: usize) -> &mut Head {
        &mut self.pages[beyond / PAGE][beyond % PAGE]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Incarnation, MemberState, NodeId};
    use crate::membership::rules::Claim;

    #[test]
    fn heads_keep_their_places_beyond_the_first_array() {
        let (mut heads, claim) = (Heads::default(), Claim::new(Incarnation::first(1), MemberState::Alive));
        for row in 0..2_500 {
            assert_eq!(heads.push(Head::new(NodeId(row.into()), claim, 0)), row);
            heads.get_mut(row).counter = row;
        }
        let kept = |row| (heads.get(row).id, heads.get(row).counter) == (NodeId(row.into()), row);
        assert!((0..heads.len()).all(kept));
    }
}
