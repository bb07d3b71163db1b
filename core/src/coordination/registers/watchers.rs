//! The reads of watches that a leader holds until it has committed a change of their prefix (rule I18).

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use serde::Serialize;

use super::env::Env;
use super::list::FrozenList;
use super::message::{Change, Message, SPAN_BYTES, Span, Stamp};
use super::replica::Replica;
use crate::api::rows::Rows;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::coordination::requests::RegisterLane;

/// A watch is forgotten once it has not been renewed for about the lease divided by this.
const MEMORY_DIVISOR: u32 = 2;

/// A committed state of the leader's table.
pub(super) type Committed = (Stamp, Rows);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Read {
    /// The member needs an answer, even if nothing has changed since this state.
    New(Stamp),
    Held(Stamp),
    Answered,
    /// The answer was passed to the channel.
    InChannel {
        since: Stamp,
        sent_at: Time,
    },
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Watcher {
    read: Read,
    renewed_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Watchers {
    by_prefix: SortedMap<String, SortedMap<NodeId, Watcher>>,
    count: usize,
    forgets_at: Time,
    /// The prefixes whose reads are examined after each commit, until the entry with this index has committed.
    due: SortedMap<String, u64>,
    /// The latest committed state, if it was kept, and whether the due prefixes were examined with it.
    committed: Option<Committed>,
    is_examined: bool,
}

impl Watchers {
    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn on_committed(&mut self, committed: Option<Committed>) {
        self.committed = committed;
        self.is_examined = false;
    }

    /// Answers a read, or holds it. Beyond the limit, a member learns of a change only when it asks again.
    pub(super) fn on_read(
        &mut self,
        member: NodeId,
        prefix: &str,
        since: Stamp,
        replica: &Replica,
        env: &mut Env<'_>,
    ) {
        let known = self.by_prefix.get(prefix).and_then(|members| members.get(&member));
        if let Some(&Watcher { read: Read::InChannel { since: answered, sent_at }, .. }) = known
            && answered == since
            && env.may_be_in_channel(member, sent_at)
        {
            return;
        }

        let is_remembered = known.is_some() || self.count < env.limits.watchers;
        let mut read = Read::New(since);
        if let Some(committed) = &self.committed {
            read = answer(read, member, prefix, committed, replica, env);
        }
        if !is_remembered {
            return;
        }

        let members = self.by_prefix.entry(prefix.into()).or_default();
        self.count += usize::from(members.insert(member, Watcher { read, renewed_at: env.now }).is_none());

        // An open round may have changed the prefix before anybody watched it.
        let head = replica.table.stamp;
        if self.committed.as_ref().is_none_or(|(stamp, _)| *stamp != head) {
            self.due.insert(prefix.into(), head.index);
        }
    }

    /// Records an uncommitted write.
    pub(super) fn on_write(&mut self, rows: &[Change], stamp: Stamp) {
        for change in rows {
            let (Change::Row { key, .. } | Change::DeletePrefix(key)) = change else { continue };
            self.due.extend(
                prefixes_of(key, &self.by_prefix).into_iter().map(|prefix| (prefix.into(), stamp.index)),
            );

            if let Change::DeletePrefix(_) = change {
                let later = self.by_prefix.range::<String, _>(key..).map(|(prefix, _)| prefix);
                let inner = later.take_while(|prefix| prefix.starts_with(key));
                self.due.extend(inner.map(|prefix| (prefix.clone(), stamp.index)));
            }
        }
    }

    /// Answers the held reads whose prefixes the latest commit has changed.
    pub(super) fn step(&mut self, replica: &Replica, env: &mut Env<'_>) {
        self.forget_old(env);
        let Some(committed) = &self.committed else { return };
        if core::mem::replace(&mut self.is_examined, true) {
            return;
        }

        self.due.retain(|prefix, index| {
            for (member, watcher) in self.by_prefix.get_mut(prefix).into_iter().flatten() {
                watcher.read = answer(watcher.read, *member, prefix, committed, replica, env);
            }
            *index > committed.0.index
        });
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
        self.due.retain(|prefix, _| self.by_prefix.contains_key(prefix));
        self.count = self.by_prefix.values().map(SortedMap::len).sum();
    }
}

/// Sends the answer that a read needs, and returns the read's next state.
fn answer(
    read: Read,
    member: NodeId,
    prefix: &str,
    (stamp, rows): &Committed,
    replica: &Replica,
    env: &mut Env<'_>,
) -> Read {
    let (Read::New(since) | Read::Held(since)) = read else { return read };

    let bytes_max = if member == env.me { usize::MAX } else { env.limits.long_list_bytes };
    let is_known = replica.changes.leads_to(since, *stamp);
    let changes = is_known.then(|| replica.changes.changes(rows, prefix, since, bytes_max)).flatten();
    let bytes = changes.as_ref().map_or(0, |changes| changes.size().bytes) + prefix.len() + SPAN_BYTES;
    let is_long = bytes > env.limits.inline_bytes && member != env.me;

    let Some(changes) = changes.filter(|_| !is_long || env.has_room_for_long_result(member, 0)) else {
        env.send(member, Message::Behind { prefix: prefix.into() });
        return Read::Answered;
    };
    let is_unchanged = changes.size().rows == 0;
    if is_unchanged && read == Read::Held(since) {
        return read;
    }

    let span = Span { after: Some(since), stamp: *stamp, count: rows.extent(prefix, usize::MAX).1.rows };
    let message = Message::Changed { prefix: prefix.into(), span, rows: FrozenList::new(changes).encode() };
    if is_long {
        env.send_long(member, RegisterLane::Values, message, env.now + env.lease_duration);
        return Read::InChannel { since, sent_at: env.now };
    }

    env.send_result(member, message, bytes);
    if is_unchanged { Read::Held(since) } else { Read::Answered }
}

/// Returns the watched prefixes of a key, the longest first.
fn prefixes_of<'a, V>(key: &'a str, watched: &SortedMap<String, V>) -> Vec<&'a str> {
    let mut found = Vec::new();
    let mut bound = Bound::Included(key);

    while let Some((prefix, _)) = watched.range::<str, _>((Bound::Unbounded, bound)).next_back() {
        let common = prefix.chars().zip(key.chars()).take_while(|(one, other)| one == other);
        let common = &key[..common.map(|(one, _)| one.len_utf8()).sum()];

        // Any further prefix of the key is also one of the part that both have in common.
        if common.len() == prefix.len() {
            found.push(common);
            bound = Bound::Excluded(common);
        } else {
            bound = Bound::Included(common);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_watched_prefixes_of_a_key_are_found() {
        let prefixes = ["", "a", "a/1", "a/ä", "a/ö", "a/öa", "a/öbc", "b"];
        let watched = prefixes.into_iter().map(|prefix| (prefix.into(), ())).collect();
        assert_eq!(prefixes_of("a/öb", &watched), ["a/ö", "a", ""]);
    }
}
