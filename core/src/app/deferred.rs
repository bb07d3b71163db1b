//! Holds back the commands of [`App::start`](super::App::start) that need the join, and runs them after it.

use alloc::format;
use alloc::vec::Vec;

use super::backend::{Backend, NodeSlot};
use crate::api::boot::Phase;
use crate::api::command::{Answer, Command};
use crate::api::config::ElectionMode;
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::id::MessageId;
use crate::base::limits::REGISTER_REQUESTS_MAX;
use crate::coordination::locks::Locks;
use crate::coordination::registers::{RegisterRequest, RequestId};
use crate::node::Node;

/// The node can accept this many commands at once, even if all are register requests. Further ones are
/// rejected.
const COMMANDS_MAX: usize = REGISTER_REQUESTS_MAX;

/// How far a node has come. A rejected command is repeated only after this has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Progress {
    phase: Phase,
    may_publish: bool,
    is_bootstrapping: bool,
    has_leases: Result<(), Rejected>,
}

impl Progress {
    fn of(node: &Node) -> Self {
        let quorum = node.quorum().quorum;
        let may_publish = node.membership().peers().has_joined_or_is_alone();
        Self {
            phase: node.phase(),
            may_publish,
            is_bootstrapping: quorum.is_bootstrapping(),
            has_leases: quorum.rosters.require_leases(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The commands in their order, each with the answer that the application has received.
    pub(super) commands: Vec<(Command, Answer)>,
    tried_at: Option<Progress>,
}

/// Returns whether a join can end a rejection.
fn is_too_early(rejected: &Rejected, node: &Node) -> bool {
    let expects_roster = node.config().election.mode == ElectionMode::Lease;
    matches!(rejected, Rejected::NotStarted | Rejected::NotJoined)
        || *rejected == Rejected::NoRoster && expects_roster
}

fn requested_lock(command: &Command) -> Option<&str> {
    let (Command::Lock(name) | Command::LockFor { name, .. } | Command::LockAsStandby(name)) = command else {
        return None;
    };
    Some(name)
}

impl Deferred {
    /// Keeps a rejected command if it can wait, and returns the answer that the node will give.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other commands need a response, or end the membership"
    )]
    pub(super) fn keep(
        &mut self,
        command: Command,
        rejected: Rejected,
        node: &Node,
    ) -> Result<Answer, Rejected> {
        if !is_too_early(&rejected, node) || self.commands.len() == COMMANDS_MAX {
            return Err(rejected);
        }

        // The node has accepted no such command yet, and numbers them from 1.
        let next = |is_alike: fn(&Answer) -> bool| {
            1 + self.commands.iter().filter(|(_, answer)| is_alike(answer)).count() as u64
        };
        let answer = match &command {
            Command::Broadcast(_) => {
                let seq = next(|answer| matches!(answer, Answer::Sent(_)));
                Answer::Sent(MessageId { origin: node.id(), epoch: node.incarnation().epoch, seq })
            }
            Command::Register(request) | Command::RegisterWithin { request, .. } => {
                request.validate()?;
                Answer::Requested(RequestId(next(|answer| matches!(answer, Answer::Requested(_)))))
            }
            Command::WatchRegisters(prefix) => {
                RegisterRequest::list(prefix).validate()?;
                Answer::Done
            }
            Command::SetTags(_) | Command::SetMeta(_) | Command::SetAddr(_) => Answer::Done,
            command => {
                let name = requested_lock(command).ok_or(rejected)?;
                Locks::validate_name(name)?;
                node.reject_reserved_lock(name)?;
                if let Command::LockFor { ttl, .. } = command {
                    Locks::validate_ttl(*ttl, node.config())?;
                }
                Answer::Done
            }
        };

        self.commands.push((command, answer));
        self.tried_at = Some(Progress::of(node));
        Ok(answer)
    }

    pub(super) fn cancel_lock(&mut self, name: &str) {
        self.commands.retain(|(command, _)| requested_lock(command) != Some(name));
    }

    pub(super) fn cancel_watch(&mut self, prefix: &str) {
        self.commands
            .retain(|(command, _)| !matches!(command, Command::WatchRegisters(other) if other == prefix));
    }

    /// Passes the commands to the node, if it has come further since the last attempt.
    pub(super) fn resume(&mut self, slot: &mut NodeSlot, backend: &mut dyn Backend) {
        let Some(progress) = slot.as_deref().filter(|_| !self.commands.is_empty()).map(Progress::of) else {
            return;
        };
        if self.tried_at.replace(progress.clone()) == Some(progress) {
            return;
        }

        // The list of a watch would take an id that was promised to a request.
        self.commands.sort_by_key(|(command, _)| matches!(command, Command::WatchRegisters(_)));

        for (command, answer) in core::mem::take(&mut self.commands) {
            let Err(rejected) = backend.command(slot, command.clone()) else { continue };

            if matches!(rejected, Rejected::Busy { .. }) {
                self.tried_at = None;
                self.commands.push((command, answer));
            } else if slot.as_deref().is_some_and(|node| is_too_early(&rejected, node)) {
                self.commands.push((command, answer));
            } else if let Answer::Requested(id) = answer {
                backend.notices().push_back(Notice::Register { id, result: Err(rejected.into()) });
            } else if !matches!(rejected, Rejected::Leaving | Rejected::Stopped) {
                backend.warn(format!("a command of `App::start` was rejected later: {rejected}"));
            }
        }
    }
}
