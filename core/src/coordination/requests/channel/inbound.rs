//! The receiving half of a channel: it accepts each piece once, and reassembles long messages.

use alloc::borrow::Cow;
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::deadlines::soonest;
use crate::base::limits::{FRAGMENT_BYTES, QUERY_TIME_MAX};
use crate::base::sorted::{Entry, SortedMap};
use crate::base::time::Time;
use crate::coordination::requests::budget;
use crate::coordination::requests::message::HEAD_BYTES;
use crate::wire::{ChannelFrame, PIECE_WINDOW, PIECES_PER_WORD, Piece};

/// How long an echo waits for a frame with data, such as the response to the request that it acknowledges.
pub(super) const ECHO_DELAY: Duration = Duration::from_millis(1);
/// After this many bytes an echo does not wait, because the sender's window may be full.
const PROMPT_ECHO_BYTES: usize = 2 * FRAGMENT_BYTES;
/// A sender remembers no more markers than this.
const ECHOES_MAX: usize = 64;

/// A complete message. If there was no room for it, only its first [`HEAD_BYTES`] remain.
#[derive(Debug)]
pub(in crate::coordination::requests) struct Delivery<'a> {
    pub(in crate::coordination::requests) bytes: Cow<'a, [u8]>,
    pub(in crate::coordination::requests) deadline: Time,
}

/// The numbers of the pieces that were accepted, or that the sender has given up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct PieceSet {
    /// All lower numbers are in the set, and this one is not.
    below: u64,
    /// One bit for each number, starting at `below` rounded down to a multiple of 64.
    words: VecDeque<u64>,
}

impl PieceSet {
    fn word_of(&self, number: u64) -> usize {
        usize::try_from(number / PIECES_PER_WORD - self.below / PIECES_PER_WORD).unwrap_or(usize::MAX)
    }

    fn contains(&self, number: u64) -> bool {
        number < self.below
            || self
                .words
                .get(self.word_of(number))
                .is_some_and(|word| word >> (number % PIECES_PER_WORD) & 1 == 1)
    }

    /// Adds a number that is missing and within the window.
    fn insert(&mut self, number: u64) {
        let index = self.word_of(number);
        if index >= self.words.len() {
            self.words.resize(index + 1, 0);
        }
        self.words[index] |= 1 << (number % PIECES_PER_WORD);
        self.insert_below(self.below);
    }

    /// Adds all numbers below `floor`.
    fn insert_below(&mut self, floor: u64) {
        let mut below = floor.max(self.below);
        while self.contains(below) {
            below += 1;
        }

        self.words.drain(..self.word_of(below).min(self.words.len()));
        self.below = below;
        if self.words.len() == 1 && self.words[0] >> (below % PIECES_PER_WORD) == 0 {
            self.words.clear();
        }
    }
}

/// A message of which some fragments have arrived.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Partial {
    /// Room for the whole message, or only for its head.
    bytes: Vec<u8>,
    count: u8,
    /// How many of the `count` pieces have not arrived.
    missing: u8,
    deadline: Time,
    cost: usize,
}

impl Partial {
    fn add(&mut self, piece: &Piece<'_>) {
        let start = usize::from(piece.index) * FRAGMENT_BYTES;
        let end = self.bytes.len().min(start + piece.bytes.len());
        if start < end {
            self.bytes[start..end].copy_from_slice(&piece.bytes[..end - start]);
        }

        if piece.index + 1 == self.count {
            self.bytes.truncate(end);
        }
        self.missing -= 1;
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Inbound {
    accepted: PieceSet,
    /// The partial messages, by the number of their first piece.
    partials: SortedMap<u64, Partial>,
    /// Their cost in total.
    pub(super) partial_bytes: usize,
    /// No partial message expires earlier.
    next_expiry: Option<Time>,
    /// The latest deadline of any accepted piece. Until then, the sender may retransmit.
    pub(super) last_deadline: Time,
    echoes: Vec<[u8; 4]>,
    echo_due: Option<Time>,
    bytes_since_echo: usize,
}

impl Inbound {
    pub(super) fn next_wake(&self) -> Option<Time> {
        soonest(self.echo_due, self.next_expiry)
    }

    pub(super) fn is_echo_due(&self, now: Time) -> bool {
        self.echo_due.is_some_and(|due| due <= now)
    }

    pub(super) const fn received_below(&self) -> u64 {
        self.accepted.below
    }

    /// Handles the pieces and the marker of a frame. `free` is the unused budget for partial messages.
    pub(super) fn on_frame<'a>(
        &mut self,
        frame: &ChannelFrame<'a>,
        free: usize,
        now: Time,
    ) -> Vec<Delivery<'a>> {
        self.accepted.insert_below(frame.floor);
        while let Some(oldest) = self.partials.first_entry()
            && *oldest.key() + u64::from(oldest.get().count) <= frame.floor
        {
            self.partial_bytes -= oldest.remove().cost;
        }

        let limit = self.partial_bytes + free;
        let deliveries =
            frame.decoded_pieces().filter_map(|piece| self.on_piece(&piece, limit, now)).collect();

        self.bytes_since_echo = self.bytes_since_echo.saturating_add(frame.pieces.len());
        if frame.marker != 0 && self.echoes.len() < ECHOES_MAX {
            let due = if self.bytes_since_echo >= PROMPT_ECHO_BYTES { now } else { now + ECHO_DELAY };
            self.echo_due = Some(self.echo_due.map_or(due, |earlier| earlier.min(due)));
            self.echoes.push(frame.marker.to_le_bytes());
        }
        deliveries
    }

    /// Accepts a new piece, and returns the message that it completes. `limit` is the budget that the other
    /// channels leave.
    fn on_piece<'a>(&mut self, piece: &Piece<'a>, limit: usize, now: Time) -> Option<Delivery<'a>> {
        if self.accepted.contains(piece.number) {
            return None;
        }

        let deadline = now + Duration::from_millis(piece.millis_left.into()).min(QUERY_TIME_MAX);
        self.last_deadline = self.last_deadline.max(deadline);
        if piece.count == 1 {
            self.accepted.insert(piece.number);
            return Some(Delivery { bytes: Cow::Borrowed(piece.bytes), deadline });
        }

        let first = piece.number - u64::from(piece.index);
        let partial = match self.partials.entry(first) {
            Entry::Occupied(known) => Some(known.into_mut()).filter(|known| known.count == piece.count)?,
            Entry::Vacant(new) => {
                let partial = start_partial(piece.count, deadline, self.partial_bytes, limit)?;
                self.partial_bytes += partial.cost;
                self.next_expiry = Some(self.next_expiry.map_or(deadline, |next| next.min(deadline)));
                new.insert(partial)
            }
        };

        self.accepted.insert(piece.number);
        partial.add(piece);
        if partial.missing > 0 {
            return None;
        }

        let Partial { bytes, deadline, cost, .. } = self.partials.remove(&first)?;
        self.partial_bytes -= cost;
        Some(Delivery { bytes: Cow::Owned(bytes), deadline })
    }

    /// Takes the markers to echo, with the acknowledgements that must accompany them.
    pub(super) fn take_echoes(&mut self) -> (Vec<[u8; 4]>, Vec<[u8; 8]>) {
        if self.echo_due.take().is_none() {
            return (Vec::new(), Vec::new());
        }

        self.bytes_since_echo = 0;
        let received = self.accepted.words.iter().map(|word| word.to_le_bytes()).collect();
        (core::mem::take(&mut self.echoes), received)
    }

    /// Drops the partial messages whose deadline has passed.
    pub(super) fn expire(&mut self, now: Time) {
        if self.next_expiry.is_some_and(|next| next <= now) {
            self.partials.retain(|_, partial| partial.deadline > now);
            self.partial_bytes = self.partials.values().map(|partial| partial.cost).sum();
            self.next_expiry = self.partials.values().map(|partial| partial.deadline).min();
        }
    }

    /// Drops everything except the record of accepted pieces.
    pub(super) fn clear(&mut self) {
        let accepted = core::mem::take(&mut self.accepted);
        *self = Self { accepted, last_deadline: self.last_deadline, ..Self::default() };
    }

    pub(super) fn check(&self) {
        assert!(
            self.accepted.words.len() as u64 <= PIECE_WINDOW / PIECES_PER_WORD + 1,
            "accepted pieces are in the window"
        );
        let cost: usize = self.partials.values().map(|partial| partial.cost).sum();
        assert_eq!(cost, self.partial_bytes, "partial messages are charged");
    }
}

/// Reserves room for a whole message, or else for its head. The head lets the receiver refuse the message,
/// which would otherwise be retransmitted until its deadline.
fn start_partial(count: u8, deadline: Time, held: usize, limit: usize) -> Option<Partial> {
    let free = limit.saturating_sub(held);
    let whole = usize::from(count) * FRAGMENT_BYTES;
    let len = if budget::has_room(held, budget::cost(whole), free) { whole } else { HEAD_BYTES };

    let cost = budget::cost(len);
    (cost <= free).then(|| Partial { bytes: vec![0; len], count, missing: count, deadline, cost })
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;
    use crate::base::sorted::SortedSet;

    proptest! {
        #[test]
        #[ignore = "long"]
        fn piece_set_agrees_with_a_plain_set(steps in prop::collection::vec((any::<bool>(), 0_u64..300), 0..200)) {
            let mut set = PieceSet::default();
            let mut plain = SortedSet::new();

            for (is_floor, number) in steps {
                if is_floor && number % 8 == 0 {
                    set.insert_below(number);
                    plain.extend(0..number);
                } else if plain.insert(number) {
                    set.insert(number);
                }

                let received: Vec<_> = set.words.iter().map(|word| word.to_le_bytes()).collect();
                let frame = ChannelFrame { received_below: set.below, received: &received, ..ChannelFrame::default() };
                prop_assert!((0..400).all(|number| set.contains(number) == plain.contains(&number)));
                prop_assert!((0..400).all(|number| frame.acknowledges(number) == plain.contains(&number)));
            }
        }
    }
}
