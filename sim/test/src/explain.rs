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
pub(crate) mod registers;
mod shorten;
mod silence;
mod verdicts;

use core::cell::RefCell;
use std::rc::Rc;

use bruit_core::election::Leadership;
use bruit_core::requests::RequestFailure;
use bruit_core::sorted::SortedSet;
use bruit_core::text::escaped;
use bruit_core::{Command, MemberChange, Notice, Time};

use crate::base::Index;
use crate::base::names::print_group;
use crate::faults::app::{FILLER_TOPIC, FIRST_LATE_REQUEST};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::network::{BRUIT_PORT, DropReason, Fate};
use crate::process::Process;
use crate::timeline::{self, Detail, Line};
pub(crate) use keys::{KeyChange, Keys};
use locks::Locks;
use maps::Maps;
use messages::Messages;
use network::LinkFaults;
use registers::RegisterCalls;
use shorten::{OUTCOMES_MAX, shorten};
use silence::SilenceCauses;
use verdicts::Views;

/// Individual datagram losses are listed only if there are at most this many.
const LOSSES_MAX: usize = 12;

/// The width of a terminal.
const COLUMNS: usize = 80;
/// The column at which the text of a line starts.
const TEXT_COLUMN: usize = 18;

/// Observes a run in order to explain its failure. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Story(Rc<RefCell<Record>>);

/// The recorded events from which a failure is explained.
#[derive(Debug, Default)]
struct Record {
    lines: Vec<Entry>,
    silence: SilenceCauses,
    views: Views,
    messages: Messages,
    maps: Maps,
    keys: Keys,
    locks: Locks,
    registers: RegisterCalls,
    link_faults: LinkFaults,
    shows_deliveries: bool,
    leaders: SortedSet<Index>,
    /// The number of processes that started at time zero.
    members: usize,
    /// The input that the current process is handling.
    input: Input,
    now: Time,
}

/// A line, and the processes that it is about.
#[derive(Clone, Debug)]
struct Entry {
    line: Line,
    subjects: Vec<Index>,
    relevance: Relevance,
}

/// The condition under which the explanation of a failure includes a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relevance {
    /// The line is relevant to every failure.
    Always,
    /// Include the line if the failure involves a process that the line mentions.
    IfConcerned,
    /// Include the line if the run has only a few lines of this kind.
    IfRare,
    /// Like `IfConcerned`, but only if a membership check failed. This is used for suspicions, because all
    /// other checks treat a suspected member as alive.
    IfMembership,
    /// Include the line if the failure involves the quorum or the election.
    IfQuorumOrElection,
}

/// The input that a process is handling.
#[derive(Clone, Debug, Default)]
enum Input {
    /// A tick or a command.
    #[default]
    Local,
    /// A command that writes to the member's map.
    MapWrite,
    /// A datagram: its sender, the time at which it was sent, and its bytes.
    Datagram { from: Index, sent: Time, bytes: Vec<u8> },
}

impl<P: Process> Check<Cluster<P>> for Story {
    fn observe(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        self.0.borrow_mut().observe(event, cluster);
        Ok(())
    }
}

impl Record {
    #[expect(clippy::wildcard_enum_match_arm, reason = "a story needs only some of the many trace events")]
    fn observe<P: Process>(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) {
        self.now = cluster.now();
        self.silence.observe(event, cluster);
        self.observe_outcomes(event);
        self.observe_leases(event);
        self.observe_datagrams(event, cluster);

        // Record map changes as soon as the node produces an output. A check may fail at that output, and the
        // run then ends before the `Handled` event.
        if let Happening::Notice { node, .. }
        | Happening::Sent { from: node, .. }
        | Happening::Handled { node } = event
        {
            // The line of a command already shows its write.
            if let Some(text) =
                self.maps.new_writes(*node, cluster).filter(|_| !matches!(self.input, Input::MapWrite))
            {
                self.add(Some(*node), "map", text, vec![*node], Relevance::Always);
            }
            for (owner, text) in self.maps.poll(*node, &self.input, cluster) {
                self.add(Some(*node), "map", text, vec![*node, owner], Relevance::IfConcerned);
            }
        }
        if let Happening::Noted { node, .. } | Happening::Handled { node } = event {
            for text in self.locks.poll(*node, cluster) {
                self.add(Some(*node), "lock", text, vec![*node], Relevance::Always);
            }
        }

        if let Happening::Handled { node } = event {
            for (subject, text) in self.views.newly_hidden(*node, cluster) {
                self.add(Some(*node), "verdict", text, vec![*node, subject], Relevance::IfConcerned);
            }
        }
        if let Happening::Command { command: Command::Write(_), .. } = event {
            self.input = Input::MapWrite;
        }

        match event {
            Happening::Crashed { node } if cluster.departed.contains(node) => {
                self.keys.forget(*node);
                self.views.forget(*node);
                self.add(
                    Some(*node),
                    "crash",
                    "crashes, and never returns".into(),
                    vec![*node],
                    Relevance::Always,
                );
            }
            Happening::Delivered { from, port: BRUIT_PORT, bytes, sent, .. } => {
                self.input = Input::Datagram { from: *from, sent: *sent, bytes: bytes.to_vec() };
            }
            Happening::Handled { .. } => self.input = Input::Local,
            Happening::Notice { node, notice: Notice::Member { change, member } } => {
                let Some(subject) = cluster.find(member.id).filter(|subject| subject != node) else { return };
                let view = (*node, subject, *change);
                let text = self.views.change(view, member, &self.input, &self.silence, cluster);
                let is_suspicion = matches!(change, MemberChange::Suspected | MemberChange::Refuted);
                let relevance = if is_suspicion { Relevance::IfMembership } else { Relevance::IfConcerned };
                if let Some(text) = text {
                    self.add(Some(*node), "verdict", text, vec![*node, subject], relevance);
                }
            }
            Happening::Notice { node, notice: Notice::Delivered { id, topic, payload, .. } } => {
                self.messages.delivered(self.now, *node, *id, payload);
                if self.shows_deliveries && topic != FILLER_TOPIC && id.origin != cluster.id(*node) {
                    let text = format!(
                        "receives the broadcast of {}{}",
                        id.origin,
                        timeline::describe_payload(topic, payload)
                    );
                    self.add(Some(*node), "delivery", text, vec![*node], Relevance::Always);
                }
            }
            Happening::Notice { notice: Notice::StoreChanged, .. } => {}
            Happening::Notice { node, notice: Notice::KvChanged } => {
                if let Some(text) = self.keys.changes_with_source(*node, &self.input, cluster) {
                    self.add_kv_change(*node, text);
                }
            }
            Happening::NetworkChanged => {
                if let Some(text) = self.link_faults.change(cluster.network()) {
                    self.add(None, "network", text, Vec::new(), Relevance::Always);
                }
            }
            Happening::Sent { from, to, bytes, fate: Fate::Dropped(DropReason::Loss), .. } => {
                let to = cluster.owner(*to).map_or_else(|| to.to_string(), |to| to.to_string());
                let text = format!("loses its datagram to {to}: {}", network::contents(bytes));
                self.add(Some(*from), "loss", text, vec![*from], Relevance::IfRare);
            }
            Happening::Requested { node, number: FIRST_LATE_REQUEST.. } => {
                let text = "receives a request after the healing".to_owned();
                self.add(Some(*node), "late", text, vec![*node], Relevance::Always);
            }
            // Count the initial processes instead of giving each start a line.
            Happening::Started { .. } if self.now == Time::ZERO => self.members += 1,
            Happening::Command { .. } if self.now == Time::ZERO => {}
            Happening::Command { command: Command::Join { .. }, .. } => {}
            _ => {
                let detail = if matches!(event, Happening::Command { .. }) {
                    Detail::Notices
                } else {
                    Detail::Verdicts
                };
                if let Happening::Crashed { node } = event {
                    self.keys.forget(*node);
                }
                if let Some((node, kind, text)) = timeline::line(event, detail) {
                    self.add(node, kind, text, node.into_iter().collect(), relevance(event));
                }
            }
        }
    }

    /// Records the datagrams that an application receives, from another member or on a port of its own.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events carry an application's datagram")]
    fn observe_datagrams<P: Process>(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) {
        let (node, from, bytes) = match *event {
            Happening::Notice { node, notice: Notice::Datagram { from, bytes, .. } } => {
                let sender = cluster.owner(*from).map_or_else(|| from.to_string(), |owner| owner.to_string());
                (node, sender, &bytes[..])
            }
            Happening::Delivered { from, to, port, bytes, .. } if port != BRUIT_PORT => {
                (to, from.to_string(), bytes)
            }
            _ => return,
        };

        let text = format!("receives a datagram from {from}: {}", timeline::excerpt(bytes));
        self.add(Some(node), "datagram", text, vec![node], Relevance::Always);
    }

    /// Records the end of each leadership of a running member, because its application may not have noticed.
    fn observe_leases(&mut self, event: &Happening<'_>) {
        if let Happening::Crashed { node } = event {
            self.leaders.remove(node);
        }

        let Happening::Notice { node, notice: Notice::Leadership(leadership) } = *event else { return };
        if matches!(leadership, Leadership::Leading { .. }) {
            self.leaders.insert(node);
        } else if self.leaders.remove(&node) {
            self.add(Some(node), "lease", "stops leading".to_owned(), vec![node], Relevance::Always);
        }
    }

    /// Records the results of register requests. Failed writes and unknown outcomes have kinds of their own,
    /// because applications often handle them wrongly.
    fn observe_outcomes(&mut self, event: &Happening<'_>) {
        for call in self.registers.observe(event, self.now) {
            let kind = if !call.has_succeeded && call.may_be_write() { "register" } else { "result" };
            self.add(Some(call.node), kind, call.text(), vec![call.node], Relevance::Always);
        }

        if let Happening::Notice { node, notice: Notice::RequestEnded { id, result } } = event
            && *result == Err(RequestFailure::Unknown)
        {
            let text = format!("does not know the outcome of request {id}");
            self.add(Some(*node), "unknown", text, vec![*node], Relevance::Always);
        }
    }

    /// Adds a line for a member's KV changes. If the previous line has the same changes, sender and send
    /// time, extends that line instead.
    fn add_kv_change(&mut self, node: Index, text: String) {
        let text = escaped(&text);
        let is_same = |last: &&mut Entry| {
            let rest = last.line.text.strip_prefix(&text);
            matches!(self.input, Input::Datagram { .. })
                && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(';'))
        };
        match self.lines.last_mut().filter(is_same) {
            Some(last) => last.line.text += &format!("; so has {node}"),
            None => self.add(Some(node), "key", text, vec![node], Relevance::Always),
        }
    }

    fn add(
        &mut self,
        node: Option<Index>,
        kind: &'static str,
        text: String,
        subjects: Vec<Index>,
        relevance: Relevance,
    ) {
        let text = escaped(&text);
        self.lines.push(Entry { line: Line { at: self.now, node, kind, text }, subjects, relevance });
    }
}

/// Decides for which failures a trace event is worth including in the explanation.
fn relevance(event: &Happening<'_>) -> Relevance {
    let Happening::Notice { notice, .. } = event else { return Relevance::Always };
    let concerns_voters =
        matches!(notice, Notice::QuorumState { .. } | Notice::Roster { overruled: false, .. })
            || matches!(
                notice,
                Notice::Leadership(Leadership::Following { .. } | Leadership::Vacant | Leadership::NoQuorum)
            );
    if concerns_voters { Relevance::IfQuorumOrElection } else { Relevance::Always }
}

impl Story {
    /// Creates a story that also shows each delivery of a broadcast, because an application's bug can depend
    /// on its time.
    pub(crate) fn with_deliveries() -> Self {
        Self(Rc::new(RefCell::new(Record { shows_deliveries: true, ..Record::default() })))
    }

    /// Returns the events that led to a violation in chronological order, with the violation last.
    #[must_use]
    pub fn tell(&self, violation: &Violation) -> Vec<Line> {
        let record = self.0.borrow();
        let concerned = concerned(violation);
        let rare =
            record.lines.iter().filter(|entry| entry.relevance == Relevance::IfRare).count() <= LOSSES_MAX;
        // Suspicions are relevant only to the built-in membership checks.
        let is_membership_check = violation.check.starts_with("CM");
        let is_relevant = |entry: &&Entry| match entry.relevance {
            Relevance::Always => true,
            Relevance::IfRare => rare,
            Relevance::IfQuorumOrElection => {
                violation.check.starts_with("CQ") || violation.check.starts_with("CE")
            }
            Relevance::IfMembership if !is_membership_check => false,
            Relevance::IfConcerned | Relevance::IfMembership => {
                concerned.is_empty() || entry.subjects.iter().any(|node| concerned.contains(node))
            }
        };

        let start = Line { at: Time::ZERO, node: None, kind: "start", text: record.start() };
        let kept = record.lines.iter().filter(is_relevant).map(|entry| entry.line.clone());
        let mut lines = shorten(core::iter::once(start).chain(kept).collect(), &violation.text);

        let line = |kind, node, text| Line { at: violation.at, node, kind, text };
        let writes = record.registers.pending().filter(|call| call.may_be_write()).take(OUTCOMES_MAX);
        lines.extend(writes.map(|call| line("register", Some(call.node), call.text())));
        let missing = record.messages.missing(&record.silence, violation.at);
        lines.extend(missing.into_iter().map(|(node, text)| line("missing", Some(node), text)));
        let views = record.views.describe(&concerned);
        lines.extend(views.into_iter().map(|(node, text)| line("view", Some(node), text)));
        let text = escaped(&format!("{} fails: {}", violation.check, violation.text));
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

/// Wraps a line at word boundaries, and indents the continuation lines.
fn wrap(line: &str) -> String {
    let mut wrapped = String::new();
    let mut width = 0;
    let (head, text) = line.split_at_checked(TEXT_COLUMN).unwrap_or((line, ""));
    wrapped.push_str(head);

    for word in text.split(' ') {
        let len = word.chars().count();
        if width > 0 && width + 1 + len > COLUMNS - TEXT_COLUMN {
            wrapped.push('\n');
            wrapped.push_str(&" ".repeat(TEXT_COLUMN + 2));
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

/// Returns the processes that a violation names.
fn concerned(violation: &Violation) -> SortedSet<Index> {
    let words = violation.text.split(|c: char| !c.is_ascii_alphanumeric());
    let named = words.filter_map(|word| word.strip_prefix('n')?.parse::<u32>().ok()?.checked_sub(1));
    named.map(Index).chain(violation.node).collect()
}
