//! The health check that `bruit health` and all other monitoring interfaces share.
//!
//! [`HealthView::of`] always includes a human-readable reason. A member is healthy if all of these hold:
//!
//! - It is running, and has either joined a cluster or started a new cluster without seeds.
//! - It receives traffic from another member, unless all other known members have left.
//! - It is in the quorum, if there is a roster.
//! - It has completed the initial sync of the KV store and the member maps.
//! - Its roster is confirmed, if it is a voter.
//! - It counts towards the majority of the registers, if they are in use and it is a voter.
//!
//! [`Node::readiness`] makes the decision. This module adds the details of the agent to its messages.

use std::time::Duration;

use bruit::core::quorum::Reason;
use bruit::core::{MemberState, Node, Readiness, SyncWait, Time};
use serde::{Deserialize, Serialize};

use crate::base::duration::{format_ms, millis};
use crate::base::label::node_label;
use crate::protocol::probation;
use crate::protocol::warnings::HealthWarning;

/// A seed that leads back to this member counts as silent, unless it is known to be an address of this host.
const ADVERTISE_ADVICE: &str =
    "if a seed is a load balancer or this member's own public address, pass --advertise";

/// Whether a member is healthy, and why. Any health warnings are appended to the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HealthView {
    pub(crate) healthy: bool,
    pub(crate) reason: String,
}

impl HealthView {
    /// Evaluates the local member's health. `now` is the time on the node's clock.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only some reasons need advice for the agent")]
    pub(crate) fn of(node: &Node, now: Time) -> Self {
        let on_probation: String =
            probation::notes(node, now).iter().map(|note| format!("; {note}")).collect();

        let reason = match node.readiness(now) {
            Readiness::Ready => return Self { healthy: true, reason: healthy_reason(node) + &on_probation },
            Readiness::NotUp(reason @ Reason::NotJoined) if is_sole_voter(node) => format!(
                "{reason}; if all other members are permanently lost, run `bruit roster set FILE --force` after \
                 each start"
            ),
            Readiness::NotUp(reason @ Reason::NotJoined) => format!("{reason}{on_probation}; {ADVERTISE_ADVICE}"),
            Readiness::NotUp(reason @ Reason::RosterUnverified(_)) => format!(
                "{reason}{on_probation}; start the missing voters. If they are permanently lost, run `bruit recover` \
                 with the names of the others. If they run already with an unrelated roster, run `bruit roster set FILE \
                 --force` on one member"
            ),
            Readiness::NotUp(reason) => format!("{reason}{on_probation}"),
            Readiness::Isolated { silence } => isolated_reason(node, silence),
            Readiness::MetNobody => {
                "none of the expected members or named voters has been reached: check --join and --voters, and \
                 see the agent's log".to_owned()
            }
            syncing @ Readiness::SyncingKv => format!("{syncing}: {}", sync_cause(node, now)),
            other => other.to_string(),
        };
        Self { healthy: false, reason }
    }

    /// Appends the wait that delays locks and shards. It does not affect a member's health.
    pub(crate) fn with_wait(mut self, wait: Option<String>) -> Self {
        self.reason.extend(wait.map(|wait| format!("; {wait}")));
        self
    }

    /// Appends health warnings to the reason.
    pub(crate) fn with_warnings(mut self, warnings: &[HealthWarning]) -> Self {
        for warning in warnings {
            self.reason += &format!("; {}", warning.text);
        }
        self
    }

    /// Formats the result as one human-readable line.
    pub(crate) fn text(&self) -> String {
        format!("{}: {}\n", if self.healthy { "healthy" } else { "not healthy" }, self.reason)
    }
}

/// Says what the initial KV sync is waiting for.
fn sync_cause(node: &Node, now: Time) -> String {
    let name = |member| node_label(node, member);
    match node.sync_wait(now) {
        Some(SyncWait::Fetching { member }) => format!("fetching the keys from {}", name(member)),
        Some(SyncWait::SilentSource { member }) => {
            format!("{} is live, but has not sent its keys", name(member))
        }
        Some(SyncWait::Withheld { member }) => {
            format!("{} withholds its keys until its roster is verified", name(member))
        }
        Some(SyncWait::Refused { seed }) => {
            format!("the seed {seed} refuses the join, because its cluster is full (`members_max`)")
        }
        Some(SyncWait::SilentSeed { seed }) => {
            format!("the seed {seed} has not responded; {ADVERTISE_ADVICE}")
        }
        Some(_) | None => "no known member is synced; waiting for others".to_owned(),
    }
}

fn is_sole_voter(node: &Node) -> bool {
    node.quorum().nodes().filter(|listed| listed.seat.voter).map(|listed| listed.id).eq([node.id()])
}

/// Summarises a healthy member's view of the cluster.
fn healthy_reason(node: &Node) -> String {
    let (total, suspected) = node.live_members().fold((0, 0), |(total, suspected), member| {
        (total + 1, suspected + usize::from(member.state == MemberState::Suspect))
    });
    let members = match (total, suspected) {
        (0 | 1, _) => "this is the only member".to_owned(),
        (total, 0) => format!("{total} members are alive"),
        (total, suspected) => {
            format!("{} of {total} members are alive, {suspected} suspected", total - suspected)
        }
    };

    let quorum = node.quorum();
    let votes = quorum.roster().map_or_else(String::new, |_| format!("; {}", quorum.reason()));
    members + &votes
}

/// Returns the message for a member that has received nothing from its peers for `silence`.
fn isolated_reason(node: &Node, silence: Option<Duration>) -> String {
    let others =
        || node.members().filter(|member| member.id != node.id() && member.state != MemberState::Left);
    let since = silence.map_or_else(String::new, |silence| format!(" for {}", format_ms(millis(silence))));
    let remedy = if others().all(|member| member.state == MemberState::Down) {
        "; only if all other members are permanently lost, remove them with `bruit force-leave NAME --yes`"
    } else {
        ""
    };

    let peers = if others().count() == 1 { "the other member" } else { "any other member" };
    format!(
        "isolated: nothing received from {peers}{since}; check for crashed members or a network \
         partition{remedy}"
    )
}
