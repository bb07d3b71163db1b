//! The order in which the members are probed (SWIM §4.3).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{LARGE, grow};
use crate::base::rng::Rng;

/// The rows of the members that can be probed. They are reshuffled after each pass, so two probes of one
/// member are at most 2n − 1 periods apart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Order {
    places: Vec<u32>,
    cursor: usize,
}

impl Order {
    pub(super) const fn len(&self) -> usize {
        self.places.len()
    }

    /// Gives a member a random place in the order.
    pub(super) fn enter(&mut self, row: u32, rng: &mut Rng) {
        let at = rng.below(self.places.len() + 1);
        grow(&mut self.places, 1);
        if self.places.len() < LARGE {
            self.places.insert(at, row);
        } else {
            // To shift so many would cost more than all else in a join. It only matters whether its turn in this round is over.
            self.places.push(row);
            if at < self.cursor {
                let last = self.places.len() - 1;
                self.places.swap(self.cursor, last);
            }
        }
        self.cursor += usize::from(at < self.cursor);
    }

    pub(super) fn leave(&mut self, row: u32) {
        if let Some(at) = self.places.iter().position(|other| *other == row) {
            self.places.remove(at);
            self.cursor -= usize::from(at < self.cursor);
        }
    }

    pub(super) fn next(&mut self, rng: &mut Rng) -> Option<u32> {
        if self.cursor >= self.places.len() {
            rng.shuffle(&mut self.places);
            self.cursor = 0;
        }
        if self.places.len() >= LARGE {
            let drawn = self.cursor + rng.below(self.places.len() - self.cursor);
            self.places.swap(self.cursor, drawn);
        }
        let row = *self.places.get(self.cursor)?;
        self.cursor += 1;
        Some(row)
    }

    /// A random member; `None` if there is none.
    pub(super) fn any(&self, rng: &mut Rng) -> Option<u32> {
        if self.places.is_empty() { None } else { Some(self.places[rng.below(self.places.len())]) }
    }

    pub(super) fn check(&self) {
        assert!(self.cursor <= self.places.len(), "the cursor is within the order");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Stream;

    #[test]
    fn a_member_that_enters_a_long_order_takes_nobody_s_turn() {
        let (mut order, mut rng) = (Order::default(), Rng::new([7; 32], Stream::Membership));
        (0..2_000).for_each(|row| order.enter(row, &mut rng));
        let mut probed: Vec<u32> = (0..900).filter_map(|_| order.next(&mut rng)).collect();
        (2_000..3_000).for_each(|row| order.enter(row, &mut rng));
        probed.extend(&order.places[order.cursor..]);
        probed.retain(|row| *row < 2_000);
        probed.sort_unstable();
        assert!(probed.into_iter().eq(0..2_000));
    }
}
