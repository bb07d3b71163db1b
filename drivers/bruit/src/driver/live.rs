//! Snapshots of the live members with their maps. Consecutive snapshots share the maps that have not changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bruit_core::store::{Maps, Revision};
use bruit_core::{Member, NodeId};

use crate::driver::Driver;
use crate::subscriptions::view::View;

/// The keys and values of one member in a [`LiveView`].
pub type MemberMap = BTreeMap<String, Vec<u8>>;

/// An immutable snapshot of the members that are Alive or Suspect, each with the map of its current process.
///
/// A restarted member has an empty map until its new process has published one. Values that the new process
/// restored from its state directory count as published by it. See [`Maps::current`].
#[derive(Debug)]
pub struct LiveView {
    view: Arc<View>,
    /// One map for each live member of the view, in the same order.
    maps: Vec<Arc<MemberMap>>,
    ids: Vec<NodeId>,
}

impl LiveView {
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
    last: Option<Arc<LiveView>>,
    /// The revision of each map in `last`.
    revisions: Vec<Option<Revision>>,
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
        Self { prefix, seen_versions: None, last: None, revisions: Vec::new() }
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
        self.seen_versions = Some((driver.view_version(), driver.store_version()));

        let view = driver.view();
        let store = driver.node().store();
        let ids: Vec<NodeId> = view.live_members().map(|member| member.id).collect();
        let (revisions, maps): (_, Vec<_>) = ids.iter().map(|id| self.read_map(*id, store)).unzip();
        self.revisions = revisions;

        let is_same = |last: &Arc<LiveView>| {
            last.view.version() == view.version()
                && last.maps.iter().map(Arc::as_ptr).eq(maps.iter().map(Arc::as_ptr))
        };
        if self.last.as_ref().is_some_and(is_same) {
            return None;
        }

        self.last = Some(Arc::new(LiveView { view, maps, ids }));
        self.last.clone()
    }

    /// Returns a member's current map. Reuses the copy in the last snapshot if the map has not changed.
    fn read_map(&self, id: NodeId, store: Maps<'_>) -> (Option<Revision>, Arc<MemberMap>) {
        let revision = store.current_revision(id);
        let values = || store.current(id, &self.prefix).map(|value| (value.key, value.bytes));

        let unchanged = self.last.as_ref().and_then(|last| {
            let index = last.ids.binary_search(&id).ok()?;
            let map = &last.maps[index];
            let is_equal = || values().eq(map.iter().map(|(key, bytes)| (key.into(), bytes.into())));
            (self.revisions[index] == revision || is_equal()).then(|| Arc::clone(map))
        });

        let copy = || Arc::new(values().map(|(key, bytes)| (key.into_owned(), bytes.into_owned())).collect());
        (revision, unchanged.unwrap_or_else(copy))
    }
}
