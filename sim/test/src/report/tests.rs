use core::time::Duration;

use bruit_core::{Broadcast, Command, Config, Node, Outbox, Time};

use super::datagrams::Datagram;
use super::events::Event;
use super::holders::{Hold, Resource};
use super::opinions::{Change, Opinion};
use super::reach::Sides;
use super::*;
use crate::Sim;
use crate::base::Index;
use crate::network::BRUIT_PORT;
use crate::process::{Input, Io, Spawn};

/// A user-defined process that contains a node.
struct Application(Node, Outbox);

impl Process for Application {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        let Some(event) = input.into_event() else { return };
        self.0.handle_into(event, now, &mut self.1);
        io.perform(BRUIT_PORT, &self.1).for_each(drop);
        self.1.clear();
    }

    fn next_wake(&self) -> Option<Time> {
        self.0.next_wake()
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.0)
    }
}

/// Extracts the JSON data from a page.
fn data(page: &str) -> serde_json::Value {
    let (_, rest) = page.split_once("id=\"data\">").expect("a page has data");
    let (data, _) = rest.split_once("</script>").expect("the script element is closed");
    serde_json::from_str(data).expect("the data is valid JSON")
}

const HTML_INJECTION: &str = "</script><img src=x onerror=alert(1)>";

/// Records a run of four processes, one of which crashes.
fn record_crash_run() -> (Report, Time) {
    let config = Config::lan("report");
    let mut sim = Sim::new(3, move |boot| {
        Application(Node::new(boot, config.clone(), Time::ZERO).expect("a preset is valid"), Outbox::new())
    });
    let report = Report::new();
    sim.check(report.clone());

    let no_violation = "no check fails";
    sim.spawn(Spawn::new().name(HTML_INJECTION)).expect(no_violation);
    sim.spawn_many(3).expect(no_violation);
    sim.run_for(Duration::from_secs(5)).expect(no_violation);

    let broadcast = Command::Broadcast(Broadcast::new("t", HTML_INJECTION));
    sim.command(Index(1), broadcast).expect(no_violation);
    sim.crash(Index(2)).expect(no_violation);
    sim.run_for(Duration::from_secs(20)).expect(no_violation);
    (report, sim.now())
}

#[test]
fn page_is_self_contained_even_when_user_input_contains_html() {
    let (report, end) = record_crash_run();
    let page = report.page(&About::new(HTML_INJECTION, end).again(HTML_INJECTION));

    assert!(page.starts_with("<!doctype html>") && page.trim_end().ends_with("</html>"));
    assert!(!page.contains("<img"), "user input became an element");
    assert_eq!(page.matches("</script>").count(), 2);
    for external in ["http:", "https:", "<link", "@import", "src=\"", "href="] {
        assert!(!page.contains(external), "{external}");
    }
    assert!(!page.contains("{{"), "a part is missing");

    let data = data(&page);
    assert_eq!((&data["title"], &data["names"][0]), (&HTML_INJECTION.into(), &HTML_INJECTION.into()));
    let has_text = |event: &serde_json::Value| event[2].as_str().is_some_and(|text| text.contains("alert"));
    assert!(data["events"].as_array().expect("a list").iter().any(has_text), "the payload is shown");
}

#[test]
fn page_contains_the_events_of_a_failed_run() {
    let (report, end) = record_crash_run();
    let violation = Violation::new("CM7", end, "n2 differs from n4").at_node(Index(1));
    let data = data(&report.page(&About::new("t", end).violation(Some(&violation)).judged(&[("CM7", 3)])));

    assert_eq!(data["violation"]["node"], 1);
    let causes = data["causes"].as_array().expect("a story");
    assert!(causes.iter().any(|line| line[1] == 2 && line[2] == "crashes"), "{causes:?}");
    assert_eq!(data["concerned"], serde_json::json!([1, 3, 2]), "those that the check names come first");
    assert_eq!(data["faults"][0]["kind"], "crash");
    assert_eq!(data["checks"][0], serde_json::json!(["CM7", "connected members agree", 3]));

    let numbers = data["opinions"][0].as_array().expect("the view of the first member");
    let down = Opinion::Down as u64;
    assert!(
        numbers.windows(4).any(|window| window[1] == down && window[2] == 1 && window[3] == 2),
        "{numbers:?}"
    );

    let columns = &data["datagrams"];
    let sent = columns["sent"].as_array().expect("a column").len();
    assert!(sent > 50 && columns["lost"].as_str().map(str::len) == Some(sent), "{sent}");
}

#[test]
#[ignore = "long"]
fn largest_page_stays_below_10_mb() {
    let mut recording = Recording::default();
    let members = u32::try_from(MEMBERS_MAX).expect("the limit fits in u32");
    recording.names = vec!["<".repeat(64); MEMBERS_MAX];
    let at = |number: u32| Time::from_nanos(u64::from(number) * 1_234_567_891);

    // Give every member a different, constantly changing member count, so that cells cannot be merged.
    let seen =
        |member: u32| move |number: u32| (at(number * 50), 1 + ((member + number) * 617 % members) as usize);
    recording.views = Views::of((0..members).map(|member| (0..2_400).map(seen(member)).collect()).collect());

    for observer in 0..members {
        let change = |number: u32| {
            let to = if number.is_multiple_of(2) { Opinion::Down } else { Opinion::Alive };
            Change { at: at(number), subject: Index((observer + number * 7_919) % members), to }
        };
        recording.opinions.by_observer.push((0..1_000).map(change).collect());
    }

    let datagram = |number: u32| Datagram {
        sent: at(number),
        ended: at(number + 3),
        from: Index(number % members),
        to: Some(Index(members - 1)),
        lost: None,
        text: format!("{}{}", number % 50_000, "<\u{1}".repeat(40)).into(),
    };
    recording.datagrams.ended = (0..120_000).map(datagram).collect();

    let event = |number| Event { at: at(number), node: None, text: "\"<".repeat(50) };
    recording.events.0 = (0..50_000).map(event).collect();

    for number in 0..5_000 {
        let lock = Resource { name: format!("{number}{}", "<".repeat(200)), shard: None };
        let hold = Hold { node: Index(0), token: u64::MAX, from: at(number) };
        recording.holders.ended.push_back((lock, hold, at(number + 1)));
        recording.reach.0.push(Sides { since: at(number), by_process: (0..MEMBERS_MAX).rev().collect() });
    }

    let page = page::page(&recording, &About::new("t", at(120_000)));
    assert!(page.len() < 10_000_000, "{} bytes", page.len());
    let data = data(&page);
    assert!(data["opinions"][0].is_array() && data["opinions"][MEMBERS_MAX - 1].is_null());
    assert!(data["events"].as_array().is_some_and(|events| !events.is_empty()));
}
