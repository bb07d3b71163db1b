//! Assembles the HTML page from the heat map's SVG cells, the JSON data and the script that renders them.

use core::fmt::Write as _;

use bruit_core::Time;
use serde::Serialize;

use super::columns::{Columns, columns, json_len, micros};
use super::heat_map::{LEVELS, OWN_SIDE_ONLY_LEVEL, draw_row, levels};
use super::holders::HoldersData;
use super::opinions::Change;
use super::promises::promise;
use super::svg::escaped;
use super::{About, EXPLAINED_PROCESSES_MAX, MEMBERS_MAX, Recording};
use crate::base::Index;
use crate::timeline::Line;

/// The HTML template, with a placeholder for each part.
const TEMPLATE: &str = include_str!("page.html");
const STYLE: &str = concat!(include_str!("page.css"), include_str!("map.css"));
const SCRIPT: &str = concat!(
    include_str!("draw.js"),
    include_str!("run.js"),
    include_str!("map.js"),
    include_str!("holders.js"),
    include_str!("page.js")
);

/// The initial number of heat map columns. It is halved until the cells fit in [`CELLS_BYTES_MAX`].
const COLUMNS: usize = 2_400;
/// The maximum size of each part of the page, in bytes.
const CELLS_BYTES_MAX: usize = 1_500_000;
const OPINIONS_BYTES_MAX: usize = 2_000_000;
const EVENTS_BYTES_MAX: usize = 1_000_000;
const SIDES_BYTES_MAX: usize = 200_000;
const CAUSES_BYTES_MAX: usize = 50_000;
/// The maximum length of all application states together.
const APPS_CHARS_MAX: usize = 50_000;
/// The maximum number of faults on the page. The same limit applies to leases.
const FAULTS_MAX: usize = 2_000;
/// The maximum number of members that the heat map highlights with a taller row.
const TALL_ROWS_MAX: usize = 16;
/// A fault is drawn in the rows of the affected members only if there are at most this many. A wider fault,
/// such as a partition into halves, is not specific to any member.
const FAULT_TARGETS_MAX: usize = 8;

/// The input of the page's script. Times are in microseconds.
#[derive(Serialize)]
struct Data<'a> {
    title: &'a str,
    again: Option<&'a str>,
    end: u64,
    violation: Option<ViolationData<'a>>,
    /// The events that led to the violation.
    causes: Vec<(u64, i64, String)>,
    /// The name and the final state of each application.
    apps: Vec<(&'a str, &'a str)>,
    /// The name of each member, or an empty string for a default name such as `n1`.
    names: Vec<&'a str>,
    /// The processes that reuse the id of an earlier process.
    twins: &'a [u32],
    /// The members involved in the violation, a fault or a lease, most important first.
    concerned: Vec<u32>,
    /// For each process, the periods in which it was a member, as a flat list of start and end times.
    present: Vec<Vec<u64>>,
    /// The number of members with an outdated view, sampled at regular intervals.
    wrong: Vec<usize>,
    faults: Vec<FaultData<'a>>,
    /// The member, token, start time and end time of each lease.
    leases: Vec<(u32, u64, u64, u64)>,
    holders: HoldersData,
    registers: Vec<super::registers::CallData>,
    /// The time of each connectivity change, and each member's side of the partition afterwards.
    sides: Vec<(u64, &'a [usize])>,
    /// The time, member and text of each event. The member is -1 for a cluster-wide event.
    events: Vec<(u64, i64, &'a str)>,
    /// Each member's view changes (see [`encode_changes`]), or `None` if they did not fit.
    opinions: Vec<Option<Vec<u64>>>,
    datagrams: Columns,
    texts: Vec<String>,
    /// Each check's id, guarantee and number of evaluations.
    checks: Vec<(&'a str, &'a str, u64)>,
}

#[derive(Serialize)]
struct ViolationData<'a> {
    check: &'a str,
    promise: &'a str,
    at: u64,
    node: Option<u32>,
    text: &'a str,
}

#[derive(Serialize)]
struct FaultData<'a> {
    kind: super::faults::Kind,
    nodes: Vec<u32>,
    text: &'a str,
    from: u64,
    until: Option<u64>,
}

pub(super) fn page(recording: &Recording, about: &About) -> String {
    let concerned = concerned(recording, about);
    let (cells, wrong) = cells(recording, about.end);
    let data = data(recording, about, &concerned, wrong);
    let data = serde_json::to_string(&data).expect("numbers and strings can be serialized");

    let parts = [
        ("{{title}}", escaped(&about.title)),
        ("{{style}}", STYLE.to_owned()),
        ("{{cells}}", cells),
        // Escape `<`, so that no string can close the script element.
        ("{{data}}", data.replace('<', "\\u003c")),
        ("{{program}}", SCRIPT.to_owned()),
    ];

    let mut page =
        String::with_capacity(parts.iter().map(|(_, part)| part.len()).sum::<usize>() + TEMPLATE.len());
    let mut rest = TEMPLATE;
    for (placeholder, part) in &parts {
        let (before, after) =
            rest.split_once(placeholder).expect("the template has every placeholder, in this order");
        page.push_str(before);
        page.push_str(part);
        rest = after;
    }
    page + rest
}

/// Draws the heat map as SVG, with one-pixel cells that the page's script scales up. Also returns how many
/// members have an outdated view, sampled at every tenth column.
fn cells(recording: &Recording, end: Time) -> (String, Vec<usize>) {
    let mut rows = recording.views.rows();
    rows.truncate(MEMBERS_MAX);

    let mut columns = COLUMNS;
    loop {
        let levels = levels(&rows, &recording.reach, end, columns);
        let mut svg = format!("<g id=\"cells\" data-columns=\"{columns}\">\n");
        for row in &levels {
            let mut paths = [const { String::new() }; OWN_SIDE_ONLY_LEVEL + 1];
            draw_row(row, (0, 0), 1, &mut paths);
            svg.push_str("<g>");
            for (level, path) in paths.iter().enumerate().filter(|(_, path)| !path.is_empty()) {
                let _ = write!(svg, "<path class=\"l{level}\" d=\"{path}\"></path>");
            }
            svg.push_str("</g>\n");
        }
        svg.push_str("</g>");

        if svg.len() <= CELLS_BYTES_MAX || columns < COLUMNS / 32 {
            let is_outdated = |level: Option<usize>| level.is_some_and(|level| level < LEVELS - 1);
            let wrong = |column: usize| levels.iter().filter(|row| is_outdated(row[column])).count();
            return (svg, (9..columns).step_by(10).map(wrong).collect());
        }
        columns /= 2;
    }
}

/// Returns the members that get a tall row: first those in the violation, then fault targets, then leaders.
fn concerned(recording: &Recording, about: &About) -> Vec<Index> {
    let mut named: Vec<Index> = Vec::new();
    if let Some(violation) = &about.violation {
        named.extend(violation.node);
        let words = violation.text.split(|letter: char| !letter.is_ascii_alphanumeric());
        let numbers = words.filter_map(|word| word.strip_prefix('n')?.parse::<u32>().ok()?.checked_sub(1));
        named.extend(numbers.map(Index));
    }

    let faults = recording.faults.0.iter().filter(|fault| fault.nodes.len() <= FAULT_TARGETS_MAX);
    named.extend(faults.flat_map(|fault| &fault.nodes));
    named.extend(recording.leases.all.iter().map(|lease| lease.node));

    let members = recording.names.len().min(MEMBERS_MAX);
    let mut concerned = Vec::new();
    for index in named {
        if concerned.len() < TALL_ROWS_MAX && index.get() < members && !concerned.contains(&index) {
            concerned.push(index);
        }
    }
    concerned
}

fn data<'a>(recording: &'a Recording, about: &'a About, concerned: &[Index], wrong: Vec<usize>) -> Data<'a> {
    let members = recording.names.len().min(MEMBERS_MAX);
    let is_shown = |index: Index| index.get() < members;
    let end = micros(about.end);

    let violation = about.violation.as_ref().map(|violation| ViolationData {
        check: violation.check,
        promise: promise(violation.check),
        at: micros(violation.at),
        node: violation.node.filter(|node| is_shown(*node)).map(|node| node.0),
        text: &violation.text,
    });

    let names = recording.names[..members].iter().enumerate();
    let names =
        names.map(|(position, name)| if *name == Index::new(position).to_string() { "" } else { name });
    let faults = recording.faults.0.iter().take(FAULTS_MAX).map(|fault| FaultData {
        kind: fault.kind,
        nodes: fault
            .nodes
            .iter()
            .filter(|node| is_shown(**node))
            .take(FAULT_TARGETS_MAX + 1)
            .map(|node| node.0)
            .collect(),
        text: &fault.text,
        from: micros(fault.from),
        until: fault.until.map(micros),
    });

    let leases = recording.leases.all.iter().filter(|lease| is_shown(lease.node)).take(FAULTS_MAX);
    let leases =
        leases.map(|lease| (lease.node.0, lease.token, micros(lease.from), lease.until.map_or(end, micros)));

    let (datagrams, texts) = columns(&recording.datagrams);
    Data {
        title: &about.title,
        again: about.again.as_deref(),
        end,
        violation,
        causes: causes(recording, about),
        apps: apps(about),
        names: names.collect(),
        twins: &recording.duplicates,
        concerned: concerned.iter().map(|index| index.0).collect(),
        present: recording.views.rows().iter().take(members).map(|row| present(row)).collect(),
        wrong,
        faults: faults.collect(),
        leases: leases.collect(),
        holders: recording.holders.data(),
        registers: recording.registers.data(),
        sides: sides(recording),
        events: events(recording),
        opinions: opinions(recording, concerned, members),
        datagrams,
        texts,
        checks: about.judged.iter().map(|(id, count)| (*id, promise(id), *count)).collect(),
    }
}

/// Returns the latest connectivity changes that fit in the page.
fn sides(recording: &Recording) -> Vec<(u64, &[usize])> {
    let mut used = 0;
    let last = recording.reach.0.iter().rev().take_while(|sides| {
        used += 16 + 4 * sides.by_process.len();
        used <= SIDES_BYTES_MAX
    });

    let mut sides: Vec<_> = last.map(|sides| (micros(sides.since), sides.by_process.as_slice())).collect();
    sides.reverse();
    sides
}

/// Returns the periods in which a process was a member, as a flat list of start and end times.
fn present(row: &[(Time, usize)]) -> Vec<u64> {
    let mut times = Vec::new();
    for (at, seen) in row {
        if (*seen > 0) != (times.len() % 2 == 1) {
            times.push(micros(*at));
        }
    }
    times
}

/// Returns the events that led to the violation, as time, member (or -1) and text.
fn causes(recording: &Recording, about: &About) -> Vec<(u64, i64, String)> {
    let Some(violation) = &about.violation else { return Vec::new() };
    if recording.names.len() > EXPLAINED_PROCESSES_MAX {
        return Vec::new();
    }

    let mut lines = recording.story.tell(violation);
    // Drop the last line, which is the violation itself.
    lines.pop();

    let mut used = 0;
    let fits = |line: &Line| {
        used += json_len(&line.text);
        used <= CAUSES_BYTES_MAX
    };
    let lines = lines.into_iter().take_while(fits);
    lines.map(|line| (micros(line.at), member_or_all(line.node), line.text)).collect()
}

/// Returns the states of the applications. Each gets an equal share of the space.
fn apps(about: &About) -> Vec<(&str, &str)> {
    let chars_max = APPS_CHARS_MAX / about.apps.len().max(1);
    let end = |state: &str| state.char_indices().nth(chars_max).map_or(state.len(), |(end, _)| end);
    about.apps.iter().map(|(name, state)| (name.as_str(), &state[..end(state)])).collect()
}

fn member_or_all(node: Option<Index>) -> i64 {
    node.map_or(-1, |node| i64::from(node.0))
}

/// Returns the latest events that fit in the page.
fn events(recording: &Recording) -> Vec<(u64, i64, &str)> {
    let mut used = 0;
    let fits = |text: &str| {
        used += json_len(text) + 16;
        used <= EVENTS_BYTES_MAX
    };
    let last = recording.events.0.iter().rev().scan(fits, |fits, event| fits(&event.text).then_some(event));
    let mut events: Vec<_> =
        last.map(|event| (micros(event.at), member_or_all(event.node), event.text.as_str())).collect();
    events.reverse();
    events
}

/// Encodes as many members' view changes as fit in the page, starting with the `concerned` members.
fn opinions(recording: &Recording, concerned: &[Index], members: usize) -> Vec<Option<Vec<u64>>> {
    let mut shown = vec![None; members];
    let mut used = 0;
    let others = (0..members).map(Index::new).filter(|index| !concerned.contains(index));
    for index in concerned.iter().copied().chain(others) {
        let changes = recording.opinions.by_observer.get(index.get()).map_or(&[][..], Vec::as_slice);
        let numbers = encode_changes(changes);

        used += numbers
            .iter()
            .map(|number| number.checked_ilog10().map_or(2, |log| log as usize + 2))
            .sum::<usize>();
        if used > OPINIONS_BYTES_MAX {
            break;
        }
        shown[index.get()] = Some(numbers);
    }
    shown
}

/// Encodes view changes compactly. Changes with the same time and new state form a batch. Each batch holds
/// the time since the previous batch, the state, the number of changed members, and their delta-encoded
/// indices.
fn encode_changes(changes: &[Change]) -> Vec<u64> {
    let mut numbers = Vec::new();
    let mut last = 0;
    for batch in changes.chunk_by(|previous, next| previous.at == next.at && previous.to == next.to) {
        let at = micros(batch[0].at);
        let mut subjects: Vec<u32> = batch.iter().map(|change| change.subject.0).collect();
        subjects.sort_unstable();
        subjects.dedup();

        numbers.extend([at - last, batch[0].to as u64, subjects.len() as u64]);
        let before = core::iter::once(0).chain(subjects.iter().copied());
        numbers.extend(subjects.iter().zip(before).map(|(subject, before)| u64::from(subject - before)));
        last = at;
    }
    numbers
}
