//! One administrative request of a client. All its waits share a timeout, and are reported to that client.

use std::ops::ControlFlow;
use std::thread;
use std::time::{Duration, Instant};

use bruit::core::admin::{AdminOp, AdminRequest, AdminResponse};
use bruit::diagnostics::Node;
use bruit::errors::AdminError;
use bruit::{Bruit, NodeId};

use crate::base::label::quoted;
use crate::member::control::Caller;
use crate::protocol::ROSTER_COMMIT_TIMEOUT;
use crate::protocol::refusal::Refusal;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Operation<'a> {
    bruit: &'a Bruit,
    caller: &'a Caller<'a>,
    started: Instant,
    within: Duration,
    /// The wait that the client has been told last.
    reported: Option<String>,
}

impl<'a> Operation<'a> {
    pub(super) fn start(bruit: &'a Bruit, caller: &'a Caller<'a>, within: Duration) -> Self {
        Self { bruit, caller, started: Instant::now(), within, reported: None }
    }

    /// Waits until a member is live. It is given by its name or its id.
    pub(super) fn await_member(&mut self, member: &str) -> Result<NodeId, Refusal> {
        let number = member.strip_prefix('n').unwrap_or(member).parse().ok().map(NodeId);
        let find = |node: &Node| {
            let id = node.member_by_name(member).map(|member| member.id).or(number)?;
            (id == node.id() || node.is_live(id)).then_some(id)
        };

        let name = quoted(member);
        let found = self.poll(&format!("{name} has not joined yet"), find);
        found.ok_or_else(|| {
            format!("{name} is not running, or cannot be reached; check its name with `bruit members`").into()
        })
    }

    /// Returns the id of a voter, which may be known only from the roster. `expects_roster` is whether the agent has
    /// named voters.
    pub(super) fn find_voter(&mut self, voter: &str, expects_roster: bool) -> Result<NodeId, Refusal> {
        let search = |node: &Node| {
            let is_starting = expects_roster && node.quorum().roster().is_none();
            let seats = node.quorum().roster().into_iter().flat_map(|roster| &roster.nodes);
            let id =
                seats.filter(|(_, seat)| seat.voter).find(|(_, seat)| seat.name == voter).map(|(id, _)| *id);
            (!is_starting).then_some(id)
        };

        let reason = "this member knows no voters yet";
        let id = self.poll(reason, search).ok_or(reason)?;
        id.ok_or_else(|| format!("{} is not a voter; `bruit status` lists the voters", quoted(voter)).into())
    }

    /// Waits until `find` returns a value. A name may be mistyped, so even a long operation waits only a minute.
    fn poll<T>(&mut self, reason: &str, find: impl Fn(&Node) -> Option<T>) -> Option<T> {
        loop {
            let found = self.bruit.read(&find);
            let is_over =
                self.started.elapsed() >= self.within.min(ROSTER_COMMIT_TIMEOUT) || self.bruit.is_stopped();
            if found.is_some() || is_over || self.report(Some(reason.to_owned())).is_break() {
                return found;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Runs the operation in the remaining time, on `member` if one is given.
    pub(super) fn run(mut self, op: AdminOp, member: Option<NodeId>) -> Result<AdminResponse, AdminError> {
        let mut request = AdminRequest::new(op).within(self.within.saturating_sub(self.started.elapsed()));
        request.member = member;
        self.bruit.admin().run_observed(request, |wait| self.report(wait))
    }

    /// Tells the client of a new wait. Breaks if the client is gone, so that an interrupted command does not take
    /// effect much later.
    fn report(&mut self, wait: Option<String>) -> ControlFlow<()> {
        if let Some(reason) = wait.filter(|reason| self.reported.as_ref() != Some(reason)) {
            self.caller.note(format!("waiting: {reason}"));
            self.reported = Some(reason);
        }
        if !self.caller.is_connected() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
