//! Renders `bruit top`. All text from members is escaped, so that it cannot control the terminal.

use std::time::Duration;

use crossterm::style::{Color, StyledContent, Stylize};
use unicode_width::UnicodeWidthStr;

use crate::base::duration::{format_ms, millis};
use crate::base::label::{harmless, label};
use crate::protocol::event::EventView;
use crate::protocol::probation::MemberEntryView;

use super::state::{AgentStatus, Order, RoundTrip, State};
use super::terminal::{Line, Size, take_cells};

/// The maximum number of event rows, and the minimum number of member rows.
const EVENT_ROWS_MAX: usize = 8;
const MEMBER_ROWS_MIN: usize = 4;
/// Two lines for the header, and one each for the column titles, the title of the events and the key help.
const FIXED_ROWS: usize = 5;

const HEADERS: [&str; 6] = ["NAME", "STATE", "HEARD", "PING", "CHANGES", "ADDRESS"];
/// The widths of the columns between the name and the address, and the width of an IPv4 address with a port.
const MIDDLE_WIDTHS: [usize; 4] = [9, 7, 7, 7];
const ADDRESS_WIDTH: usize = 21;

/// The displayed state of a live member that flap damping still reports as down.
const PROBATION: &str = "probation";

/// Returns the lines of the whole screen.
pub(super) fn draw(size: Size, state: &mut State) -> Vec<Line> {
    let free_rows = size.height.saturating_sub(FIXED_ROWS);
    let event_rows = state.view.events.len().clamp(1, EVENT_ROWS_MAX);
    let event_rows = event_rows.min(free_rows.saturating_sub(MEMBER_ROWS_MIN));
    let (members, shown) = draw_members(size.width, free_rows - event_rows, state);

    let order = if state.order == Order::UnhealthyFirst { "trouble first" } else { "by name" };
    let keys = format!("q quit  s order: {order}  arrows and pages: scroll  {shown}");

    let mut lines = Vec::from(draw_header(state));
    lines.extend(members);
    lines.push(vec!["LAST EVENTS".to_owned().bold()]);
    lines.extend(draw_events(event_rows, &state.view.events));
    lines.push(vec![keys.dim()]);
    lines.iter().take(size.height).map(|line| clip(line, size.width)).collect()
}

/// Cuts a line at the edge of the screen, where the terminal would wrap it.
fn clip(line: &Line, width: usize) -> Line {
    let mut room = width;
    line.iter().map(|span| span.style().apply(take_cells(span.content(), &mut room))).collect()
}

fn draw_header(state: &State) -> [Line; 2] {
    let view = &state.view;
    let count = |state: &str| view.members.iter().filter(|listed| state_of(listed) == state).count();
    let leader = view.leader.as_ref().map_or_else(String::new, |name| format!("; {} leads", harmless(name)));
    let on_probation = match count(PROBATION) {
        0 => String::new(),
        count => format!(", {count} on probation"),
    };
    let counts = format!(
        "{} alive, {} suspect, {} down{on_probation}, {} left{leader}",
        count("alive"),
        count("suspect"),
        count("down"),
        count("left")
    );
    let name = format!("{} in {}  ", harmless(&view.name), harmless(&view.cluster));
    let first = vec![name.bold(), counts.stylize()];

    let (word, color, text) = match &state.agent_status {
        AgentStatus::Live if view.health.healthy => {
            ("healthy", Color::DarkGreen, harmless(&view.health.reason))
        }
        AgentStatus::Live => ("NOT HEALTHY", Color::DarkRed, harmless(&view.health.reason)),
        AgentStatus::Unresponsive(time) => {
            let text = format!(
                "no response from the agent for {}; the data below is stale",
                format_ms(millis(*time))
            );
            ("OLD", Color::DarkRed, text)
        }
        AgentStatus::Disconnected(reason) => ("WAITING", Color::DarkRed, harmless(reason)),
    };
    [first, vec![word.to_owned().with(color).bold(), format!(": {text}").stylize()]]
}

/// Returns the column titles and `rows` lines of members. Also returns the visible range as text, which is empty
/// if all members fit.
fn draw_members(width: usize, rows: usize, state: &mut State) -> (Vec<Line>, String) {
    let (first, visible) = state.visible(rows);
    let visible = visible.to_vec();

    let other_widths = ADDRESS_WIDTH + MIDDLE_WIDTHS.iter().map(|width| width + 1).sum::<usize>();
    let name_width = width.saturating_sub(other_widths + 1).max(8);
    let mut lines = vec![align(HEADERS.map(|title| title.to_owned().bold()), name_width)];
    lines.extend(visible.iter().map(|listed| align(cells(listed, name_width, state), name_width)));
    lines.resize(rows + 1, Line::new());

    let total = state.view.members.len();
    if visible.len() == total {
        return (lines, String::new());
    }
    (lines, format!("{}-{} of {total}", first + 1, first + visible.len()))
}

/// Cuts or pads each cell to the width of its column. The address gets the rest of the line.
fn align(cells: [StyledContent<String>; 6], name_width: usize) -> Line {
    let mut line = Line::from(cells);
    for (cell, mut room) in line.iter_mut().zip([name_width].into_iter().chain(MIDDLE_WIDTHS)) {
        let text = take_cells(cell.content(), &mut room);
        *cell = cell.style().apply(text + &" ".repeat(room + 1));
    }
    line
}

/// Truncates a name to the column width, with a trailing ellipsis.
fn truncate(name: String, width: usize) -> String {
    if name.width() <= width {
        return name;
    }
    take_cells(&name, &mut width.saturating_sub(1)) + "…"
}

/// Returns the text of a member's STATE column.
fn state_of(listed: &MemberEntryView) -> &str {
    if listed.probation_ms.is_some() { PROBATION } else { &listed.member.state }
}

fn cells(listed: &MemberEntryView, name_width: usize, state: &State) -> [StyledContent<String>; 6] {
    let member = &listed.member;
    let color = match state_of(listed) {
        "alive" => Color::DarkGreen,
        "suspect" | PROBATION => Color::DarkYellow,
        "down" => Color::DarkRed,
        _ => Color::DarkGrey,
    };
    let heard = match (member.oneself, member.gone_ms_ago.or(member.heard_ms_ago)) {
        (true, _) => "itself".to_owned(),
        (false, Some(ms)) => format_ms(ms),
        (false, None) => "never".to_owned(),
    };
    let ping = match state.round_trip(listed) {
        Some(RoundTrip::Took(time)) => format_round_trip(time),
        Some(RoundTrip::TimedOut) => "silent".to_owned(),
        None => String::new(),
    };
    let changes = match state.changes(listed) {
        0 => String::new(),
        changes => changes.to_string(),
    };

    [
        truncate(label(&member.name, &member.id), name_width).stylize(),
        harmless(state_of(listed)).with(color),
        heard.stylize(),
        ping.stylize(),
        changes.stylize(),
        member.addr.to_string().stylize(),
    ]
}

/// Formats a round-trip time in at most seven characters.
fn format_round_trip(time: Duration) -> String {
    match time.as_micros() {
        micros @ ..1_000 => format!("{micros}us"),
        micros @ ..100_000 => format!("{}.{}ms", micros / 1_000, micros % 1_000 / 100),
        micros => format!("{}ms", micros / 1_000),
    }
}

/// Returns `rows` lines of recent events, with the newest at the bottom.
fn draw_events(rows: usize, events: &[EventView]) -> Vec<Line> {
    let skipped = events.len().saturating_sub(rows);
    let line = |event: &EventView| {
        let seconds = event.time_ms / 1_000;
        let hour = seconds / 3_600 % 24;
        let minute = seconds / 60 % 60;
        let second = seconds % 60;
        let name = harmless(&event.event);
        let text = harmless(&event.text);
        vec![format!("{hour:02}:{minute:02}:{second:02}Z {name:<10} {text}").stylize()]
    };
    let mut lines: Vec<_> = events.iter().skip(skipped).map(line).collect();
    lines.resize(rows, vec!["none yet".to_owned().stylize()]);
    lines
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::protocol::health::HealthView;
    use crate::protocol::member::MemberView;
    use crate::top::TopView;

    fn member(number: u16, name: &str, state: &str) -> MemberEntryView {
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
            protocol: (1, 1),
            oneself: number == 1,
            heard_ms_ago: Some(400),
            gone_ms_ago: is_gone.then_some(185_000),
            route: None,
            key: None,
        };
        MemberEntryView { member, probation_ms: None, bad_link: false }
    }

    fn state(members: Vec<MemberEntryView>) -> State {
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

        state.record_round_trip("n2".to_owned(), RoundTrip::Took(Duration::from_micros(1_240)));
        state.record_round_trip("n3".to_owned(), RoundTrip::TimedOut);
        state
    }

    fn render(state: &mut State, width: usize, height: usize) -> String {
        let lines = draw(Size { width, height }, state);
        assert_eq!(lines.len(), height);

        let mut screen = String::new();
        for line in lines {
            let text: String = line.iter().map(|span| span.content().as_str()).collect();
            assert!(text.width() <= width, "{text}");
            screen += &format!("{}\n", text.trim_end());
        }
        screen
    }

    #[test]
    fn wide_characters_do_not_shift_the_columns() {
        let text = render(&mut state(vec![member(2, &"東京".repeat(10), "alive")]), 80, 12);
        assert!(text.contains("\n東京東京東京東京東京東…  alive "), "{text}");
    }

    #[test]
    fn small_cluster_renders_at_80_columns() {
        let mut returned = member(5, "db-2", "down");
        returned.probation_ms = Some(9_000);
        returned.member.gone_ms_ago = None;
        let members = vec![
            member(1, "web-1", "alive"),
            member(2, "web-2", "alive"),
            member(3, "web-3", "suspect"),
            member(4, "db-1.eu-central-1.compute.internal", "down"),
            returned,
        ];

        insta::assert_snapshot!(render(&mut state(members), 80, 16), @r"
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
    fn unhealthy_members_are_listed_first_in_a_large_cluster() {
        let name = |number: u16| format!("node-{number:03}");
        let members = (1..=300).map(|number| {
            member(number, &name(number), if number.is_multiple_of(100) { "down" } else { "alive" })
        });
        let mut state = state(members.collect());

        insta::assert_snapshot!(render(&mut state, 80, 13), @r"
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

        let first = render(&mut state, 80, 24);
        assert!(first.contains("297 alive, 0 suspect, 3 down") && first.contains("1-17 of 300"), "{first}");
        let position = |name: &str| first.find(name).expect("the member is visible");
        assert!(
            position("node-300") < position("node-003") && position("node-003") < position("node-001"),
            "{first}"
        );
        assert_eq!(
            state.on_screen().len(),
            13,
            "neither those that are down nor the agent itself are pinged"
        );

        state.scroll(isize::MAX);
        assert!(render(&mut state, 80, 24).contains("284-300 of 300"));
        state.change_order();
        assert!(render(&mut state, 80, 24).contains("by name"));
    }

    #[test]
    fn header_shows_when_the_agent_is_unresponsive_or_disconnected() {
        let mut state = state(vec![member(1, "web-1", "alive")]);
        let second = |state: &mut State| render(state, 80, 16).lines().nth(1).map(str::to_owned);
        let now = std::time::Instant::now();
        state.check_staleness(now);
        assert_eq!(second(&mut state).as_deref(), Some("healthy: 3 members are alive"));

        state.check_staleness(now + Duration::from_secs(4));
        std::assert_matches!(state.agent_status, AgentStatus::Unresponsive(_));
        state.agent_status = AgentStatus::Unresponsive(Duration::from_secs(65));
        let silent = "OLD: no response from the agent for 1m 5s; the data below is stale";
        assert_eq!(second(&mut state).as_deref(), Some(silent));

        state.set_disconnected("it has\u{1b}[2J ended".to_owned());
        state.check_staleness(now + Duration::from_secs(70));
        let lost = "WAITING: it has\\u{1b}[2J ended";
        assert_eq!(second(&mut state).as_deref(), Some(lost));

        state.update(state.view.clone());
        assert_eq!(second(&mut state).as_deref(), Some("healthy: 3 members are alive"));
    }

    #[test]
    fn screen_is_drawn_safely_with_control_characters_or_a_tiny_window() {
        let mut evil = member(2, "e\u{1b}[2Jvil\u{202e}", "alive");
        evil.member.state = "alive\u{1b}[31m".to_owned();
        let mut state = state(vec![member(1, "web-1", "alive"), evil]);
        state.view.events[0].text = "\u{1b}]0;title\u{7}".to_owned();
        let text = render(&mut state, 80, 16);
        assert!(!text.contains(['\u{1b}', '\u{7}', '\u{202e}']) && text.contains("e\\u{1b}[2Jvil"), "{text}");
        for (width, height) in [(1, 1), (20, 5), (10, 40), (300, 2)] {
            let _ = render(&mut state, width, height);
        }
    }
}
