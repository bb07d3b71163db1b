//! The commands that members rejected during a run, and the faults that had no effect.

use core::cell::RefCell;
use core::mem::discriminant;
use std::rc::Rc;

use bruit_core::{Command, Rejected, Time};

use super::Scenario;
use super::idle_faults::IdleFaults;
use crate::base::Index;
use crate::checks::timeline::{Detail, Line, line};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Process;

/// The length to which the description of a command is truncated. A batch can have thousands of keys.
const COMMAND_CHARS_MAX: usize = 100;

/// Records the commands that members reject, so that a step without an effect is noticed. This check never
/// fails.
///
/// Clones share the recording: pass one clone to [`run`](super::run), and call [`lines`](Self::lines) on
/// another clone.
#[derive(Clone, Debug, Default)]
pub struct Rejections(Rc<RefCell<Recording>>);

#[derive(Debug, Default)]
struct Recording {
    /// The command whose result comes next.
    pending: Option<(Index, Command)>,
    groups: Vec<Group>,
    idle_faults: IdleFaults,
    /// The time of the latest event. A failed run does not reach its later steps.
    now: Time,
}

/// Rejections with the same kind of command and reason. Only the first is stored, because sustained load can
/// cause thousands.
#[derive(Debug)]
struct Group {
    at: Time,
    node: Index,
    command: Command,
    reason: Rejected,
    count: u64,
}

impl Rejections {
    /// Creates a recording that also lists the scenario's faults that have no effect.
    #[must_use]
    pub fn for_scenario(scenario: &Scenario) -> Self {
        Self(Rc::new(RefCell::new(Recording {
            idle_faults: IdleFaults::new(&scenario.steps),
            ..Recording::default()
        })))
    }

    /// Returns one line for each kind of command and reason, with its first occurrence and its frequency.
    #[must_use]
    pub fn lines(&self) -> Vec<Line> {
        let recording = self.0.borrow();
        recording.idle_faults.lines(recording.now).chain(recording.groups.iter().map(Group::line)).collect()
    }
}

impl<P: Process> Check<Cluster<P>> for Rejections {
    #[expect(clippy::wildcard_enum_match_arm, reason = "only commands and their results matter")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let mut recording = self.0.borrow_mut();
        recording.now = cluster.now();
        recording.idle_faults.observe(happening, cluster.now());

        match *happening {
            Happening::Command { node, command } => recording.pending = Some((node, command.clone())),
            Happening::Answered { node, answer } => {
                let pending = recording.pending.take_if(|(receiver, _)| *receiver == node);
                if let (Some((_, command)), Err(reason)) = (pending, answer) {
                    recording.add(cluster.now(), node, command, reason);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cluster: &Cluster<P>) -> Result<(), Violation> {
        self.0.borrow_mut().now = cluster.now();
        Ok(())
    }

    fn needs_routine(&self, _until: Time) -> bool {
        false
    }
}

impl Recording {
    fn add(&mut self, at: Time, node: Index, command: Command, reason: &Rejected) {
        // Ignore a rejected late response to a query. The simulated application sends such responses on
        // purpose, so they are not a mistake in the scenario.
        if *reason == Rejected::NoQuery {
            return;
        }

        let is_similar = |group: &&mut Group| {
            discriminant(&group.command) == discriminant(&command)
                && discriminant(&group.reason) == discriminant(reason)
        };
        match self.groups.iter_mut().find(is_similar) {
            Some(group) => group.count += 1,
            None => self.groups.push(Group { at, node, command, reason: reason.clone(), count: 1 }),
        }
    }
}

impl Group {
    fn line(&self) -> Line {
        let event = Happening::Command { node: self.node, command: &self.command };
        let (_, _, mut text) = line(&event, Detail::Notices).expect("this level of detail includes commands");
        if let Some((end, _)) = text.char_indices().nth(COMMAND_CHARS_MAX) {
            text.replace_range(end.., " ...");
        }

        text += &format!(", and rejects it: {}", self.reason);
        if self.count > 1 {
            text += &format!(" ({} times in this run)", self.count);
        }

        // Replace control characters, so that the scenario's topics and keys cannot send escape sequences to
        // the terminal.
        let text = text.replace(char::is_control, "\u{fffd}");
        Line { at: self.at, node: Some(self.node), kind: "rejected", text }
    }
}
