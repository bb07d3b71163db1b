//! Snapshots of the live members with their maps. Consecutive snapshots share the maps that have not changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bruit_core::sorted::SortedMap;
use bruit_core::store::{Cursor, Maps, Revision};
use bruit_core::{Member, NodeId, Staleness, Time};

use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::subscriptions::view::View;

/// The keys and values of one member in a [`LiveView`].
pub type MemberMap = BTreeMap<String, Vec<u8>>;

/// An immutable snapshot of the members that are Alive or Suspect, each with the map of its current process.
///
/// A restarted member has an empty map until its new process has published one. Values that the new process
/// restored from its state directory are omitted until it writes them again. See [`Maps::current`].
#[derive(Debug)]
pub struct LiveView {
    view: Arc<View>,
    /// One map for each live member of the view, in the same order.
    maps: Vec<Arc<MemberMap>>,
    ids: Vec<NodeId>,
    staleness: Option<Staleness>,
}

impl Driver {
    /// Wakes the readers of live views if those have become stale or current.
    pub(super) fn note_staleness(&mut self, now: Time) {
        let staleness = self.node.staleness(now);
        if std::mem::replace(&mut self.subscribers.staleness, staleness) != staleness {
            self.subscribers.store_version += 1;
            self.waiters.wake(&Topic::Maps);
        }
    }
}

impl LiveView {
    /// Returns whether this view may lack services that are running, because this member has just started, is
    /// isolated or is leaving. **Keep the previous view then.** A new one follows when that ends.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.staleness.is_some()
    }

    /// Returns why this view is [stale](Self::is_stale).
    #[must_use]
    pub const fn staleness(&self) -> Option<Staleness> {
        self.staleness
    }

    /// Returns the live members with their maps, including this member, ordered by id.
    ///
    /// An unchanged map is shared with the subscription's previous snapshot, so [`Arc::ptr_eq`] detects it.
    pub fn iter(&self) -> impl Iterator<Item = (&Member<'static>, &Arc<MemberMap>)> {
        self.view.live_members().zip(&self.maps)
    }

    /// Returns a live member with its map.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<(&Member<'static>, &Arc<MemberMap>)> {
        Some((self.view.member(id)?, &self.maps[self.ids.binary_search(&id).ok()?]))
    }
}

/// A reader's position in the sequence of [`LiveView`]s for one key prefix.
pub(crate) struct LiveFollower {
    prefix: String,
    /// The driver's change counters for the view and for the member maps, as of the last read.
    seen_versions: Option<(u64, u64)>,
    /// The end of the maps' changes, as of the last read.
    cursor: Option<Cursor>,
    staleness: Option<Staleness>,
    /// The maps of the last snapshot. Once the reader has dropped that, they can be changed in place.
    copies: SortedMap<NodeId, MapCopy>,
}

/// The copy of one member's current map.
struct MapCopy {
    boot: u64,
    revision: Option<Revision>,
    map: Arc<MemberMap>,
}

/// Prints no payloads or values.
impl std::fmt::Debug for LiveFollower {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LiveFollower").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl LiveFollower {
    /// Creates a reader that starts with the current snapshot.
    #[must_use]
    pub(crate) const fn new(prefix: String) -> Self {
        Self { prefix, seen_versions: None, cursor: None, staleness: None, copies: SortedMap::new() }
    }

    /// Returns whether a member or a map may have changed since the last read.
    #[must_use]
    pub(crate) fn is_behind(&self, driver: &Driver) -> bool {
        self.seen_versions != Some((driver.view_version(), driver.store_version()))
    }

    /// Returns a new snapshot, or `None` if no member and no key under the prefix has changed.
    pub(crate) fn next(&mut self, driver: &mut Driver) -> Option<Arc<LiveView>> {
        if !self.is_behind(driver) {
            return None;
        }
        let seen = self.seen_versions.replace((driver.view_version(), driver.store_version()));
        let mut has_changed = seen.is_none_or(|(view_version, _)| view_version != driver.view_version());

        let staleness = driver.node().staleness(driver.clock().now());
        has_changed |= std::mem::replace(&mut self.staleness, staleness) != staleness;

        let view = driver.view();
        let store = driver.node().store();
        let changed_keys = self.take_changed_keys(store);
        let ids: Vec<NodeId> = view.live_members().map(|member| member.id).collect();
        self.copies.retain(|id, _| ids.binary_search(id).is_ok());

        for member in view.live_members() {
            let empty = || MapCopy { boot: member.boot, revision: None, map: Arc::default() };
            let keys = changed_keys.as_ref().map(|keys| keys.get(&member.id).map_or(&[][..], Vec::as_slice));
            let copy = self.copies.entry(member.id).or_insert_with(empty);
            has_changed |= copy.update(member, &self.prefix, keys, store);
        }

        let maps = || self.copies.values().map(|copy| Arc::clone(&copy.map)).collect();
        has_changed.then(|| Arc::new(LiveView { view, maps: maps(), ids, staleness }))
    }

    /// Returns each member's keys that have changed since the last read, unless they are too many to know.
    fn take_changed_keys(&mut self, store: Maps<'_>) -> Option<SortedMap<NodeId, Vec<String>>> {
        let since = self.cursor.replace(store.cursor())?;
        let mut keys: SortedMap<_, Vec<_>> = SortedMap::new();
        for change in store.changes(&self.prefix, since).ok()? {
            keys.entry(change.owner).or_default().push(change.key.into_owned());
        }
        Some(keys)
    }
}

impl MapCopy {
    /// Makes this copy current, and returns whether that has changed it. `keys` are those that may differ, if known.
    fn update(
        &mut self,
        member: &Member<'_>,
        prefix: &str,
        keys: Option<&[String]>,
        store: Maps<'_>,
    ) -> bool {
        let revision = store.current_revision(member.id);
        let is_same_map = self.boot == member.boot && self.revision.is_some() && revision.is_some();
        self.boot = member.boot;
        let has_same_revision = std::mem::replace(&mut self.revision, revision) == revision;

        if let Some(keys) = keys.filter(|_| is_same_map) {
            return self.update_keys(member.id, keys, store);
        }
        if has_same_revision {
            return false;
        }

        let values = || store.current(member.id, prefix).map(|value| (value.key, value.bytes));
        let has_changed = !values().eq(self.map.iter().map(|(key, bytes)| (key.into(), bytes.into())));
        if has_changed {
            self.map =
                Arc::new(values().map(|(key, bytes)| (key.into_owned(), bytes.into_owned())).collect());
        }
        has_changed
    }

    fn update_keys(&mut self, owner: NodeId, keys: &[String], store: Maps<'_>) -> bool {
        let mut has_changed = false;
        for key in keys {
            let value = store.current(owner, key).next().filter(|value| value.key == *key);
            if value.as_ref().map(|value| &*value.bytes) == self.map.get(key).map(Vec::as_slice) {
                continue;
            }

            has_changed = true;
            match value {
                Some(value) => Arc::make_mut(&mut self.map).insert(key.clone(), value.bytes.into_owned()),
                None => Arc::make_mut(&mut self.map).remove(key),
            };
        }
        has_changed
    }
}
