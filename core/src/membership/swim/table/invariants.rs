//! Asserts that the member table's indexes, counters and flags agree with its entries.

use super::Table;
use super::entry::Entry;
use super::head::Flags;
use crate::base::id::MemberState;
use crate::membership::swim::rules::Visibility;

impl Table {
    /// Checks the invariants between the parts of the table.
    pub(in crate::membership::swim) fn check(&self) {
        assert_eq!(
            self.by_id.len() + self.departed_ids.len(),
            self.by_position.len(),
            "every id is listed once"
        );
        self.by_position.check(&self.rows);
        self.by_id.check(&self.rows);
        let local_cell = self.by_id.search(self.local_id, &self.rows);
        assert!(self.local_cell.is_none_or(|known| known == local_cell), "the cached local cell is correct");

        let shown = self.live_entries().filter(|entry| entry.head.is_shown_as_live()).count();
        assert_eq!(shown, self.shown, "the shown members are counted");
        self.expiries.check(|id| self.get(id).is_some());

        let departed = self.departed_ids.iter().filter(|id| **id != self.local_id).count();
        assert_eq!(departed, self.tombstones(), "every tombstone has one position");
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
        if entry.is_live() {
            assert_eq!(self.find(id), self.by_id.find(id, &self.rows), "{id} is found");
        } else {
            assert!(id == self.local_id || self.departures.contains(head), "{id} is ordered by its verdict");
        }

        let older = entry.published().is_none_or(|record| record <= entry.incarnation());
        assert!(older, "no record of {id} is newer than its verdict");

        let probed = entry.is_live() && !entry.is_incompatible() && id != self.local_id;
        assert_eq!(
            head.has(Flags::IN_PROBE_ORDER),
            probed,
            "{id} is in the probe order if it is to be probed"
        );
        assert!(!entry.is_retired_tombstone() || !entry.is_live(), "{id} is a tombstone if it is retired");
        assert!(!entry.is_removed() || state == MemberState::Left, "{id} has left if it was removed");
        let announced = entry.visibility() == Visibility::Announced;
        assert!(!entry.is_retired_tombstone() || !announced, "{id} is announced again if it is retired");
        assert!(!entry.is_on_probation() || entry.is_live(), "{id} is live if it is on probation");
    }
}
