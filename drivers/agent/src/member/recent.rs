//! The last events of an agent, and how often each member has changed lately, for `bruit top`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bruit_udp::core::{NodeId, Notice, Slot};
use bruit_udp::{DriverNotice, Trouble};

use crate::base::duration::millis;
use crate::member::log_line::Line;
use crate::protocol::event::EventView;
use crate::protocol::warnings::WarningView;

/// The most events that are kept.
const EVENTS_MAX: usize = 64;
/// The most changes of members that are kept.
const CHANGES_MAX: usize = 16_384;
/// Changes count for so long.
pub(crate) const LATELY: Duration = Duration::from_secs(600);

/// The most troubles that are told at once.
const TROUBLES_MAX: usize = 3;

/// What does not work around the member, in a word, if one line of the log would hide it.
fn trouble(notice: &DriverNotice) -> Option<&'static str> {
    Some(match notice {
        DriverNotice::Node(Notice::SeedOfOtherCluster { .. }) => "cluster",
        DriverNotice::Node(_) | DriverNotice::Lagged { .. } => return None,
        DriverNotice::Trouble(trouble) => match trouble {
            Trouble::Store { .. } | Trouble::Damaged { .. } | Trouble::LeftAside { .. } => "disk",
            Trouble::Journal { .. } | Trouble::JournalAgain { .. } => "journal",
            Trouble::KeyFile { .. } | Trouble::KeyKept { .. } => "key-file",
            Trouble::OtherFamily { .. } | Trouble::AddressGone { .. } => "address",
            Trouble::IdWanted { .. } => "name",
            Trouble::WallClockStep { .. } => "clock-step",
            Trouble::Seed { .. } => "randomness",
            Trouble::VotersRefused(_) => "voters",
            Trouble::Unresolved { .. }
            | Trouble::PeersLine(_)
            | Trouble::PeersFile { .. }
            | Trouble::PeersLeftOut { .. }
            | Trouble::PeersRefused(_)
            | _ => "peers",
        },
    })
}

/// The last events, the oldest first, and the last changes of members.
#[derive(Debug, Default)]
pub(crate) struct Recent(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    events: VecDeque<EventView>,
    changes: VecDeque<(Instant, NodeId)>,
    /// The latest troubles, with their lines.
    troubles: VecDeque<(Instant, WarningView)>,
    /// The latest failed write to the state directory.
    write_failure: Option<WarningView>,
    /// The latest warning about an unconfirmed write, for each slot.
    overdue_writes: BTreeMap<Slot, WarningView>,
    /// The members that `bruit top` pings now, each with the number of these pings.
    pings: BTreeMap<NodeId, usize>,
}

impl Recent {
    /// Notes a notice and its line.
    pub(crate) fn note(&self, notice: &DriverNotice, line: &Line) {
        match trouble(notice).map(|kind| WarningView::new(kind, line.text.clone())) {
            Some(warning) if matches!(notice, DriverNotice::Trouble(trouble) if trouble.is_write_failure()) =>
            {
                self.0.lock().unwrap_or_else(PoisonError::into_inner).write_failure = Some(warning);
            }
            Some(warning) => self.worry(warning),
            None => {}
        }
        let time_ms = millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Notice::Unstored { slot, .. }) = notice.node() {
            kept.overdue_writes.insert(*slot, WarningView::new("disk", line.text.clone()));
        }
        if kept.events.len() >= EVENTS_MAX {
            kept.events.pop_front();
        }
        let (event, text) = (line.event.to_owned(), line.text.clone());
        kept.events.push_back(EventView { time_ms, event, text });
        if let Some(Notice::Member { member, .. }) = notice.node() {
            if kept.changes.len() >= CHANGES_MAX {
                kept.changes.pop_front();
            }
            kept.changes.push_back((Instant::now(), member.id));
        }
    }

    /// Notes a trouble that is told for some minutes. The same one again is told once.
    pub(crate) fn worry(&self, trouble: WarningView) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.troubles.retain(|(_, earlier)| earlier.text != trouble.text);
        kept.troubles.push_back((Instant::now(), trouble));
    }

    /// Notes that the next end of a ping of this member is for `bruit top`, and no event.
    pub(crate) fn begin_ping(&self, id: NodeId) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).pings.entry(id).or_default() += 1;
    }

    /// Forgets a ping that was refused, or whose end has come. Returns whether there was one.
    pub(crate) fn end_ping(&self, id: NodeId) -> bool {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(pings) = kept.pings.get_mut(&id) else { return false };
        *pings -= 1;
        if *pings == 0 {
            kept.pings.remove(&id);
        }
        true
    }

    /// Whether nobody needs to be told of a notice, because it is the end of a ping of `bruit top`.
    pub(crate) fn is_quiet(&self, notice: &DriverNotice) -> bool {
        matches!(notice.node(), Some(Notice::Pong { id, .. } | Notice::PingFailed { id, .. }) if self.end_ping(*id))
    }

    /// The last troubles of the last minutes.
    pub(crate) fn troubles(&self) -> Vec<WarningView> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = &mut kept.troubles;
        while kept.front().is_some_and(|(at, _)| at.elapsed() > LATELY || kept.len() > TROUBLES_MAX) {
            kept.pop_front();
        }
        kept.iter().map(|(_, trouble)| trouble.clone()).collect()
    }

    /// Returns the latest failed write. It applies for as long as the driver has unwritten slots.
    pub(crate) fn write_failure(&self) -> Option<WarningView> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write_failure.clone()
    }

    /// Returns the warning about a slot's unconfirmed write. It applies only while the write is overdue.
    pub(crate) fn overdue_write(&self, slot: Slot) -> Option<WarningView> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).overdue_writes.get(&slot).cloned()
    }

    pub(crate) fn events(&self) -> Vec<EventView> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).events.iter().cloned().collect()
    }

    /// How often each member has changed [lately](LATELY), by id. Members without a change are left out.
    pub(crate) fn changes(&self) -> BTreeMap<String, u32> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while kept.changes.front().is_some_and(|(at, _)| at.elapsed() > LATELY) {
            kept.changes.pop_front();
        }
        let mut counts = BTreeMap::new();
        kept.changes.iter().for_each(|(_, id)| *counts.entry(id.to_string()).or_default() += 1);
        counts
    }
}

#[cfg(test)]
mod tests {
    use bruit_udp::core::{Boot, Command, Config, Event, MemberChange, Node, PingId, Time};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_events_and_the_changes_of_each_member_are_kept() {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        node.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        let member = node.me().expect("it runs").into_owned();
        let notice = DriverNotice::Node(Notice::Member { change: MemberChange::Up, member });
        let recent = Recent::default();
        for number in 0..EVENTS_MAX + 3 {
            recent.note(&notice, &Line::new("up", number.to_string(), json!({})));
        }
        let events = recent.events();
        assert_eq!((events.len(), events[0].text.as_str()), (EVENTS_MAX, "3"));
        assert_eq!(recent.changes(), [("n1".to_owned(), 67)].into());
    }

    #[test]
    fn the_pings_of_the_live_table_are_no_events() {
        let failed = |ping| DriverNotice::Node(Notice::PingFailed { ping: PingId(ping), id: NodeId(1) });
        let recent = Recent::default();
        assert!(!recent.is_quiet(&failed(1)));
        recent.begin_ping(NodeId(1));
        assert!(recent.is_quiet(&failed(2)) && !recent.is_quiet(&failed(3)));
        recent.begin_ping(NodeId(1));
        assert!(recent.end_ping(NodeId(1)) && !recent.is_quiet(&failed(4)), "it was refused");
    }

    #[test]
    fn an_overdue_write_is_not_among_the_warnings_that_last_for_minutes() {
        let recent = Recent::default();
        let notice = DriverNotice::Node(Notice::Unstored { slot: Slot::Epoch, messages: 0 });
        recent.note(&notice, &Line::new("unstored", "slow".to_owned(), json!({})));

        assert!(recent.troubles().is_empty());
        assert!(recent.overdue_write(Slot::Epoch).is_some_and(|warning| warning.text == "slow"));
    }
}
