//! Watches on the member maps and the KV store: the current values, then each change.

use std::collections::VecDeque;

use bruit_core::store::{Change, Cursor, Maps, Value};
use bruit_core::{Node, kv};

use crate::base::waiters::{KeySpace, Topic};

/// An update from a watch on the member maps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreUpdate {
    /// A snapshot of all current values, ordered by member and key. It replaces all earlier updates. The
    /// first update is always a snapshot, and a new snapshot is sent if the reader falls too far behind.
    All(Vec<Value<'static>>),
    /// A key has changed.
    Changed(Change<'static>),
}

/// An update from a watch on the KV store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvUpdate {
    /// A snapshot of all current values, ordered by key. It replaces all earlier updates. The first update is
    /// always a snapshot, and a new snapshot is sent if the reader falls too far behind.
    All(Vec<kv::Entry<'static>>),
    /// A key has changed.
    Changed(kv::Change<'static>),
}

/// A source of updates for the drivers' watch iterators.
pub trait Follows {
    /// The type of update that the reader receives.
    type Update;

    /// The kind of event that wakes a reader of this watch.
    const TOPIC: Topic = Topic::Status;

    /// Creates a watch that starts with the current values of the keys under `prefix`.
    fn from_prefix(prefix: String) -> Self;

    /// Returns the next update, or `None` if nothing has changed.
    fn next_of(&mut self, node: &Node) -> Option<Self::Update>;

    /// Returns the cursor after the node's latest change.
    fn cursor_of(node: &Node) -> Cursor;

    /// Returns the topic that wakes a reader of the keys under `prefix`.
    #[must_use]
    fn topic_of(_prefix: &str) -> Topic {
        Self::TOPIC
    }

    /// Skips the changes before `cursor`, none of which concerns this watch.
    fn skip_to(&mut self, _cursor: Cursor) {}
}

/// A reader's position in the sequence of changes, restricted to the keys under one prefix.
#[derive(Clone)]
struct WatchCursor<C> {
    prefix: String,
    since: Option<Cursor>,
    unread_changes: VecDeque<C>,
}

/// Prints no payloads or values.
impl<C> std::fmt::Debug for WatchCursor<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WatchCursor").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl<C> WatchCursor<C> {
    const fn new(prefix: String) -> Self {
        Self { prefix, since: None, unread_changes: VecDeque::new() }
    }

    /// Returns the next change, or `Err` if the reader needs a new snapshot.
    fn next(
        &mut self,
        end: Cursor,
        changes: impl FnOnce(&str, Cursor) -> Option<Vec<C>>,
    ) -> Result<Option<C>, &str> {
        if self.unread_changes.is_empty() && self.since != Some(end) {
            let since = self.since.replace(end);
            let Some(new) = since.and_then(|since| changes(&self.prefix, since)) else {
                return Err(&self.prefix);
            };
            self.unread_changes.extend(new);
        }
        Ok(self.unread_changes.pop_front())
    }
}

/// A cursor over the changes to a key prefix in the member maps.
#[derive(Clone, Debug)]
pub struct Follower(WatchCursor<Change<'static>>);

impl Follower {
    /// Creates a cursor that starts with the current values of the keys under `prefix`.
    #[must_use]
    pub const fn new(prefix: String) -> Self {
        Self(WatchCursor::new(prefix))
    }

    /// Returns the next update, or `None` if nothing has changed.
    pub fn next(&mut self, store: Maps<'_>) -> Option<StoreUpdate> {
        let changes = |prefix: &str, since| {
            let changes = store.changes(prefix, since).ok()?;
            Some(changes.into_iter().map(Change::into_owned).collect())
        };
        match self.0.next(store.cursor(), changes) {
            Ok(change) => change.map(StoreUpdate::Changed),
            Err(prefix) => Some(StoreUpdate::All(store.values(prefix).map(Value::into_owned).collect())),
        }
    }
}

impl Follows for Follower {
    type Update = StoreUpdate;

    const TOPIC: Topic = Topic::Maps;

    fn from_prefix(prefix: String) -> Self {
        Self::new(prefix)
    }

    fn next_of(&mut self, node: &Node) -> Option<StoreUpdate> {
        self.next(node.store())
    }

    fn cursor_of(node: &Node) -> Cursor {
        node.store().cursor()
    }

    fn topic_of(prefix: &str) -> Topic {
        Topic::Keys(KeySpace::Maps, prefix.to_owned())
    }

    fn skip_to(&mut self, cursor: Cursor) {
        self.0.since = self.0.since.max(Some(cursor));
    }
}

/// A cursor over the changes to a key prefix in the KV store.
#[derive(Clone, Debug)]
pub struct KvFollower(WatchCursor<kv::Change<'static>>);

impl KvFollower {
    /// Creates a cursor that starts with the current values of the keys under `prefix`.
    #[must_use]
    pub const fn new(prefix: String) -> Self {
        Self(WatchCursor::new(prefix))
    }

    /// Returns the next update, or `None` if nothing has changed.
    pub fn next(&mut self, keys: kv::Keys<'_>) -> Option<KvUpdate> {
        let changes = |prefix: &str, since| {
            let changes = keys.changes(prefix, since).ok()?;
            Some(changes.into_iter().map(kv::Change::into_owned).collect())
        };
        match self.0.next(keys.cursor(), changes) {
            Ok(change) => change.map(KvUpdate::Changed),
            Err(prefix) => Some(KvUpdate::All(keys.list(prefix).map(kv::Entry::into_owned).collect())),
        }
    }
}

impl Follows for KvFollower {
    type Update = KvUpdate;

    const TOPIC: Topic = Topic::Kv;

    fn from_prefix(prefix: String) -> Self {
        Self::new(prefix)
    }

    fn next_of(&mut self, node: &Node) -> Option<KvUpdate> {
        self.next(node.kv())
    }

    fn cursor_of(node: &Node) -> Cursor {
        node.kv().cursor()
    }

    fn topic_of(prefix: &str) -> Topic {
        Topic::Keys(KeySpace::Kv, prefix.to_owned())
    }

    fn skip_to(&mut self, cursor: Cursor) {
        self.0.since = self.0.since.max(Some(cursor));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::limits::CHANGES_MAX;
    use bruit_core::{Boot, Command, Config, Event, Node, NodeId, Time, Write};

    #[test]
    fn a_watch_that_falls_behind_gets_a_new_snapshot() {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        let write =
            |node: &mut Node, writes| drop(node.handle(Event::Command(Command::Write(writes)), Time::ZERO));

        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        write(&mut node, vec![Write::put("a/1", "x"), Write::put("b", "y")]);
        let mut follower = Follower::new("a/".to_owned());
        let describe = |update: Option<StoreUpdate>| match update {
            Some(StoreUpdate::All(values)) => format!("{} values", values.len()),
            Some(StoreUpdate::Changed(Change { key, value, .. })) => format!("{key} {}", value.is_some()),
            None => String::new(),
        };

        assert_eq!(describe(follower.next(node.store())), "1 values");
        assert_eq!(describe(follower.next(node.store())), "");

        write(&mut node, vec![Write::put("a/2", "x"), Write::put("b", "z"), Write::delete("a/1")]);
        let both = [describe(follower.next(node.store())), describe(follower.next(node.store()))];
        assert_eq!(both, ["a/1 false", "a/2 true"]);
        assert_eq!(describe(follower.next(node.store())), "");

        for number in 0..=CHANGES_MAX {
            write(&mut node, vec![Write::put("b", number.to_string())]);
        }
        assert_eq!(describe(follower.next(node.store())), "1 values");
    }
}
