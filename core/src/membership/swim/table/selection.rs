//! Peer selection: picks members from the table in probe order, by ring position, or at random.

use alloc::vec::Vec;

use super::Table;
use super::entry::Entry;
use super::head::Flags;
use crate::base::id::NodeId;
use crate::base::rng::Rng;

impl Table {
    /// The next member to probe in the shuffled order.
    pub(in crate::membership::swim) fn next_probe_target(&mut self, rng: &mut Rng) -> Option<NodeId> {
        self.order.next(rng).map(|row| self.rows.head(row).id)
    }

    /// Returns this node's successor on the id ring, among the members that can be probed.
    pub(in crate::membership::swim) fn ring_successor(&mut self) -> Option<NodeId> {
        let local_cell = *self.local_cell.get_or_insert_with(|| self.by_id.search(self.local_id, &self.rows));
        let mut heads = self.by_id.iter_wrapping(local_cell).map(|row| self.rows.head(row));
        heads.find(|head| head.has(Flags::IN_PROBE_ORDER)).map(|head| head.id)
    }

    /// Returns the predecessor of `id` on the id ring, which is the member that probes it most often. Returns
    /// `None` if the predecessor is this node.
    pub(in crate::membership::swim) fn ring_predecessor(&self, id: NodeId) -> Option<Entry<'_>> {
        let mut entries =
            self.by_id.iter_wrapping(self.by_id.search(id, &self.rows)).rev().map(|at| self.entry(at));
        entries
            .find(|entry| {
                entry.id() == self.local_id || entry.head.has(Flags::IN_PROBE_ORDER) && entry.id() != id
            })
            .filter(|entry| entry.id() != self.local_id)
    }

    /// Appends up to `count` distinct random members from the probe order to `chosen`, excluding `except`.
    /// Responsive members are preferred.
    pub(in crate::membership::swim) fn choose(
        &self,
        count: usize,
        except: NodeId,
        rng: &mut Rng,
        chosen: &mut Vec<NodeId>,
    ) {
        let start = chosen.len();
        let is_silent = |entry: Entry<'_>| entry.reach().failed_probes > 0;
        self.choose_where(count, rng, chosen, |entry| entry.id() != except && !is_silent(entry));

        let missing = count - (chosen.len() - start);
        if missing > 0 && self.rows.has_reachability_state() {
            self.choose_where(missing, rng, chosen, |entry| entry.id() != except && is_silent(entry));
        }
    }

    /// Appends up to `count` distinct random members from the probe order that satisfy `is_eligible` to
    /// `chosen`. It appends fewer only if no more are eligible.
    pub(in crate::membership::swim) fn choose_where(
        &self,
        count: usize,
        rng: &mut Rng,
        chosen: &mut Vec<NodeId>,
        is_eligible: impl Fn(Entry<'_>) -> bool,
    ) {
        let start = chosen.len();
        // Random picks often repeat in a small cluster. This many attempts miss a member less than once in a
        // thousand calls.
        for _ in 0..count * 8 + 8 {
            if chosen.len() - start == count {
                return;
            }
            let Some(row) = self.order.any(rng) else { return };
            let entry = self.entry(row);
            if is_eligible(entry) && !chosen[start..].contains(&entry.id()) {
                chosen.push(entry.id());
            }
        }

        // Random picks miss the eligible members if those are few.
        let end = start + count;
        let picked = chosen.len();
        if picked == end {
            return;
        }
        for entry in self.order.iter().map(|row| self.entry(row)) {
            if is_eligible(entry) && !chosen[start..picked].contains(&entry.id()) {
                chosen.push(entry.id());
            }
        }
        if chosen.len() > end {
            rng.shuffle(&mut chosen[picked..]);
            chosen.truncate(end);
        }
    }
}
