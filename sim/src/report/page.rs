//! The page: the cells of the heat map as SVG, everything else as data, and the program that shows both.

use core::fmt::Write as _;

use bruit_core::Time;
use serde::Serialize;

use super::columns::{Columns, bytes, columns, micros};
use super::heat_map::{LEVELS, SEPARATED, draw_row, levels};
use super::holders::HoldersData;
use super::opinions::Change;
use super::svg::escaped;
use super::{About, MEMBERS_MAX, Record, TOLD_MAX};
use crate::base::Index;
use crate::checks::promises;
use crate::checks::timeline::Line;

/// The parts of the page, with a mark where another part belongs.
const FRAME: &str = include_str!("page.html");
const STYLE: &str = concat!(include_str!("page.css"), include_str!("map.css"));
const PROGRAM: &str = concat!(
    include_str!("draw.js"),
    include_str!("run.js"),
    include_str!("map.js"),
    include_str!("holders.js"),
    include_str!("page.js")
);

/// The columns of the map, halved until all cells fit.
const COLUMNS: usize = 2_400;
/// The most bytes of each part of the page.
const CELLS_MAX: usize = 1_500_000;
const OPINIONS_MAX: usize = 2_000_000;
const EVENTS_MAX: usize = 1_000_000;
const SIDES_MAX: usize = 200_000;
const CAUSES_MAX: usize = 50_000;
/// The most faults, leases and members with a tall row.
const FAULTS_MAX: usize = 2_000;
const CONCERNED_MAX: usize = 16;
/// The most members for which a fault is drawn in their rows. A cut between halves of a cluster concerns
/// nobody especially.
const HIT_MAX: usize = 8;

/// All that the program needs. Times are in microseconds.
#[derive(Serialize)]
struct Data<'a> {
    title: &'a str,
    again: Option<&'a str>,
    end: u64,
    violation: Option<Objection<'a>>,
    /// How it came to the violation, in sentences.
    causes: Vec<(u64, i64, String)>,
    /// The name of each member; empty if it is that of its number.
    names: Vec<&'a str>,
    /// The processes that have the id of an earlier one.
    twins: &'a [u32],
    /// The members that a check, a fault or a lease concerns, the most important first.
    concerned: Vec<u32>,
    /// For each member when it began and ceased to be one, in turn.
    present: Vec<Vec<u64>>,
    /// How many members are wrong about others, at equal distances.
    wrong: Vec<usize>,
    faults: Vec<Band<'a>>,
    /// Member, token, beginning and end.
    leases: Vec<(u32, u64, u64, u64)>,
    holders: HoldersData,
    /// From when each member was on which side of a partition.
    sides: Vec<(u64, &'a [usize])>,
    /// Time, member or -1, and text.
    events: Vec<(u64, i64, &'a str)>,
    /// For each member its changes, see `opinions`; `None` if there was no room.
    opinions: Vec<Option<Vec<u64>>>,
    datagrams: Columns,
    texts: Vec<String>,
    /// Id, promise, and how many cases it has judged.
    checks: Vec<(&'a str, &'a str, u64)>,
}

#[derive(Serialize)]
struct Objection<'a> {
    check: &'a str,
    promise: &'a str,
    at: u64,
    node: Option<u32>,
    text: &'a str,
}

#[derive(Serialize)]
struct Band<'a> {
    kind: super::faults::Kind,
    nodes: Vec<u32>,
    text: &'a str,
    from: u64,
    until: Option<u64>,
}

pub(super) fn page(record: &Record, about: &About) -> String {
    let concerned = concerned(record, about);
    let (cells, wrong) = cells(record, about.end);
    let data = data(record, about, &concerned, wrong);
    let data = serde_json::to_string(&data).expect("numbers and texts can be serialized");
    let parts = [
        ("{{title}}", escaped(&about.title)),
        ("{{style}}", STYLE.to_owned()),
        ("{{cells}}", cells),
        // No text can end the element that it is in.
        ("{{data}}", data.replace('<', "\\u003c")),
        ("{{program}}", PROGRAM.to_owned()),
    ];
    let mut page =
        String::with_capacity(parts.iter().map(|(_, part)| part.len()).sum::<usize>() + FRAME.len());
    let mut rest = FRAME;
    for (mark, part) in &parts {
        let (before, after) = rest.split_once(mark).expect("the frame has every mark, in this order");
        page.push_str(before);
        page.push_str(part);
        rest = after;
    }
    page + rest
}

/// The cells of each row in a group of its own, a pixel high and wide, which the program stretches; and how
/// many members are wrong about others at the end of each tenth column.
fn cells(record: &Record, end: Time) -> (String, Vec<usize>) {
    let mut rows = record.views.rows();
    rows.truncate(MEMBERS_MAX);
    let mut columns = COLUMNS;
    loop {
        let levels = levels(&rows, &record.reach, end, columns);
        let mut svg = format!("<g id=\"cells\" data-columns=\"{columns}\">\n");
        for row in &levels {
            let mut paths = [const { String::new() }; SEPARATED + 1];
            draw_row(row, (0, 0), 1, &mut paths);
            svg.push_str("<g>");
            for (level, path) in paths.iter().enumerate().filter(|(_, path)| !path.is_empty()) {
                let _ = write!(svg, "<path class=\"l{level}\" d=\"{path}\"></path>");
            }
            svg.push_str("</g>\n");
        }
        svg.push_str("</g>");
        if svg.len() <= CELLS_MAX || columns < COLUMNS / 32 {
            let is_wrong = |level: Option<usize>| level.is_some_and(|level| level < LEVELS - 1);
            let wrong = |column: usize| levels.iter().filter(|row| is_wrong(row[column])).count();
            return (svg, (9..columns).step_by(10).map(wrong).collect());
        }
        columns /= 2;
    }
}

/// The members that deserve a tall row: those that the failed check names, and those that were hit or have
/// led.
fn concerned(record: &Record, about: &About) -> Vec<Index> {
    let mut named: Vec<Index> = Vec::new();
    if let Some(violation) = &about.violation {
        named.extend(violation.node);
        let words = violation.text.split(|letter: char| !letter.is_ascii_alphanumeric());
        let numbers = words.filter_map(|word| word.strip_prefix('n')?.parse::<u32>().ok()?.checked_sub(1));
        named.extend(numbers.map(Index));
    }
    let faults = record.faults.0.iter().filter(|fault| fault.nodes.len() <= HIT_MAX);
    named.extend(faults.flat_map(|fault| &fault.nodes));
    named.extend(record.leases.all.iter().map(|lease| lease.node));
    let members = record.names.len().min(MEMBERS_MAX);
    let mut concerned = Vec::new();
    for index in named {
        if concerned.len() < CONCERNED_MAX && index.get() < members && !concerned.contains(&index) {
            concerned.push(index);
        }
    }
    concerned
}

fn data<'a>(record: &'a Record, about: &'a About, concerned: &[Index], wrong: Vec<usize>) -> Data<'a> {
    let members = record.names.len().min(MEMBERS_MAX);
    let is_shown = |index: Index| index.get() < members;
    let end = micros(about.end);
    let promise = |id: &str| promises().find(|(of, _)| *of == id).map_or("", |(_, promise)| promise);
    let violation = about.violation.as_ref().map(|violation| Objection {
        check: violation.check,
        promise: promise(violation.check),
        at: micros(violation.at),
        node: violation.node.filter(|node| is_shown(*node)).map(|node| node.0),
        text: &violation.text,
    });
    let names = record.names[..members].iter().enumerate();
    let names = names.map(|(place, name)| if *name == Index::new(place).to_string() { "" } else { name });
    let faults = record.faults.0.iter().take(FAULTS_MAX).map(|fault| Band {
        kind: fault.kind,
        nodes: fault
            .nodes
            .iter()
            .filter(|node| is_shown(**node))
            .take(HIT_MAX + 1)
            .map(|node| node.0)
            .collect(),
        text: &fault.text,
        from: micros(fault.from),
        until: fault.until.map(micros),
    });
    let leases = record.leases.all.iter().filter(|lease| is_shown(lease.node)).take(FAULTS_MAX);
    let leases =
        leases.map(|lease| (lease.node.0, lease.token, micros(lease.from), lease.until.map_or(end, micros)));
    let (datagrams, texts) = columns(&record.datagrams);
    Data {
        title: &about.title,
        again: about.again.as_deref(),
        end,
        violation,
        causes: causes(record, about),
        names: names.collect(),
        twins: &record.twins,
        concerned: concerned.iter().map(|index| index.0).collect(),
        present: record.views.rows().iter().take(members).map(|row| present(row)).collect(),
        wrong,
        faults: faults.collect(),
        leases: leases.collect(),
        holders: record.holders.data(),
        sides: sides(record),
        events: events(record),
        opinions: opinions(record, concerned, members),
        datagrams,
        texts,
        checks: about.judged.iter().map(|(id, count)| (*id, promise(id), *count)).collect(),
    }
}

/// The last changes of connectivity for which there is room.
fn sides(record: &Record) -> Vec<(u64, &[usize])> {
    let mut used = 0;
    let last = record.reach.0.iter().rev().take_while(|sides| {
        used += 16 + 4 * sides.of.len();
        used <= SIDES_MAX
    });

    let mut sides: Vec<_> = last.map(|sides| (micros(sides.since), sides.of.as_slice())).collect();
    sides.reverse();
    sides
}

/// When a member began and ceased to be one, in turn.
fn present(row: &[(Time, usize)]) -> Vec<u64> {
    let mut times = Vec::new();
    for (at, seen) in row {
        if (*seen > 0) != (times.len() % 2 == 1) {
            times.push(micros(*at));
        }
    }
    times
}

/// How it came to the violation: time, member or -1, and text.
fn causes(record: &Record, about: &About) -> Vec<(u64, i64, String)> {
    let Some(violation) = about.violation.as_ref().filter(|_| record.names.len() <= TOLD_MAX) else {
        return Vec::new();
    };
    let mut lines = record.story.tell(violation);
    // The last line is the violation.
    lines.pop();
    let mut used = 0;
    let fits = |line: &Line| {
        used += bytes(&line.text);
        used <= CAUSES_MAX
    };
    let lines = lines.into_iter().take_while(fits);
    lines.map(|line| (micros(line.at), member_or_all(line.node), line.text)).collect()
}

fn member_or_all(node: Option<Index>) -> i64 {
    node.map_or(-1, |node| i64::from(node.0))
}

/// The last events for which there is room.
fn events(record: &Record) -> Vec<(u64, i64, &str)> {
    let mut used = 0;
    let fits = |text: &str| {
        used += bytes(text) + 16;
        used <= EVENTS_MAX
    };
    let last = record.events.0.iter().rev().scan(fits, |fits, event| fits(&event.text).then_some(event));
    let mut events: Vec<_> =
        last.map(|event| (micros(event.at), member_or_all(event.node), event.text.as_str())).collect();
    events.reverse();
    events
}

/// The changes of each member, those of the concerned ones first as long as there is room.
fn opinions(record: &Record, concerned: &[Index], members: usize) -> Vec<Option<Vec<u64>>> {
    let mut shown = vec![None; members];
    let mut used = 0;
    let others = (0..members).map(Index::new).filter(|index| !concerned.contains(index));
    for index in concerned.iter().copied().chain(others) {
        let changes = record.opinions.of.get(index.get()).map_or(&[][..], Vec::as_slice);
        let numbers = opinions_of(changes);
        used += numbers
            .iter()
            .map(|number| number.checked_ilog10().map_or(2, |log| log as usize + 2))
            .sum::<usize>();
        if used > OPINIONS_MAX {
            break;
        }
        shown[index.get()] = Some(numbers);
    }
    shown
}

/// Changes as numbers: the time since the last ones, the opinion, how many members it is about, and each of
/// these as the distance from the one before.
fn opinions_of(changes: &[Change]) -> Vec<u64> {
    let mut numbers = Vec::new();
    let mut last = 0;
    for alike in changes.chunk_by(|one, next| one.at == next.at && one.to == next.to) {
        let at = micros(alike[0].at);
        let mut of: Vec<u32> = alike.iter().map(|change| change.of.0).collect();
        of.sort_unstable();
        of.dedup();
        numbers.extend([at - last, alike[0].to as u64, of.len() as u64]);
        let before = core::iter::once(0).chain(of.iter().copied());
        numbers.extend(of.iter().zip(before).map(|(of, before)| u64::from(of - before)));
        last = at;
    }
    numbers
}
