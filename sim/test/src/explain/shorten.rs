//! Shortens a long timeline. The operations of the plan and their effects always stay, and routine goes
//! first.

use core::time::Duration;

use bruit_core::sorted::{SortedMap, SortedSet};

use crate::base::Index;
use crate::timeline::Line;

/// The number of lines up to which a timeline is filled with its latest events.
const LINES_MAX: usize = 60;
/// The number of lines that stay before and after a key event, after an operation, and at the end.
const CONTEXT_LINES: usize = 4;
/// The number of the latest faults, and of the latest lock changes, that count as key events.
const KEY_EVENTS_MAX: usize = 3;
/// The maximum number of failed writes, and of unknown outcomes, that stay.
pub(super) const OUTCOMES_MAX: usize = 8;
/// The maximum number of shard changes, and of KV writes, that stay although no operation has caused them.
const CHANGES_MAX: usize = 24;
/// The maximum number of notes that stay because the message of the failure refers to them.
const MENTIONED_MAX: usize = 12;
/// A note or a write that occurs more often than this is routine.
const REPETITIONS_MAX: usize = 8;
/// The time after an operation in which a line counts as its effect.
const EFFECT_TIME: Duration = Duration::from_secs(1);

/// Shortens the timeline of a failure with this message.
pub(super) fn shorten(lines: Vec<Line>, message: &str) -> Vec<Line> {
    if lines.len() <= LINES_MAX {
        return lines;
    }

    let notable = without_routine(&lines);
    let mut kept = operations_and_effects(&lines, &notable);
    kept.extend(distant_causes(&lines, &notable));
    kept.extend(mentioned_notes(&lines, message));
    kept.extend((0..lines.len()).rev().filter(|at| lines[*at].kind == "result").take(OUTCOMES_MAX));
    kept.extend((lines.len() - CONTEXT_LINES..lines.len()).chain([0]));

    let room = LINES_MAX.saturating_sub(kept.len()).max(4 * CONTEXT_LINES);
    kept.extend(notable.iter().rev().take(room));

    let positions: Vec<usize> = (0..lines.len()).collect();
    let mut shortened = Vec::new();
    for part in positions.chunk_by(|one, next| kept.contains(one) == kept.contains(next)) {
        if kept.contains(&part[0]) || part.len() == 1 {
            shortened.extend(part.iter().map(|at| lines[*at].clone()));
        } else {
            let text = format!("({} lines omitted)", part.len());
            shortened.push(Line { at: lines[part[0]].at, node: None, kind: "more", text });
        }
    }
    shortened
}

/// Returns what the repetitions of a line have in common: its words, or the key of a write.
fn pattern(line: &Line) -> Option<(String, bool)> {
    match line.kind {
        "note" | "datagram" | "delivery" | "late" | "result" => {
            Some((line.text.replace(|c: char| c.is_ascii_digit(), ""), false))
        }
        "key" => Some((line.text.split(['"', ',']).next()?.to_owned(), is_local_write(line))),
        _ => None,
    }
}

fn is_local_write(line: &Line) -> bool {
    line.kind == "key" && !line.text.contains(", carried by")
}

/// Returns the positions of all lines, except that a member's routine keeps only its last occurrence.
fn without_routine(lines: &[Line]) -> SortedSet<usize> {
    let mut repetitions: SortedMap<_, Vec<usize>> = SortedMap::new();
    for (at, line) in lines.iter().enumerate() {
        repetitions.entry((line.node, pattern(line))).or_default().push(at);
    }

    let mut notable = SortedSet::new();
    for ((_, pattern), positions) in repetitions {
        let is_routine = pattern.is_some() && positions.len() > REPETITIONS_MAX;
        notable.extend(positions.iter().rev().take(if is_routine { 1 } else { usize::MAX }));
    }
    notable
}

/// Selects each operation with what follows at once, and each lost lease.
fn operations_and_effects(lines: &[Line], notable: &SortedSet<usize>) -> SortedSet<usize> {
    let mut kept = SortedSet::new();
    for (at, line) in lines.iter().enumerate() {
        if !line.is_fault() && !line.is_repair() && !matches!(line.kind, "request" | "command" | "lease") {
            continue;
        }

        let soon = (at..lines.len()).take_while(|next| lines[*next].at.since(line.at) < EFFECT_TIME);
        let effects = soon.filter(|next| notable.contains(next) || lines[*next].node == line.node);
        kept.extend(effects.take(1 + CONTEXT_LINES));
    }
    kept
}

/// Returns the words that can identify something, such as a job: those with a digit, except for members and times.
fn identifiers(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '.').map(|word| word.trim_matches('.'));
    words.filter(|word| {
        word.contains(char::is_numeric) && !word.ends_with('s') && Index::parse(word).is_none()
    })
}

/// Selects the latest notes that share an identifier with the message of the failure.
fn mentioned_notes(lines: &[Line], message: &str) -> Vec<usize> {
    let mentioned: SortedSet<&str> = identifiers(message).collect();
    let is_mentioned =
        |line: &Line| line.kind == "note" && identifiers(&line.text).any(|word| mentioned.contains(word));
    (0..lines.len()).rev().filter(|at| is_mentioned(&lines[*at])).take(MENTIONED_MAX).collect()
}

/// Selects the latest events of the kinds that can cause a much later failure.
fn distant_causes(lines: &[Line], notable: &SortedSet<usize>) -> Vec<usize> {
    fn starts_with_any(line: &Line, prefixes: &[&str]) -> bool {
        prefixes.iter().any(|prefix| line.text.starts_with(prefix))
    }
    let latest = |is_wanted: fn(&Line) -> bool, count| {
        notable.iter().rev().copied().filter(move |at| is_wanted(&lines[*at])).take(count)
    };

    let lock_changes =
        latest(|line| starts_with_any(line, &["holds the lock", "has lost the lock"]), KEY_EVENTS_MAX);
    let key_events = latest(Line::is_fault, KEY_EVENTS_MAX).chain(lock_changes);
    let is_shard_change =
        |line: &Line| starts_with_any(line, &["gains shard", "must release shard", "has lost shard"]);

    key_events
        .flat_map(|at| at.saturating_sub(CONTEXT_LINES)..=at + CONTEXT_LINES)
        .chain(latest(|line| line.kind == "register", OUTCOMES_MAX))
        .chain(latest(|line| line.kind == "unknown", OUTCOMES_MAX))
        .chain(latest(is_shard_change, CHANGES_MAX))
        .chain(latest(is_local_write, CHANGES_MAX))
        .collect()
}

#[cfg(test)]
mod tests {
    use bruit_core::Time;

    use super::*;

    #[test]
    fn routine_never_displaces_a_request_a_write_or_a_lost_lease() {
        let line = |at| {
            let (kind, text) = match at {
                10 => ("request", "receives request 1".to_owned()),
                30 => ("lease", "stops leading".to_owned()),
                50 => ("key", "has online/n2 deleted".to_owned()),
                _ if at % 2 == 0 => ("key", format!("has round \"{at}\"")),
                _ => ("note", format!("notes: round {at}")),
            };
            Line { at: Time::from_secs(at), node: None, kind, text }
        };

        let kept = shorten((0..400).map(line).collect(), "");
        assert!([10, 30, 50].map(line).iter().all(|line| kept.contains(line)) && kept.len() < 20, "{kept:?}");
    }

    #[test]
    fn shortened_explanation_keeps_the_lines_around_a_fault() {
        let line = |at| {
            let kind = if at == 100 { "crash" } else { "note" };
            Line { at: Time::from_secs(at), node: None, kind, text: at.to_string() }
        };
        let kept: Vec<String> =
            shorten((0..200).map(line).collect(), "").into_iter().map(|line| line.text).collect();
        assert!(kept.join(" ").contains("0 (95 lines omitted) 96 97 98 99 100 101"), "{kept:?}");
        assert_eq!(kept.last().map(String::as_str), Some("199"));
    }

    #[test]
    fn notes_that_the_failure_mentions_are_kept() {
        let line = |at| Line {
            at: Time::from_secs(at),
            node: None,
            kind: "note",
            text: format!("n1 ends job-{at}"),
        };
        let kept = shorten((0..400).map(line).collect(), "n1 has run job-117 twice, at 20s.");
        assert!(kept.contains(&line(117)) && !kept.contains(&line(20)) && kept.len() < 20, "{kept:?}");
    }

    #[test]
    fn later_events_never_displace_a_fault() {
        let line = |at: u64| {
            let (kind, text) =
                if at % 20 == 10 { ("crash", "crashes") } else { ("notice", "holds the lock") };
            Line { at: Time::from_secs(at), node: None, kind, text: text.to_owned() }
        };
        let kept = shorten((0..400).map(line).collect(), "");

        assert_eq!(kept.iter().filter(|line| line.is_fault()).count(), 20);
        assert!(kept.len() < 100, "{kept:?}");
    }
}
