//! Asserts that the member table's indexes, counters and flags agree with its entries.

use super::entry::Entry;
use super::head::Flags;
use super::{Counts, Table};
use crate::base::id::MemberState;
use crate::swim::rules::Visibility;

impl Table {
    /// Checks the invariants between the parts of the table.
    pub(in crate::membership::swim) fn check(&self) {
        assert_eq!(self.by_id.len(), self.by_position.len(), "both indexes contain every entry");
        self.by_position.check(&self.rows);
        self.by_id.check(&self.rows);
        let local_cell = self.by_id.search(self.local_id, &self.rows);
        assert!(self.local_cell.is_none_or(|known| known == local_cell), "the cached local cell is correct");

        let mut counts = Counts::default();
        for entry in self.iter() {
            counts.replace(Counts::default(), Counts::of(entry.head));
        }
        assert_eq!(counts, self.counts, "tombstones, never-live ids and shown members are counted");

        let expiring = self.iter().filter(|entry| entry.head.has(Flags::HAS_EXPIRY)).count();
        assert_eq!(expiring, self.expiries.len(), "every entry with an expiry is flagged");
        self.expiries.check(|id| self.get(id).is_some_and(Entry::is_retired_tombstone));

        let down = self.iter().filter(|entry| entry.head.is_down()).map(Entry::id);
        assert!(down.eq(self.down.iter().copied()), "the Down members are listed");
        let ordered = self.iter().filter(|entry| entry.head.has(Flags::IN_PROBE_ORDER)).count();
        assert_eq!(ordered, self.order.len(), "the probe order contains exactly the flagged entries");
        self.order.check();

        for entry in self.iter() {
            self.check_entry(entry);
        }
        self.check_sums();
    }

    fn check_entry(&self, entry: Entry<'_>) {
        let id = entry.id();
        let state = entry.state();
        let head = entry.head;
        assert_eq!(self.find(id), self.by_id.find(id, &self.rows), "{id} is found");
        let older = entry.published().is_none_or(|record| record <= entry.incarnation());
        assert!(older, "no record of {id} is newer than its verdict");

        let probed = entry.is_live() && !entry.is_incompatible() && id != self.local_id;
        assert_eq!(
            head.has(Flags::IN_PROBE_ORDER),
            probed,
            "{id} is in the probe order if it is to be probed"
        );
        assert!(!entry.is_retired_tombstone() || !entry.is_live(), "{id} is a tombstone if it is retired");
        assert!(head.has(Flags::WAS_LIVE) || !entry.is_live(), "{id} is known if it is live");
        assert!(!entry.is_removed() || state == MemberState::Left, "{id} has left if it was removed");
        let announced = entry.visibility() == Visibility::Announced;
        assert!(!entry.is_retired_tombstone() || !announced, "{id} is announced again if it is retired");
        assert!(!entry.is_on_probation() || entry.is_live(), "{id} is live if it is on probation");
    }
}
