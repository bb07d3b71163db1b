//! This member's knowledge of whether its cluster has had registers, and the slot that keeps it (rule I7).
//!
//! ```text
//! the local table ──────────┐             ┌─► the local record
//! other members' records ───┼─► `known` ──┼─► the slot, which the replica's responses wait for
//! a forced roster ──────────┘             └─► the leader's decision to create a table
//! ```

use alloc::vec::Vec;

use serde::Serialize;

use crate::api::generation::Generation;
use crate::api::register_use::{RegisterUse, UseOfOrigin};
use crate::base::id::Slot;

/// A stored fact consists of the generation and the level.
const FACT_BYTES: usize = 8 + 1;

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct PriorUse {
    /// `None` while there is nothing to record, so that unused registers store nothing (rule I11).
    known: Option<UseOfOrigin>,
    /// The fact about the previous origin. It follows `known` in the slot, which is written before the roster, so
    /// a crash can return this member to that origin.
    previous: Option<UseOfOrigin>,
    /// The first fact in the slot.
    stored: Option<UseOfOrigin>,
    /// The content of the write in flight.
    writing: Option<UseOfOrigin>,
    serial: u64,
    has_disk: bool,
}

impl PriorUse {
    /// Restores the slot, which is `None` if the node has no disk, and empty if it was never
    /// written. `generation` comes from the stored roster.
    pub(super) fn restore(slot: Option<&[u8]>, generation: Generation) -> Result<Self, Slot> {
        let written = slot.filter(|bytes| !bytes.is_empty());
        let stored = written.map(|bytes| decode(bytes).ok_or(Slot::RegisterUse)).transpose()?;
        let previous = written.and_then(|bytes| decode(bytes.get(FACT_BYTES..)?));
        let mut prior_use =
            Self { known: stored, previous, stored, has_disk: slot.is_some(), ..Self::default() };

        // The slot is updated with each forced roster. A later roster comes from a disk of 0.1.4 or earlier.
        let is_current = stored.into_iter().chain(previous).any(|stored| {
            stored.generation.origin() == generation.origin() && stored.generation >= generation
        });
        let level = if is_current { RegisterUse::None } else { RegisterUse::implied_by(generation) };
        prior_use.learn(generation, level);
        Ok(prior_use)
    }

    pub(super) fn known(&self) -> UseOfOrigin {
        self.known.unwrap_or_default()
    }

    /// Returns the content of the slot.
    pub(super) const fn stored(&self) -> Option<UseOfOrigin> {
        self.stored
    }

    pub(super) fn is_unstored(&self) -> bool {
        self.has_disk && self.known != self.stored
    }

    fn level_in(&self, generation: Generation) -> RegisterUse {
        self.known().level_in(generation).max(self.previous.unwrap_or_default().level_in(generation))
    }

    /// Adds evidence about the local generation.
    pub(super) fn learn(&mut self, generation: Generation, level: RegisterUse) {
        let is_used = level.max(self.level_in(generation)) > RegisterUse::None;

        // Without the slot, a restart would take the bit of a forced roster for evidence.
        if !generation.is_unknown() && (is_used || generation.has_forced_bit()) {
            self.record(generation, level);
        }
    }

    fn record(&mut self, generation: Generation, level: RegisterUse) {
        let level = level.max(self.level_in(generation));
        let replaced = self.known.replace(UseOfOrigin { generation, level });
        if replaced.is_some_and(|fact| fact.generation.origin() != generation.origin()) {
            self.previous = replaced;
        }
    }

    /// Records what the replica is about to store. Returns whether the slot has that already.
    ///
    /// The slot is needed even for [`RegisterUse::None`]: a missing slot means that an earlier release has
    /// written the register files, whose damage must then count as a loss.
    pub(super) fn require_stored(&mut self, generation: Generation, level: RegisterUse) -> bool {
        if generation.is_unknown() {
            return true;
        }

        self.record(generation, level);
        !self.has_disk || self.stored.is_some_and(|stored| stored.level_in(generation) >= level)
    }

    /// Returns the serial number and the content of the next write, if one is due. One write is in flight at a
    /// time.
    pub(super) fn next_write(&mut self) -> Option<(u64, Vec<u8>)> {
        let known = self.known.filter(|_| self.writing.is_none() && self.is_unstored())?;
        self.writing = Some(known);
        self.serial += 1;
        Some((self.serial, [known].into_iter().chain(self.previous).flat_map(encode).collect()))
    }

    /// Writes the slot again. A process that resumes from a snapshot gets no confirmation of an earlier write,
    /// and a clone may have changed the slot.
    pub(super) const fn on_seed(&mut self) {
        self.stored = None;
        self.writing = None;
    }

    pub(super) const fn on_stored(&mut self, serial: u64) {
        if serial == self.serial && self.writing.is_some() {
            self.stored = self.writing.take();
        }
    }
}

const fn encode(fact: UseOfOrigin) -> [u8; FACT_BYTES] {
    let [a, b, c, d, e, f, g, h] = fact.generation.0.to_le_bytes();
    [a, b, c, d, e, f, g, h, fact.level as u8]
}

/// Decodes one fact. The bytes that follow are ignored.
fn decode(bytes: &[u8]) -> Option<UseOfOrigin> {
    let [generation @ .., level] = *bytes.first_chunk::<FACT_BYTES>()?;
    let level = *[RegisterUse::None, RegisterUse::Possible, RegisterUse::Certain].get(usize::from(level))?;
    Some(UseOfOrigin { generation: Generation(u64::from_le_bytes(generation)), level })
}
