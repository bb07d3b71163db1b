//! Draws `bruit top`. Every text of a member is escaped, so that none controls the terminal.

use std::time::Duration;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Row, Table};

use crate::base::duration::{millis, span};
use crate::base::label::{harmless, label};
use crate::protocol::event::EventView;
use crate::protocol::probation::ListedView;

use super::state::{Contact, Order, RoundTrip, State};

/// The most events below the table, and the least number of rows for members.
const EVENTS_MAX: u16 = 8;
const MEMBERS_MIN: u16 = 4;

const HEADS: [&str; 6] = ["NAME", "STATE", "HEARD", "PING", "CHANGES", "ADDRESS"];
/// The columns between the name and the address, and the room for an IPv4 address with its port.
const BETWEEN: [u16; 4] = [9, 7, 7, 7];
const ADDRESS: u16 = 21;

/// The state of a member that is alive, and still shown as down because it came and went.
const PROBATION: &str = "probation";

/// Draws the whole screen.
pub(super) fn draw(frame: &mut Frame<'_>, state: &mut State) {
    let area = frame.area();
    let events = u16::try_from(state.view.events.len()).unwrap_or(u16::MAX).clamp(1, EVENTS_MAX);
    // Two lines of head, the heads of the table, the line above the events, and the keys.
    let events = events.min(area.height.saturating_sub(5 + MEMBERS_MIN));
    let parts = [
        Constraint::Length(2),
        Constraint::Fill(1),
        Constraint::Length(1),
        Constraint::Length(events),
        Constraint::Length(1),
    ];
    let [head, members, title, last, keys] = Layout::vertical(parts).areas(area);
    draw_head(frame, head, state);
    let shown = draw_members(frame, members, state);
    frame.render_widget(Line::styled("LAST EVENTS", Modifier::BOLD), title);
    draw_events(frame, last, &state.view.events);
    let order = if state.order == Order::Trouble { "trouble first" } else { "by name" };
    let text = format!("q quit  s order: {order}  arrows and pages: scroll  {shown}");
    frame.render_widget(Line::styled(text, Modifier::DIM), keys);
}

fn draw_head(frame: &mut Frame<'_>, area: Rect, state: &State) {
    let view = &state.view;
    let count = |state: &str| view.members.iter().filter(|listed| state_of(listed) == state).count();
    let leader = view.leader.as_ref().map_or_else(String::new, |name| format!("; {} leads", harmless(name)));
    let on_probation = match count(PROBATION) {
        0 => String::new(),
        some => format!(", {some} on probation"),
    };
    let counts = format!(
        "{} alive, {} suspect, {} down{on_probation}, {} left{leader}",
        count("alive"),
        count("suspect"),
        count("down"),
        count("left")
    );
    let name = format!("{} in {}  ", harmless(&view.name), harmless(&view.cluster));
    let first = Line::from(vec![Span::styled(name, Modifier::BOLD), Span::raw(counts)]);
    let (word, color, text) = match &state.contact {
        Contact::Live if view.health.healthy => ("healthy", Color::Green, harmless(&view.health.reason)),
        Contact::Live => ("NOT HEALTHY", Color::Red, harmless(&view.health.reason)),
        Contact::Silent(time) => {
            let text =
                format!("no response from the agent for {}; the data below is stale", span(millis(*time)));
            ("OLD", Color::Red, text)
        }
        Contact::Lost(reason) => ("WAITING", Color::Red, harmless(reason)),
    };
    let second = Line::from(vec![
        Span::styled(word, Style::new().fg(color).add_modifier(Modifier::BOLD)),
        Span::raw(format!(": {text}")),
    ]);
    frame.render_widget(Paragraph::new(vec![first, second]), area);
}

/// Draws the members that fit, and returns which they are.
fn draw_members(frame: &mut Frame<'_>, area: Rect, state: &mut State) -> String {
    let rows = usize::from(area.height.saturating_sub(1));
    let (first, visible) = state.visible(rows);
    let visible = visible.to_vec();
    let others = ADDRESS + BETWEEN.iter().map(|width| width + 1).sum::<u16>();
    let name = area.width.saturating_sub(others + 1).max(8);
    let widths = [name].into_iter().chain(BETWEEN).map(Constraint::Length).chain([Constraint::Fill(1)]);
    let cells = visible.iter().map(|listed| row(listed, name.into(), state));
    let table = Table::new(cells, widths).header(Row::new(HEADS).style(Modifier::BOLD)).column_spacing(1);
    frame.render_widget(table, area);
    let all = state.view.members.len();
    if visible.len() == all {
        String::new()
    } else {
        format!("{}-{} of {all}", first + 1, first + visible.len())
    }
}

/// A name that fits its column; one that was cut ends in dots.
fn cut(name: String, width: usize) -> String {
    if name.chars().count() <= width {
        return name;
    }
    name.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

/// The state of a member in its column.
fn state_of(listed: &ListedView) -> &str {
    if listed.probation_ms.is_some() { PROBATION } else { &listed.member.state }
}

fn row(listed: &ListedView, width: usize, state: &State) -> Row<'static> {
    let member = &listed.member;
    let color = match state_of(listed) {
        "alive" => Color::Green,
        "suspect" | PROBATION => Color::Yellow,
        "down" => Color::Red,
        _ => Color::DarkGray,
    };
    let heard = match (member.oneself, member.gone_ms_ago.or(member.heard_ms_ago)) {
        (true, _) => "itself".to_owned(),
        (false, Some(ms)) => span(ms),
        (false, None) => "never".to_owned(),
    };
    let ping = match state.round_trip(listed) {
        Some(RoundTrip::Took(time)) => short(time),
        Some(RoundTrip::Silent) => "silent".to_owned(),
        None => String::new(),
    };
    let changes = match state.changes(listed) {
        0 => String::new(),
        changes => changes.to_string(),
    };
    let name = Span::raw(cut(label(&member.name, &member.id), width));
    let shown = Span::styled(harmless(state_of(listed)), color);
    Row::new([
        name,
        shown,
        Span::raw(heard),
        Span::raw(ping),
        Span::raw(changes),
        Span::raw(member.addr.to_string()),
    ])
}

/// A round trip in at most seven characters.
fn short(time: Duration) -> String {
    match time.as_micros() {
        micros @ ..1_000 => format!("{micros}us"),
        micros @ ..100_000 => format!("{}.{}ms", micros / 1_000, micros % 1_000 / 100),
        micros => format!("{}ms", micros / 1_000),
    }
}

/// Draws the last events that fit, the latest at the bottom.
fn draw_events(frame: &mut Frame<'_>, area: Rect, events: &[EventView]) {
    let skipped = events.len().saturating_sub(area.height.into());
    let line = |event: &EventView| {
        let seconds = event.time_ms / 1_000;
        let (hour, minute, second) = (seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
        let (name, text) = (harmless(&event.event), harmless(&event.text));
        Line::raw(format!("{hour:02}:{minute:02}:{second:02}Z {name:<10} {text}"))
    };
    let lines: Vec<_> = events.iter().skip(skipped).map(line).collect();
    let text = if lines.is_empty() { vec![Line::raw("none yet")] } else { lines };
    frame.render_widget(Paragraph::new(text), area);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::protocol::health::HealthView;
    use crate::protocol::member::MemberView;
    use crate::top::TopView;

    fn member(number: u16, name: &str, state: &str) -> ListedView {
        let is_gone = matches!(state, "down" | "left");
        let member = MemberView {
            id: format!("n{number}"),
            name: name.to_owned(),
            state: state.to_owned(),
            addr: ([10, 0, number.to_be_bytes()[0], number.to_be_bytes()[1]], 7_946).into(),
            zone: String::new(),
            incarnation: "1.0".to_owned(),
            meta: String::new(),
            tags: BTreeMap::new(),
            boot: String::new(),
            protocol: None,
            oneself: number == 1,
            heard_ms_ago: Some(400),
            gone_ms_ago: is_gone.then_some(185_000),
            route: None,
            key: None,
        };
        ListedView { member, probation_ms: None }
    }

    fn state(members: Vec<ListedView>) -> State {
        let event = |event: &str, text: &str| EventView {
            time_ms: 47_165_000,
            event: event.to_owned(),
            text: text.to_owned(),
        };
        let health = HealthView { healthy: true, reason: "3 members are alive".to_owned() };
        let mut state = State::new(TopView {
            name: "web-1".to_owned(),
            cluster: "shop".to_owned(),
            health,
            leader: Some("web-2".to_owned()),
            members,
            changes: [("n3".to_owned(), 5)].into(),
            events: vec![event("joined", "through web-2"), event("suspected", "web-3 at 10.0.0.3:7946")],
        });
        state.note("n2".to_owned(), RoundTrip::Took(Duration::from_micros(1_240)));
        state.note("n3".to_owned(), RoundTrip::Silent);
        state
    }

    fn drawn(state: &mut State, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("it has no limits");
        terminal.draw(|frame| draw(frame, state)).expect("it has no errors");
        let text = terminal.backend().to_string();
        text.lines().map(|line| line.trim_matches('"').trim_end().to_owned() + "\n").collect()
    }

    #[test]
    fn a_small_group_at_80_columns() {
        let mut returned = member(5, "db-2", "down");
        (returned.probation_ms, returned.member.gone_ms_ago) = (Some(9_000), None);
        let members = vec![
            member(1, "web-1", "alive"),
            member(2, "web-2", "alive"),
            member(3, "web-3", "suspect"),
            member(4, "db-1.eu-central-1.compute.internal", "down"),
            returned,
        ];
        insta::assert_snapshot!(drawn(&mut state(members), 80, 16), @r"
        web-1 in shop  2 alive, 1 suspect, 1 down, 1 on probation, 0 left; web-2 leads
        healthy: 3 members are alive
        NAME                     STATE     HEARD   PING    CHANGES ADDRESS
        web-3                    suspect   0.4s    silent  5       10.0.0.3:7946
        db-1.eu-central-1.compu… down      3m 5s                   10.0.0.4:7946
        db-2                     probation 0.4s                    10.0.0.5:7946
        web-1                    alive     itself                  10.0.0.1:7946
        web-2                    alive     0.4s    1.2ms           10.0.0.2:7946




        LAST EVENTS
        13:06:05Z joined     through web-2
        13:06:05Z suspected  web-3 at 10.0.0.3:7946
        q quit  s order: trouble first  arrows and pages: scroll
        ");
    }

    #[test]
    fn of_300_members_those_with_trouble_come_first_and_the_others_are_scrolled_to() {
        let name = |number: u16| format!("node-{number:03}");
        let members = (1..=300).map(|number| {
            member(number, &name(number), if number.is_multiple_of(100) { "down" } else { "alive" })
        });
        let mut state = state(members.collect());
        insta::assert_snapshot!(drawn(&mut state, 80, 13), @r"
        web-1 in shop  297 alive, 0 suspect, 3 down, 0 left; web-2 leads
        healthy: 3 members are alive
        NAME                     STATE     HEARD   PING    CHANGES ADDRESS
        node-100                 down      3m 5s                   10.0.0.100:7946
        node-200                 down      3m 5s                   10.0.0.200:7946
        node-300                 down      3m 5s                   10.0.1.44:7946
        node-003                 alive     0.4s    silent  5       10.0.0.3:7946
        node-001                 alive     itself                  10.0.0.1:7946
        node-002                 alive     0.4s    1.2ms           10.0.0.2:7946
        LAST EVENTS
        13:06:05Z joined     through web-2
        13:06:05Z suspected  web-3 at 10.0.0.3:7946
        q quit  s order: trouble first  arrows and pages: scroll  1-6 of 300
        ");
        let first = drawn(&mut state, 80, 24);
        assert!(first.contains("297 alive, 0 suspect, 3 down") && first.contains("1-17 of 300"), "{first}");
        let place = |name: &str| first.find(name).expect("it is on the screen");
        assert!(place("node-300") < place("node-003") && place("node-003") < place("node-001"), "{first}");
        assert_eq!(
            state.on_screen().len(),
            13,
            "neither those that are down nor the agent itself are pinged"
        );
        state.scroll(isize::MAX);
        assert!(drawn(&mut state, 80, 24).contains("284-300 of 300"));
        state.change_order();
        assert!(drawn(&mut state, 80, 24).contains("by name"));
    }

    #[test]
    fn the_head_says_when_the_table_is_old() {
        let mut state = state(vec![member(1, "web-1", "alive")]);
        let second = |state: &mut State| drawn(state, 80, 16).lines().nth(1).map(str::to_owned);
        let now = std::time::Instant::now();
        state.look(now);
        assert_eq!(second(&mut state).as_deref(), Some("healthy: 3 members are alive"));
        state.look(now + Duration::from_secs(4));
        assert!(matches!(state.contact, Contact::Silent(_)));
        state.contact = Contact::Silent(Duration::from_secs(65));
        let silent = "OLD: no response from the agent for 1m 5s; the data below is stale";
        assert_eq!(second(&mut state).as_deref(), Some(silent));
        state.lose("it has\u{1b}[2J ended".to_owned());
        state.look(now + Duration::from_secs(70));
        let lost = "WAITING: it has\\u{1b}[2J ended";
        assert_eq!(second(&mut state).as_deref(), Some(lost));
        state.see(state.view.clone());
        assert_eq!(second(&mut state).as_deref(), Some("healthy: 3 members are alive"));
    }

    #[test]
    fn no_member_controls_the_terminal_and_no_window_is_too_small() {
        let mut evil = member(2, "e\u{1b}[2Jvil\u{202e}", "alive");
        evil.member.state = "alive\u{1b}[31m".to_owned();
        let mut state = state(vec![member(1, "web-1", "alive"), evil]);
        state.view.events[0].text = "\u{1b}]0;title\u{7}".to_owned();
        let text = drawn(&mut state, 80, 16);
        assert!(!text.contains(['\u{1b}', '\u{7}', '\u{202e}']) && text.contains("e\\u{1b}[2Jvil"), "{text}");
        for (width, height) in [(1, 1), (20, 5), (10, 40), (300, 2)] {
            let _ = drawn(&mut state, width, height);
        }
    }
}
