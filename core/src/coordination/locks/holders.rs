//! The tokens of the present holders, by the hash with which a fence names its lock (rule I9).

use alloc::vec::Vec;

use serde::Serialize;

use crate::api::register::Fence;
use crate::base::sorted::SortedMap;

/// An index of the leader's lock table.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Holders {
    tokens: SortedMap<u64, u64>,
    /// The grants and first claims that the registers have not taken yet. They do so in each event.
    new: Vec<Fence>,
}

impl Holders {
    /// Records the token with which a lock is held, or that the lock is free.
    pub(super) fn update(&mut self, name: &str, token: Option<u64>) {
        let lock = Fence::lock(name, 0).lock;
        let Some(token) = token else {
            self.tokens.remove(&lock);
            return;
        };

        if self.tokens.insert(lock, token) != Some(token) {
            self.new.push(Fence { lock, token });
        }
    }

    /// Forgets the holders, because their lock table has ended.
    pub(super) fn clear(&mut self) {
        self.tokens.clear();
    }

    pub(crate) fn token(&self, lock: u64) -> Option<u64> {
        self.tokens.get(&lock).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Fence> {
        self.tokens.iter().map(|(&lock, &token)| Fence { lock, token })
    }

    pub(crate) const fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    pub(crate) fn take_new(&mut self) -> Vec<Fence> {
        core::mem::take(&mut self.new)
    }
}
