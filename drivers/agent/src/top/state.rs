//! The UI state of `bruit top`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::protocol::probation::MemberEntryView;

use super::TopView;

/// The result of the latest ping to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoundTrip {
    Took(Duration),
    TimedOut,
}

/// The order of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Suspect and down members first, and then the members with the most recent changes.
    UnhealthyFirst,
    Name,
}

/// The table is marked as stale after this time without a response.
const STALE_AFTER: Duration = Duration::from_secs(3);

/// The state of the connection to the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AgentStatus {
    Live,
    /// The agent has not responded for this long.
    Unresponsive(Duration),
    /// The agent has exited or has refused the request, for this reason.
    Disconnected(String),
}

/// The agent's latest response, and the scroll position.
#[derive(Debug)]
pub(super) struct State {
    pub(super) view: TopView,
    pub(super) order: Order,
    pub(super) agent_status: AgentStatus,
    updated_at: Instant,
    round_trips: BTreeMap<String, RoundTrip>,
    /// The number of rows above the first one on the screen.
    scroll_offset: usize,
    /// The number of member rows that fitted on the screen at the latest redraw.
    rows: usize,
}

impl State {
    pub(super) fn new(view: TopView) -> Self {
        let mut state = Self {
            view,
            order: Order::UnhealthyFirst,
            agent_status: AgentStatus::Live,
            updated_at: Instant::now(),
            round_trips: BTreeMap::new(),
            scroll_offset: 0,
            rows: 0,
        };
        state.sort();
        state
    }

    pub(super) fn update(&mut self, view: TopView) {
        self.view = view;
        self.agent_status = AgentStatus::Live;
        self.updated_at = Instant::now();
        self.round_trips.retain(|id, _| self.view.members.iter().any(|listed| listed.member.id == *id));
        self.sort();
    }

    /// Records why the agent cannot be polled.
    pub(super) fn set_disconnected(&mut self, reason: String) {
        self.agent_status = AgentStatus::Disconnected(reason);
    }

    /// Marks the agent as unresponsive if its latest response is too old.
    pub(super) fn check_staleness(&mut self, now: Instant) {
        let age = now.saturating_duration_since(self.updated_at);
        if age >= STALE_AFTER && !matches!(self.agent_status, AgentStatus::Disconnected(_)) {
            self.agent_status = AgentStatus::Unresponsive(age);
        }
    }

    pub(super) fn record_round_trip(&mut self, id: String, round_trip: RoundTrip) {
        self.round_trips.insert(id, round_trip);
    }

    pub(super) fn round_trip(&self, listed: &MemberEntryView) -> Option<RoundTrip> {
        if is_live(listed) { self.round_trips.get(&listed.member.id).copied() } else { None }
    }

    pub(super) fn changes(&self, listed: &MemberEntryView) -> u32 {
        self.view.changes.get(&listed.member.id).copied().unwrap_or(0)
    }

    pub(super) fn change_order(&mut self) {
        self.order = if self.order == Order::UnhealthyFirst { Order::Name } else { Order::UnhealthyFirst };
        self.scroll_offset = 0;
        self.sort();
    }

    fn sort(&mut self) {
        let TopView { members, changes, .. } = &mut self.view;
        members.sort_by(|MemberEntryView { member: a, .. }, MemberEntryView { member: b, .. }| {
            (&a.name, &a.id).cmp(&(&b.name, &b.id))
        });
        if self.order == Order::UnhealthyFirst {
            let change_count =
                |listed: &MemberEntryView| changes.get(&listed.member.id).copied().unwrap_or(0);
            members.sort_by_key(|listed| (state_sort_key(listed), Reverse(change_count(listed))));
        }
    }

    pub(super) fn scroll(&mut self, delta: isize) {
        self.scroll_offset = self.scroll_offset.saturating_add_signed(delta).min(self.scroll_offset_max());
    }

    pub(super) fn scroll_page(&mut self, pages: isize) {
        self.scroll(pages * isize::try_from(self.rows.max(1)).unwrap_or(1));
    }

    fn scroll_offset_max(&self) -> usize {
        self.view.members.len().saturating_sub(self.rows)
    }

    /// Returns the index of the first visible member, and the members that fit into `rows` rows.
    pub(super) fn visible(&mut self, rows: usize) -> (usize, &[MemberEntryView]) {
        self.rows = rows;
        self.scroll_offset = self.scroll_offset.min(self.scroll_offset_max());
        let end = (self.scroll_offset + rows).min(self.view.members.len());
        (self.scroll_offset, &self.view.members[self.scroll_offset..end])
    }

    /// The ids of the members on the screen that can be pinged.
    pub(super) fn on_screen(&self) -> Vec<String> {
        let visible = self.view.members.iter().skip(self.scroll_offset).take(self.rows);
        let pinged = visible.filter(|listed| !listed.member.oneself && is_live(listed));
        pinged.map(|listed| listed.member.id.clone()).collect()
    }
}

fn is_live(listed: &MemberEntryView) -> bool {
    listed.probation_ms.is_some() || matches!(listed.member.state.as_str(), "alive" | "suspect")
}

fn state_sort_key(listed: &MemberEntryView) -> u8 {
    match listed.member.state.as_str() {
        "suspect" => 0,
        "down" => 1,
        "left" => 3,
        _ => 2,
    }
}
