//! Decides when to start an exchange for one table, and repeats exchanges that find differences (rule B9).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::exchange::Exchange;
use super::{Fingerprints, Peer, Table};
use crate::api::config::MembershipConfig;
use crate::base::backoff::Backoff;
use crate::base::deadlines::soonest;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::wire::Reconcile;

/// The number of probe intervals after startup in which every difference starts an exchange.
const STARTUP_PERIODS: u32 = 10;
/// The maximum size of `differing`. More entries are not needed: with that many mismatches, nearly every
/// received root hash differs, so `mismatch_since` triggers an exchange.
const DIFFERING_MEMBERS_MAX: usize = 1_024;

/// For this many probe intervals after a member returns, every difference starts an exchange.
const EAGER_PERIODS: u32 = 5;
/// At the end of this many of those intervals, an exchange starts without a known difference.
const UNPROMPTED_EXCHANGES: u8 = 2;

/// The longest pause between exchanges that a member does not answer, in probe intervals.
const RETRY_PERIODS_MAX: u32 = 4;

/// The longest pause between fruitless exchanges about a changing table, in probe intervals.
const FRUITLESS_PERIODS_MAX: u32 = 6;

/// The backoff of exchanges that repair nothing.
///
/// A write reaches distant members at different times, so the roots of a busy table differ although nothing
/// is missing. The fingerprint of an item that never pauses even stays different, because each member keeps
/// the one that it had last. A table that has stopped changing has no such explanation, and is compared
/// without a pause.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Fruitless {
    /// The local root hash at the last exchange, and the time of that exchange.
    root: u64,
    at: Time,
    pause: Duration,
    /// Whether an item has changed too recently for the root hash to show it.
    has_busy_item: bool,
}

impl Fruitless {
    const NONE: Self = Self { root: 0, at: Time::ZERO, pause: Duration::ZERO, has_busy_item: false };

    fn defers(self, root: u64, now: Time) -> bool {
        self.has_changed(root) && now < self.at + self.pause
    }

    const fn has_changed(self, root: u64) -> bool {
        self.has_busy_item || root != self.root
    }

    /// Counts an exchange as fruitless, until it finds a difference.
    fn on_exchange(&mut self, root: u64, cx: &Ctx<'_>) {
        let interval = cx.config.membership.probe_interval;
        let pause_max = interval * FRUITLESS_PERIODS_MAX;
        let continues = self.has_changed(root) && cx.now < self.at + self.pause + pause_max;
        self.pause =
            if continues { Backoff::new(interval, pause_max).after(self.pause) } else { Duration::ZERO };
        self.root = root;
        self.at = cx.now;
    }
}

/// A member whose root hash differs from the local one.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Difference {
    since: Time,
    /// The number of exchanges that the member has not answered, and the time of the last one.
    unanswered: u8,
    asked_at: Time,
}

impl Difference {
    /// Returns when the next exchange may start. A member that is busy with a repair answers none, and its
    /// link has no room for the requests of all other members.
    fn retry_at(self, settings: &MembershipConfig) -> Time {
        if self.unanswered == 0 {
            return Time::ZERO;
        }

        let backoff = Backoff::new(settings.reconcile_interval, settings.probe_interval * RETRY_PERIODS_MAX);
        self.asked_at + backoff.nth((self.unanswered - 1).min(16))
    }
}

/// The anti-entropy schedule of one table.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Sync {
    exchange: Exchange,
    /// The time since which all received root hashes have differed from the local one. `None` if the last
    /// matched.
    mismatch_since: Option<Time>,
    /// The members whose root hashes differ. This detects a single divergent member among many that match.
    differing: SortedMap<NodeId, Difference>,
    /// This node starts no exchange before this time.
    not_before: Time,
    /// Until this time every difference starts an exchange, because the node has just started.
    startup_until: Time,
    /// Whether the table has matched another member's since startup, or the startup period is over.
    converged: bool,
    /// Whether a difference was found since this node last started an exchange.
    found_difference: bool,
    fruitless: Fruitless,
    /// The time of the next exchange, while exchanges keep finding differences.
    due: Option<Time>,
    /// Until this time every difference starts an exchange, because a member has returned.
    eager_until: Time,
    /// The time of the next exchange without a known difference, and the number that remain, including that one.
    unprompted: Option<(Time, u8)>,
}

impl Sync {
    /// Creates the schedule for the table with this id.
    pub(crate) const fn new(table: u8) -> Self {
        Self {
            exchange: Exchange::new(table),
            mismatch_since: None,
            differing: SortedMap::new(),
            not_before: Time::ZERO,
            startup_until: Time::ZERO,
            converged: false,
            found_difference: false,
            fruitless: Fruitless::NONE,
            due: None,
            eager_until: Time::ZERO,
            unprompted: None,
        }
    }

    /// Begins the startup period, in which every difference starts an exchange.
    pub(crate) fn start(&mut self, cx: &Ctx<'_>) {
        self.startup_until = cx.now + cx.config.membership.probe_interval * STARTUP_PERIODS;
        self.converged = false;
    }

    /// For a few seconds, starts an exchange on every root hash mismatch, because a partition may have healed
    /// (rule B26). Normally only a persistent mismatch starts one, but matching hashes from this node's side
    /// of the partition would keep resetting that wait.
    pub(crate) fn on_member_returned(&mut self, cx: &Ctx<'_>) {
        let interval = cx.config.membership.probe_interval;
        self.eager_until = cx.now + interval * EAGER_PERIODS;

        // A partition slows down the probes, so the next root hash may be seconds away.
        let at = self.unprompted.map_or(cx.now + interval, |(at, _)| at);
        self.unprompted = Some((at, UNPROMPTED_EXCHANGES));
    }

    /// Removes the unprompted exchange that is due, and returns whether there was one.
    pub(crate) fn pop_unprompted(&mut self, cx: &Ctx<'_>) -> bool {
        let Some((_, remaining)) = self.unprompted.take_if(|(at, _)| *at <= cx.now) else { return false };
        if remaining > 1 {
            self.unprompted = Some((cx.now + cx.config.membership.probe_interval, remaining - 1));
        }
        true
    }

    /// Cancels the next exchange, because the node has stopped.
    pub(crate) fn stop(&mut self) {
        self.due = None;
        self.unprompted = None;
        self.mismatch_since = None;
        self.differing.clear();
    }

    pub(crate) fn next_wake(&self) -> Option<Time> {
        soonest(self.due, self.unprompted.map(|(at, _)| at))
    }

    /// Returns the time of the next exchange, while exchanges keep finding differences.
    pub(crate) const fn repeats_at(&self) -> Option<Time> {
        self.due
    }

    /// Whether the table appears to have converged at least once since startup.
    pub(crate) const fn has_converged(&self) -> bool {
        self.converged
    }

    /// Whether receiving a matching root would leave this state unchanged.
    pub(crate) fn is_idle(&self) -> bool {
        self.converged && self.mismatch_since.is_none() && self.differing.is_empty()
    }

    /// Whether the last received root differed from the local root.
    pub(crate) const fn differs(&self) -> bool {
        self.mismatch_since.is_some()
    }

    /// Records whether an item has changed too recently for the root hash to show it.
    pub(super) const fn set_has_busy_item(&mut self, has_busy_item: bool) {
        self.fruitless.has_busy_item = has_busy_item;
    }

    /// Compares the root that was received from `sender`, and starts an exchange with it if one is due.
    ///
    /// Roots differ briefly while gossip spreads. An exchange therefore starts only during startup, or if all
    /// roots, or all roots of this sender, have differed for longer than `spread_time`. If `peer` returns
    /// `None`, the root is only recorded: it may have been replayed, so it does not prove convergence.
    pub(crate) fn on_root_hash(
        &mut self,
        tree: &impl Fingerprints,
        sender: NodeId,
        root: u64,
        peer: impl FnOnce() -> Option<Peer>,
        spread_time: impl FnOnce() -> Duration,
        cx: &mut Ctx<'_>,
    ) {
        if root == tree.root() {
            self.mismatch_since = None;
            self.converged = self.converged || peer().is_some();
            if !self.differing.is_empty() {
                self.differing.remove(&sender);
            }
            return;
        }

        let all_since = *self.mismatch_since.get_or_insert(cx.now);
        let Some(peer) = peer() else { return };
        self.converged |= cx.now >= self.startup_until;
        let difference = self.note_difference(sender, cx.now);
        let waited = cx.now.since(difference.since.min(all_since));
        if cx.now < difference.retry_at(&cx.config.membership) {
            return;
        }

        if cx.now < self.startup_until.max(self.eager_until) {
            return self.compare_with(tree, peer, cx);
        }

        // At the first mismatch no time has passed, so skip computing the spread time.
        let is_lasting = !waited.is_zero() && waited > spread_time();
        if is_lasting && cx.now >= self.not_before && !self.fruitless.defers(tree.root(), cx.now) {
            self.fruitless.on_exchange(tree.root(), cx);
            self.compare_with(tree, peer, cx);
        }
    }

    /// Records that the root of `sender` differs, and returns what is known about that difference.
    fn note_difference(&mut self, sender: NodeId, now: Time) -> Difference {
        let new = Difference { since: now, unanswered: 0, asked_at: Time::ZERO };
        if self.differing.len() < DIFFERING_MEMBERS_MAX {
            *self.differing.entry(sender).or_insert(new)
        } else {
            self.differing.get(&sender).copied().unwrap_or(new)
        }
    }

    /// Returns the members whose root hashes differ.
    pub(crate) fn differing(&self) -> impl Iterator<Item = NodeId> {
        self.differing.keys().copied()
    }

    /// Stops tracking a member that is gone. Its mismatch time would be meaningless on its return.
    pub(crate) fn forget(&mut self, id: NodeId) {
        self.differing.remove(&id);
    }

    /// Starts an exchange, unless the last one is too recent.
    pub(crate) fn compare_with(&mut self, tree: &impl Fingerprints, with: Peer, cx: &mut Ctx<'_>) {
        if cx.now < self.not_before {
            return;
        }

        // Square the backoff factor. It is meant for probe intervals, and the interval between exchanges is
        // far shorter (rule B27).
        self.not_before = cx.now + cx.config.membership.reconcile_interval * cx.backoff.pow(2);
        self.found_difference = false;
        if let Some(difference) = self.differing.get_mut(&with.id) {
            difference.unanswered = difference.unanswered.saturating_add(1);
            difference.asked_at = cx.now;
        }

        self.exchange.begin(tree, with, cx);
    }

    /// Takes the encoded responses that the exchange has left to its caller.
    pub(crate) fn take_deferred(&mut self) -> Vec<Vec<u8>> {
        core::mem::take(&mut self.exchange.deferred)
    }

    /// Handles a message of an exchange, as [`Exchange::on_message`] does.
    pub(crate) fn on_message(
        &mut self,
        tree: &impl Fingerprints,
        table: &impl Table,
        from: Peer,
        message: &Reconcile<'_>,
        cx: &mut Ctx<'_>,
    ) -> usize {
        if let Some(difference) = self.differing.get_mut(&from.id) {
            difference.unanswered = 0;
        }

        self.exchange.on_message(tree, table, from, message, cx)
    }

    /// Sends items without a comparison, within the credit that the peer has granted.
    pub(crate) fn serve(
        &mut self,
        table: &impl Table,
        to: Peer,
        ids: Vec<NodeId>,
        credit: u32,
        cx: &mut Ctx<'_>,
    ) {
        self.exchange.serve(table, to, ids.into_iter(), credit, cx);
    }

    /// Records that an exchange, started by either node, found a difference. Another exchange follows after
    /// `reconcile_interval`.
    pub(crate) fn on_difference_found(&mut self, cx: &Ctx<'_>) {
        self.found_difference = true;
        self.fruitless = Fruitless::NONE;
        if self.due.is_none() {
            self.due = Some(self.not_before.max(cx.now + cx.config.membership.reconcile_interval));
        }
    }

    /// Moves an exchange that is due to the next interval. If it were dropped, the rest of a large difference
    /// would wait for a probe.
    pub(crate) fn postpone(&mut self, cx: &Ctx<'_>) {
        if self.found_difference && self.due.is_some_and(|due| due <= cx.now) {
            self.due = Some(cx.now + cx.config.membership.reconcile_interval);
        }
    }

    /// Removes the deadline that is due at `due`. Returns whether an exchange with a random member must
    /// follow.
    pub(crate) fn pop_due(&mut self, due: Time) -> bool {
        self.due = self.due.filter(|at| *at > due);
        self.due.is_none() && self.found_difference
    }

    /// Starts an exchange with this peer immediately, and schedules the next.
    pub(crate) fn exchange_now(&mut self, tree: &impl Fingerprints, with: Peer, cx: &mut Ctx<'_>) {
        self.not_before = cx.now;
        self.compare_with(tree, with, cx);
        self.due = Some(self.not_before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::lan::{addr, with_ctx};
    use crate::transport::reconcile::{Comparison, KV};

    /// Returns the exchanges in a minute, if another member sends a differing root each second.
    fn exchanges(mut each_second: impl FnMut(&mut Comparison, u64, &Ctx<'_>)) -> u64 {
        let mut table = Comparison::new(KV);
        let run = |second| {
            let peer = Peer { id: NodeId(second), addr: addr(2) };
            let ((), stats) = with_ctx(Time::from_secs(second), |cx| {
                each_second(&mut table, second, cx);
                table.on_root_hash(peer.id, u64::MAX, || Some(peer), || Duration::ZERO, cx);
            });
            stats.reconciliations
        };
        (10..70).map(run).sum()
    }

    #[test]
    fn only_fruitless_exchanges_about_a_changing_table_back_off() {
        let unchanged = exchanges(|_, _, _| {});
        let changing = exchanges(|table, second, _| table.set(NodeId(1), Some(second)));
        let repairing = exchanges(|table, second, cx| {
            table.set(NodeId(1), Some(second));
            table.sync.on_difference_found(cx);
        });

        assert_eq!([unchanged, repairing], [59, 59]);
        assert!((10..15).contains(&changing), "{changing}");
    }
}
