//! Explains a failure by describing the events that led to it.
//!
//! A [`Story`] observes a run. After a check fails, the story lists the injected faults, what each member
//! concluded and why, the messages that did not arrive, and the final views. The story of a
//! [shrunk](crate::shrink) run is short, because every remaining fault contributes to the failure.

mod keys;
mod locks;
mod maps;
mod messages;
mod network;
mod silence;
mod verdicts;

use core::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bruit_core::election::Leadership;
use bruit_core::{Command, MemberChange, Notice, Time};

use crate::base::Index;
use crate::base::names::print_group;
use crate::checks::timeline::{self, Detail, Line};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::network::{BRUIT_PORT, DropReason, Fate};
use crate::process::Process;
pub(crate) use keys::Keys;
use locks::Locks;
use maps::Maps;
use messages::Messages;
use network::Trouble;
use silence::Silence;
use verdicts::Views;

/// About the most lines of a story. Of a longer one, so many stay around each of so many faults and changes of locks.
const LINES_MAX: usize = 60;
const AROUND: usize = 4;
const TURNS_MAX: usize = 6;

/// Single losses are told if there are at most so many.
const RARE_MAX: usize = 12;

/// The width of a terminal, and the place at which the text of a line begins.
const COLUMNS: usize = 80;
const TEXT: usize = 18;

/// Observes a run in order to explain its failure. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Story(Rc<RefCell<Record>>);

/// What a story has seen.
#[derive(Debug, Default)]
struct Record {
    lines: Vec<Entry>,
    silence: Silence,
    views: Views,
    messages: Messages,
    maps: Maps,
    keys: Keys,
    locks: Locks,
    trouble: Trouble,
    /// The number of processes that have started at time zero.
    members: usize,
    /// The input that the present process handles.
    input: Input,
    now: Time,
}

/// A line, and the processes that it is about.
#[derive(Clone, Debug)]
struct Entry {
    line: Line,
    about: Vec<Index>,
    weight: Weight,
}

/// When a line matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weight {
    /// To every failure.
    Always,
    /// If the failure concerns one of its processes.
    IfConcerned,
    /// If there are only a few of this kind.
    IfRare,
    /// Only if the failure concerns membership, because a suspected member still counts as alive.
    IfDoubted,
    /// If the failure is about the voters or the leader.
    IfOfVoters,
}

/// What a process handles at the moment.
#[derive(Clone, Debug, Default)]
enum Input {
    /// Its own clock, or a command.
    #[default]
    Own,
    /// A datagram: its sender, the time at which it was sent, and its bytes.
    Heard { from: Index, sent: Time, bytes: Vec<u8> },
}

impl<P: Process> Check<Cluster<P>> for Story {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        self.0.borrow_mut().observe(happening, cluster);
        Ok(())
    }
}

impl Record {
    #[expect(clippy::wildcard_enum_match_arm, reason = "a story needs some of many happenings")]
    fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        self.now = cluster.now();
        self.silence.observe(happening, cluster);
        // A check may object to the first output of an input, so what the input has changed is told before.
        if let Happening::Notice { node, .. }
        | Happening::Sent { from: node, .. }
        | Happening::Handled { node } = happening
        {
            for (owner, text) in self.maps.look(*node, &self.input, cluster) {
                self.add(Some(*node), "map", text, vec![*node, owner], Weight::IfConcerned);
            }
        }
        if let Happening::Noted { node, .. } | Happening::Handled { node } = happening {
            for text in self.locks.look(*node, cluster) {
                self.add(Some(*node), "lock", text, vec![*node], Weight::Always);
            }
        }
        match happening {
            Happening::Delivered { from, port: BRUIT_PORT, bytes, sent, .. } => {
                self.input = Input::Heard { from: *from, sent: *sent, bytes: bytes.to_vec() };
            }
            Happening::Handled { .. } => self.input = Input::Own,
            Happening::Notice { node, notice: Notice::Member { change, member } } => {
                let Some(subject) = cluster.find(member.id).filter(|subject| subject != node) else { return };
                let view = (*node, subject, *change);
                let text = self.views.change(view, member, &self.input, &self.silence, cluster);
                let is_doubt = matches!(change, MemberChange::Suspected | MemberChange::Refuted);
                let weight = if is_doubt { Weight::IfDoubted } else { Weight::IfConcerned };
                if let Some(text) = text {
                    self.add(Some(*node), "verdict", text, vec![*node, subject], weight);
                }
            }
            Happening::Notice { node, notice: Notice::Delivered { id, payload, .. } } => {
                self.messages.delivered(self.now, *node, *id, payload);
            }
            Happening::Notice { notice: Notice::StoreChanged, .. } => {}
            Happening::Notice { node, notice: Notice::KvChanged } => {
                if let Some(text) = self.keys.changes_by(*node, &self.input, cluster) {
                    self.add_key(*node, text);
                }
            }
            Happening::NetworkChanged => {
                if let Some(text) = self.trouble.change(cluster.network()) {
                    self.add(None, "network", text, Vec::new(), Weight::Always);
                }
            }
            Happening::Sent { from, to, bytes, fate: Fate::Dropped(DropReason::Loss), .. } => {
                let to = cluster.owner(*to).map_or_else(|| to.to_string(), |to| to.to_string());
                let text = format!("loses its datagram to {to}: {}", network::contents(bytes));
                self.add(Some(*from), "loss", text, vec![*from], Weight::IfRare);
            }
            // All processes of a plan start at the beginning.
            Happening::Started { .. } if self.now == Time::ZERO => self.members += 1,
            Happening::Command { .. } if self.now == Time::ZERO => {}
            Happening::Command { command: Command::Join { .. }, .. } => {}
            _ => {
                let detail = if matches!(happening, Happening::Command { .. }) {
                    Detail::Notices
                } else {
                    Detail::Verdicts
                };
                if let Happening::Crashed { node } = happening {
                    self.keys.forget(*node);
                }
                if let Some((node, kind, text)) = timeline::line(happening, detail) {
                    self.add(node, kind, text, node.into_iter().collect(), weight(happening));
                }
            }
        }
    }

    /// Tells what a member has of the keys, in the last line if another member has got the same by the same member's datagram of that time.
    fn add_key(&mut self, node: Index, text: String) {
        let is_same = |last: &&mut Entry| {
            let rest = last.line.text.strip_prefix(&text);
            matches!(self.input, Input::Heard { .. })
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(';'))
        };
        match self.lines.last_mut().filter(is_same) {
            Some(last) => last.line.text += &format!("; so has {node}"),
            None => self.add(Some(node), "key", text, vec![node], Weight::Always),
        }
    }

    fn add(
        &mut self,
        node: Option<Index>,
        kind: &'static str,
        text: String,
        about: Vec<Index>,
        weight: Weight,
    ) {
        self.lines.push(Entry { line: Line { at: self.now, node, kind, text }, about, weight });
    }
}

/// When a happening matters that has no sentence of its own here.
fn weight(happening: &Happening<'_>) -> Weight {
    let Happening::Notice { notice, .. } = happening else { return Weight::Always };
    let is_of_voters = matches!(notice, Notice::Standing { .. } | Notice::Roster { overruled: false, .. })
        || matches!(
            notice,
            Notice::Leadership(Leadership::Following { .. } | Leadership::Vacant | Leadership::NoQuorum)
        );
    if is_of_voters { Weight::IfOfVoters } else { Weight::Always }
}

impl Story {
    /// Returns the events that led to a violation in chronological order, with the violation last.
    #[must_use]
    pub fn tell(&self, violation: &Violation) -> Vec<Line> {
        let record = self.0.borrow();
        let concerned = concerned(violation);
        let rare = record.lines.iter().filter(|entry| entry.weight == Weight::IfRare).count() <= RARE_MAX;
        // The checks of the membership, and those of the project alone.
        let is_of_members = violation.check.starts_with("CM");
        let matters = |entry: &&Entry| match entry.weight {
            Weight::Always => true,
            Weight::IfRare => rare,
            Weight::IfOfVoters => violation.check.starts_with("CQ") || violation.check.starts_with("CE"),
            Weight::IfDoubted if !is_of_members => false,
            Weight::IfConcerned | Weight::IfDoubted => {
                concerned.is_empty() || entry.about.iter().any(|node| concerned.contains(node))
            }
        };
        let start = Line { at: Time::ZERO, node: None, kind: "start", text: record.start() };
        let told = record.lines.iter().filter(matters).map(|entry| entry.line.clone());
        let mut lines = shorten(core::iter::once(start).chain(told).collect());
        let line = |kind, node, text| Line { at: violation.at, node, kind, text };
        let missing = record.messages.missing(&record.silence);
        lines.extend(missing.into_iter().map(|(node, text)| line("missing", Some(node), text)));
        let views = record.views.tell(&concerned);
        lines.extend(views.into_iter().map(|(node, text)| line("view", Some(node), text)));
        let text = format!("{} fails: {}", violation.check, violation.text);
        lines.push(line("violation", violation.node, text));
        lines
    }
}

impl Record {
    fn start(&self) -> String {
        let all: Vec<Index> = (0..self.members).map(Index::new).collect();
        match all.len() {
            1 => "n1 starts".into(),
            _ => format!("{} start", print_group(&all)),
        }
    }
}

/// Formats a story for an 80-column terminal.
#[must_use]
pub fn print(lines: &[Line]) -> String {
    lines.iter().map(|line| wrap(&line.to_string())).collect()
}

/// Breaks a line between words. What follows stands below the text of the line.
fn wrap(line: &str) -> String {
    let (mut wrapped, mut width) = (String::new(), 0);
    let (head, text) = line.split_at_checked(TEXT).unwrap_or((line, ""));
    wrapped.push_str(head);
    for word in text.split(' ') {
        let len = word.chars().count();
        if width > 0 && width + 1 + len > COLUMNS - TEXT {
            wrapped.push('\n');
            wrapped.push_str(&" ".repeat(TEXT + 2));
            width = 2;
        } else if width > 0 {
            wrapped.push(' ');
            width += 1;
        }
        wrapped.push_str(word);
        width += len;
    }
    wrapped.push('\n');
    wrapped
}

/// The processes that a violation names.
fn concerned(violation: &Violation) -> BTreeSet<Index> {
    let words = violation.text.split(|c: char| !c.is_ascii_alphanumeric());
    let named = words.filter_map(|word| word.strip_prefix('n')?.parse::<u32>().ok()?.checked_sub(1));
    named.map(Index).chain(violation.node).collect()
}

/// Leaves out parts of a long story. Its beginning and its end stay, and the lines around its latest faults and changes of locks: what happens
/// much later may follow from them.
fn shorten(lines: Vec<Line>) -> Vec<Line> {
    if lines.len() <= LINES_MAX {
        return lines;
    }
    let is_turn = |line: &Line| {
        matches!(line.kind, "crash" | "restart" | "pause" | "resume" | "cut" | "heal" | "signal")
            || ["holds the lock", "has lost the lock"].iter().any(|words| line.text.starts_with(words))
    };
    let turns = (0..lines.len()).rev().filter(|at| is_turn(&lines[*at]));
    let turns: Vec<usize> = turns.take(TURNS_MAX).collect();
    let ends = LINES_MAX.saturating_sub(turns.len() * AROUND * 2).max(4 * AROUND) / 2;
    let stays = |at: usize| {
        at < ends || at + ends >= lines.len() || turns.iter().any(|turn| turn.abs_diff(at) <= AROUND)
    };
    let places: Vec<usize> = (0..lines.len()).collect();
    let mut told = Vec::new();
    for part in places.chunk_by(|one, next| stays(*one) == stays(*next)) {
        if stays(part[0]) || part.len() == 1 {
            told.extend(part.iter().map(|at| lines[*at].clone()));
        } else {
            let text = format!("({} lines omitted)", part.len());
            told.push(Line { at: lines[part[0]].at, node: None, kind: "more", text });
        }
    }
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_story_keeps_the_fault_in_its_middle() {
        let line = |at| {
            let kind = if at == 100 { "crash" } else { "note" };
            Line { at: Time::from_secs(at), node: None, kind, text: at.to_string() }
        };
        let told: Vec<String> =
            shorten((0..200).map(line).collect()).into_iter().map(|line| line.text).collect();
        assert!(told.join(" ").contains("25 (70 lines omitted) 96 97 98 99 100 101"), "{told:?}");
        assert_eq!(told.last().map(String::as_str), Some("199"));
    }
}
