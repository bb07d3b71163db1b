//! The watches that a leader remembers, so that it can give their members a hint at the next write (rule I18).

use alloc::string::String;
use core::ops::Bound;

use serde::Serialize;

use super::env::Env;
use super::message::{Change, Digest, Message};
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A watch is forgotten once it has not been renewed for about the lease divided by this.
const MEMORY_DIVISOR: u32 = 2;

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Watcher {
    /// The digest of the prefix. A write to it removes the watcher, so this is always current.
    digest: Digest,
    renewed_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Watchers {
    by_prefix: SortedMap<String, SortedMap<NodeId, Watcher>>,
    count: usize,
    forgets_at: Time,
}

impl Watchers {
    /// Returns whether a member is known to have the current digest, which saves computing it.
    pub(super) fn has(&self, member: NodeId, prefix: &str, digest: Digest) -> bool {
        self.by_prefix
            .get(prefix)
            .and_then(|members| members.get(&member))
            .is_some_and(|watcher| watcher.digest == digest)
    }

    /// Remembers that a member has the current digest of a prefix.
    pub(super) fn insert(&mut self, member: NodeId, prefix: &str, digest: Digest, env: &Env<'_>) {
        self.forget_old(env);
        if self.count < env.limits.watchers || self.has(member, prefix, digest) {
            let members = self.by_prefix.entry(prefix.into()).or_default();
            self.count +=
                usize::from(members.insert(member, Watcher { digest, renewed_at: env.now }).is_none());
        }
    }

    fn forget_old(&mut self, env: &Env<'_>) {
        if env.now < self.forgets_at {
            return;
        }

        let memory = env.lease_duration / MEMORY_DIVISOR;
        self.forgets_at = env.now + memory;
        self.by_prefix.retain(|_, members| {
            members.retain(|_, watcher| env.now < watcher.renewed_at + memory);
            !members.is_empty()
        });
        self.count = self.by_prefix.values().map(SortedMap::len).sum();
    }

    /// Gives a hint to the watchers of these rows, and forgets them.
    pub(super) fn on_write(&mut self, rows: &[Change], env: &mut Env<'_>) {
        for change in rows {
            let Change::Row { key, .. } = change else { continue };
            while let Some((prefix, members)) = self.remove_prefix_of(key) {
                self.count -= members.len();
                for member in members.into_keys() {
                    env.send(member, Message::Watched { prefix: prefix.clone(), has_changed: true });
                }
            }
        }
    }

    /// Removes the longest watched prefix of a key.
    fn remove_prefix_of(&mut self, key: &str) -> Option<(String, SortedMap<NodeId, Watcher>)> {
        let mut bound = key;
        loop {
            let (prefix, _) =
                self.by_prefix.range::<str, _>((Bound::Unbounded, Bound::Included(bound))).next_back()?;
            let common = prefix.chars().zip(key.chars()).take_while(|(one, other)| one == other);
            bound = &key[..common.map(|(one, _)| one.len_utf8()).sum()];

            // Otherwise, any watched prefix of the key is also one of the part that both have in common.
            if bound.len() == prefix.len() {
                return self.by_prefix.remove_entry(bound);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    #[test]
    fn all_watched_prefixes_of_a_key_are_found() {
        let mut watchers = Watchers::default();
        for prefix in ["", "a", "a/1", "a/ä", "a/ö", "a/öa", "a/öbc", "b"] {
            watchers.by_prefix.insert(prefix.into(), SortedMap::new());
        }

        let found: Vec<String> = core::iter::from_fn(|| Some(watchers.remove_prefix_of("a/öb")?.0)).collect();
        assert_eq!(found, ["a/ö", "a", ""]);
    }
}
