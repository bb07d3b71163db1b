//! The agent's recent events, warnings and membership changes, for `bruit top` and `bruit health`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bruit::DriverNotice;
use bruit::core::{NodeId, Notice, Slot};
use bruit::internal::health::warning_id;

use crate::base::duration::millis;
use crate::base::label::redact_keys;
use crate::member::log_line::Line;
use crate::protocol::event::EventView;
use crate::protocol::warnings::{HealthWarning, WarningId};

/// The maximum number of retained events.
const EVENTS_MAX: usize = 64;
/// The maximum number of retained membership changes.
const CHANGES_MAX: usize = 16_384;
/// How long membership changes and warnings are retained.
pub(crate) const RETENTION: Duration = Duration::from_secs(600);

/// The maximum number of retained warnings.
const WARNINGS_MAX: usize = 3;

/// The recent events, warnings and membership changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentActivity(Mutex<History>);

#[derive(Debug, Default)]
struct History {
    events: VecDeque<EventView>,
    changes: VecDeque<(Instant, NodeId)>,
    /// The warnings about recent non-fatal errors, each with the time of its latest occurrence.
    warnings: VecDeque<(Instant, HealthWarning)>,
    /// The latest warning about an overdue disk write, for each slot (a unit of persisted state).
    overdue_writes: BTreeMap<Slot, HealthWarning>,
    /// The number of pings by `bruit top` that are in flight to each member.
    pings: BTreeMap<NodeId, usize>,
}

impl RecentActivity {
    /// Records a notice and its log line.
    pub(crate) fn record(&self, notice: &DriverNotice, line: &Line) {
        // The driver keeps the texts of these two warnings current.
        let id = warning_id(notice).filter(|id| !matches!(id, WarningId::WriteFailed | WarningId::Discovery));
        if let Some(id) = id {
            self.record_warning(HealthWarning::new(id, line.text.clone()));
        }

        let time_ms = millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let mut history = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Notice::Unstored { slot, .. }) = notice.node() {
            history
                .overdue_writes
                .insert(*slot, HealthWarning::new(WarningId::WriteFailed, line.text.clone()));
        }

        if history.events.len() >= EVENTS_MAX {
            history.events.pop_front();
        }
        let event = line.event.to_owned();
        let text = line.text.clone();
        history.events.push_back(EventView { time_ms, event, text });

        if let Some(Notice::Member { member, .. }) = notice.node() {
            if history.changes.len() >= CHANGES_MAX {
                history.changes.pop_front();
            }
            history.changes.push_back((Instant::now(), member.id));
        }
    }

    /// Records a warning for [`RETENTION`]. A repeated warning replaces its earlier occurrence.
    pub(crate) fn record_warning(&self, warning: HealthWarning) {
        let mut history = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        history.warnings.retain(|(_, earlier)| earlier.text != warning.text);
        if history.warnings.len() >= WARNINGS_MAX {
            history.warnings.pop_front();
        }
        history.warnings.push_back((Instant::now(), warning));
    }

    /// Registers a ping by `bruit top`, so that its result is not logged.
    pub(crate) fn begin_ping(&self, id: NodeId) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).pings.entry(id).or_default() += 1;
    }

    /// Unregisters a rejected or completed ping. Returns whether a ping to this member was registered.
    pub(crate) fn end_ping(&self, id: NodeId) -> bool {
        let mut history = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(pings) = history.pings.get_mut(&id) else { return false };
        *pings -= 1;
        if *pings == 0 {
            history.pings.remove(&id);
        }
        true
    }

    /// Returns whether a notice is the result of a ping by `bruit top`, and if so unregisters that ping.
    pub(crate) fn take_top_ping(&self, notice: &DriverNotice) -> bool {
        matches!(notice.node(), Some(Notice::Pong { id, .. } | Notice::PingFailed { id, .. }) if self.end_ping(*id))
    }

    /// Returns the newest warnings that have not expired.
    fn warnings(&self) -> Vec<HealthWarning> {
        let mut history = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let history = &mut history.warnings;
        while history.front().is_some_and(|(at, _)| at.elapsed() > RETENTION) {
            history.pop_front();
        }
        history.iter().map(|(_, warning)| warning.clone()).collect()
    }

    /// Returns the driver's active warnings in the words of the agent's log, and the warnings of the hooks.
    pub(crate) fn merged_with(&self, of_driver: Vec<HealthWarning>) -> Vec<HealthWarning> {
        let has_id = |warnings: &[HealthWarning], id| warnings.iter().any(|warning| warning.id == id);
        let mut logged = self.warnings();
        logged.retain(|warning| warning.id == WarningId::HookFailed || has_id(&of_driver, warning.id));

        let mut warnings = of_driver;
        warnings.retain(|warning| !has_id(&logged, warning.id));
        for warning in &mut warnings {
            warning.text = redact_keys(&warning.text);
        }
        [warnings, logged].concat()
    }

    /// Returns the warning about an overdue disk write to `slot`. The warning applies only while that write
    /// is overdue.
    pub(crate) fn overdue_write(&self, slot: Slot) -> Option<HealthWarning> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).overdue_writes.get(&slot).cloned()
    }

    pub(crate) fn events(&self) -> Vec<EventView> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).events.iter().cloned().collect()
    }

    /// Returns how often each member has changed within [`RETENTION`], keyed by member id. Members without
    /// changes are omitted.
    pub(crate) fn changes(&self) -> BTreeMap<String, u32> {
        let mut history = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while history.changes.front().is_some_and(|(at, _)| at.elapsed() > RETENTION) {
            history.changes.pop_front();
        }

        let mut counts = BTreeMap::new();
        for (_, id) in &history.changes {
            *counts.entry(id.to_string()).or_default() += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use bruit::core::{Boot, Command, Config, Event, MemberChange, Node, PingId, Time};
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_newest_events_are_retained() {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        let member = node.me().expect("the node has started").into_owned();
        let notice = DriverNotice::Node(Notice::Member { change: MemberChange::Up, member });

        let recent = RecentActivity::default();
        for number in 0..EVENTS_MAX + 3 {
            recent.record(&notice, &Line::new("up", number.to_string(), json!({})));
        }

        let events = recent.events();
        assert_eq!((events.len(), events[0].text.as_str()), (EVENTS_MAX, "3"));
        assert_eq!(recent.changes(), [("n1".to_owned(), 67)].into());
    }

    #[test]
    fn pings_sent_by_bruit_top_are_not_logged() {
        let failed = |ping| DriverNotice::Node(Notice::PingFailed { ping: PingId(ping), id: NodeId(1) });
        let recent = RecentActivity::default();
        assert!(!recent.take_top_ping(&failed(1)));
        recent.begin_ping(NodeId(1));
        assert!(recent.take_top_ping(&failed(2)) && !recent.take_top_ping(&failed(3)));
        recent.begin_ping(NodeId(1));
        assert!(
            recent.end_ping(NodeId(1)) && !recent.take_top_ping(&failed(4)),
            "a rejected ping is unregistered"
        );
    }

    #[test]
    fn slow_disk_warning_is_stored_separately_from_other_warnings() {
        let recent = RecentActivity::default();
        let notice = DriverNotice::Node(Notice::Unstored { slot: Slot::Epoch, messages: 0 });
        recent.record(&notice, &Line::new("unstored", "slow".to_owned(), json!({})));

        assert!(recent.warnings().is_empty());
        assert!(recent.overdue_write(Slot::Epoch).is_some_and(|warning| warning.text == "slow"));
    }

    #[test]
    fn oldest_warning_is_dropped_when_the_list_is_full() {
        let recent = RecentActivity::default();
        for number in (0..10).chain([8]) {
            recent.record_warning(HealthWarning::new(WarningId::HookFailed, number.to_string()));
        }
        assert_eq!(recent.0.lock().expect("no thread has panicked").warnings.len(), WARNINGS_MAX);

        let texts: Vec<_> = recent.warnings().into_iter().map(|warning| warning.text).collect();
        assert_eq!(texts, ["7", "9", "8"]);
    }
}
