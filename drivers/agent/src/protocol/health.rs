//! Whether a member is healthy. It is the one judgement behind `bruit health` and everything else that watches an agent.
//!
//! [`HealthView::of`] returns `healthy`, and a `reason` in words in both cases. A member is healthy if all of this holds:
//!
//! - It runs, and has joined, or has nobody to join through and begins a cluster.
//! - It hears another member, or knows none but such that have left.
//! - It is in the quorum, if there is a roster.
//! - It has completed the initial KV sync.
//!
//! The judgement is [`Node::readiness`]; this file has the words.

use std::time::Duration;

use bruit_udp::core::{MemberState, Node, Readiness, Time};
use serde::{Deserialize, Serialize};

use crate::base::duration::{millis, span};
use crate::protocol::probation;
use crate::protocol::warnings::WarningView;

/// Whether a member is healthy, and why. What an operator should look at all the same stands behind the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HealthView {
    pub(crate) healthy: bool,
    pub(crate) reason: String,
}

impl HealthView {
    /// Judges the member of this node at a time by its clock.
    pub(crate) fn of(node: &Node, now: Time) -> Self {
        let on_probation: String =
            probation::sentences(node, now).iter().map(|told| format!("; {told}")).collect();
        let reason = match node.readiness(now) {
            Readiness::Ready => return Self { healthy: true, reason: well(node) + &on_probation },
            Readiness::NotStarted => {
                "not joined yet: the agent's log lists the seeds being contacted".to_owned()
            }
            Readiness::NotUp(reason) => format!("{reason}{on_probation}"),
            Readiness::Isolated { silence } => isolated(node, silence),
            Readiness::Unanswered => {
                "this member receives traffic, but few members respond to it: its outgoing datagrams may \
                 be lost"
                    .to_owned()
            }
            Readiness::MetNobody => {
                "none of the expected members has been reached: see the agent's log".to_owned()
            }
            Readiness::LacksKeys => "initial KV sync in progress".to_owned(),
            Readiness::Abstaining => "this voter abstains for one lease period after its start".to_owned(),
            Readiness::Unstored(slot) => {
                format!("{} cannot be written to the state directory: see the agent's log", slot.file_name())
            }
            other => format!("{other:?}"),
        };
        Self { healthy: false, reason }
    }

    /// The same with further sentences.
    pub(crate) fn with(mut self, concerns: &[WarningView]) -> Self {
        concerns.iter().for_each(|concern| self.reason += &format!("; {}", concern.text));
        self
    }

    /// The line for people.
    pub(crate) fn text(&self) -> String {
        format!("{}: {}\n", if self.healthy { "healthy" } else { "not healthy" }, self.reason)
    }
}

/// What a healthy member sees.
fn well(node: &Node) -> String {
    let (all, suspected) = node.live_members().fold((0, 0), |(all, suspected), member| {
        (all + 1, suspected + usize::from(member.state == MemberState::Suspect))
    });
    let members = match (all, suspected) {
        (0 | 1, _) => "this is the only member".to_owned(),
        (all, 0) => format!("{all} members are alive"),
        (all, suspected) => {
            format!("{} of {all} members are alive, {suspected} suspected", all - suspected)
        }
    };
    let quorum = node.quorum();
    let votes = quorum.roster().map_or_else(String::new, |_| format!("; {}", quorum.reason()));
    members + &votes
}

/// Why a member counts as isolated: there are others, and none of them was heard for this time.
fn isolated(node: &Node, silence: Option<Duration>) -> String {
    let others = || node.members().filter(|it| it.id != node.id() && it.state != MemberState::Left);
    let since = silence.map_or_else(String::new, |it| format!(" for {}", span(millis(it))));
    let gone = if others().all(|member| member.state == MemberState::Down) {
        "; only if all other members are permanently lost, remove them with `bruit force-leave NAME --yes`"
    } else {
        ""
    };
    let whom = if others().count() == 1 { "the other member" } else { "any other member" };
    format!(
        "isolated: nothing received from {whom}{since}; check for crashed members or a network \
         partition{gone}"
    )
}
