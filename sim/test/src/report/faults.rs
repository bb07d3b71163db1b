//! Records the injected faults as time intervals.

use bruit_core::Time;
use serde::Serialize;

use crate::base::Index;
use crate::kernel::Happening;
use crate::network::PartitionId;

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Crash,
    Pause,
    Cut,
    Disk,
}

/// A fault with a start and an optional end.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    /// The affected processes.
    pub(super) nodes: Vec<Index>,
    pub(super) text: String,
    pub(super) from: Time,
    pub(super) until: Option<Time>,
    cut: Option<PartitionId>,
}

/// The maximum length of a fault's description, in characters. A partition may name hundreds of members.
const TEXT_MAX: usize = 160;

fn shorten(text: String) -> String {
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{} ...", &text[..end]),
        None => text,
    }
}

/// All faults so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults(pub(super) Vec<Fault>);

impl Faults {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events begin or end a fault")]
    pub(super) fn observe(&mut self, happening: &Happening<'_>, now: Time) {
        match happening {
            Happening::Exited { node, was_killed: false } => {
                self.begin(Kind::Crash, *node, now, "has exited")
            }
            // Ignore the crash event that follows an exit, because both describe the same outage.
            Happening::Crashed { node } if self.has_just_exited(*node) => {}
            Happening::Crashed { node } => {
                self.end(Kind::Pause, *node, now);
                self.begin(Kind::Crash, *node, now, "has crashed");
            }
            Happening::Restarted { node, .. } => self.end(Kind::Crash, *node, now),
            Happening::Paused { node } => self.begin(Kind::Pause, *node, now, "is paused"),
            Happening::Resumed { node } => self.end(Kind::Pause, *node, now),
            Happening::DiskChanged { node, fails: true } => {
                self.begin(Kind::Disk, *node, now, "has a disk failure");
            }
            Happening::DiskChanged { node, fails: false } => self.end(Kind::Disk, *node, now),
            Happening::CutMade { id, cut } => self.0.push(Fault {
                kind: Kind::Cut,
                nodes: cut.subjects(),
                text: shorten(format!("{id}: {cut}")),
                from: now,
                until: None,
                cut: Some(*id),
            }),
            Happening::Healed { id } => {
                if let Some(fault) = self.0.iter_mut().rev().find(|fault| fault.cut == Some(*id)) {
                    fault.until = Some(now);
                }
            }
            _ => {}
        }
    }

    fn has_just_exited(&self, node: Index) -> bool {
        self.0
            .last()
            .is_some_and(|last| last.kind == Kind::Crash && last.nodes == [node] && last.until.is_none())
    }

    fn begin(&mut self, kind: Kind, node: Index, now: Time, description: &str) {
        let text = format!("{node} {description}");
        self.0.push(Fault { kind, nodes: vec![node], text, from: now, until: None, cut: None });
    }

    fn end(&mut self, kind: Kind, node: Index, now: Time) {
        let is_open =
            |fault: &&mut Fault| fault.kind == kind && fault.nodes == [node] && fault.until.is_none();
        if let Some(fault) = self.0.iter_mut().rev().find(is_open) {
            fault.until = Some(now);
        }
    }
}
