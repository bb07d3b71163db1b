//! Messages that explain how a leave affects this member's vote.

use bruit::core::quorum::Reason;
use bruit::core::{Node, Rejected};
use bruit::membership::LeftPermanently;

use crate::base::label::node_label;
use crate::base::voters::is_voter;
use crate::member::errors::{explain_rejection, missing_voters};

/// Returns the message that this member is still a voter after an ordinary leave, or `None` for a non-voter.
pub(crate) fn still_voter_message(node: &Node) -> Option<String> {
    let tally_text = if let Reason::Votes(tally) = node.quorum().reason() {
        let up = tally.up.saturating_sub(1);
        let needed = tally.needed();
        format!(": {up} of {} voters are running, and a quorum needs {needed}", tally.voters)
    } else {
        String::new()
    };

    is_voter(node, node.id()).then(|| {
        let name = node_label(node, node.id());
        if other_voters(node) == 0 {
            return format!("{name} is still a voter, because it is the only one");
        }
        format!("{name} is still a voter{tally_text}. To also remove its vote, use `bruit leave --permanent`")
    })
}

/// Returns the message that states whether a permanent leave has removed this member from the voters.
pub(crate) fn describe_removal(node: &Node, left: LeftPermanently) -> String {
    let name = node_label(node, node.id());
    match left {
        LeftPermanently { votes: false, .. } => format!("{name} is no longer a voter"),
        _ if other_voters(node) == 0 => format!("{name} is still a voter, because it is the only one"),
        LeftPermanently { acknowledged: false, .. } => format!(
            "{name} is still a voter, and its request to be removed may not have reached any member: if \
             `bruit status` on another member keeps listing it, run `bruit roster remove {name}`"
        ),
        LeftPermanently { .. } => format!(
            "{name} is still a voter: the leader did not remove its vote in time, but will as soon as it \
             can; check with `bruit status` on another member"
        ),
    }
}

/// Explains why a member stays after `bruit leave --permanent --stay-on-timeout`.
pub(crate) fn stays_message(node: &Node) -> String {
    let name = node_label(node, node.id());
    let state = if !is_voter(node, node.id()) {
        "its vote is removed, but the other voters or the registers still depend on it"
    } else if other_voters(node) == 0 {
        "it is now the only voter"
    } else {
        "its request is withdrawn, but a removal may still be in flight"
    };
    format!(
        "vote removal incomplete, so {name} stays in the cluster: {state}; check `bruit status`, and retry"
    )
}

fn other_voters(node: &Node) -> usize {
    node.quorum().nodes().filter(|listed| listed.seat.voter && listed.id != node.id()).count()
}

/// Explains why a permanent leave was rejected.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other rejections need no special message")]
pub(crate) fn refused(node: &Node, rejected: &Rejected) -> String {
    let alternative = "or leave without --permanent";
    match rejected {
        Rejected::LastVoter => format!(
            "this member is the only voter, and the roster cannot be changed without one; add another \
             voter with `bruit roster add`, {alternative}"
        ),
        Rejected::TooFewVoters => format!(
            "removing this member's vote would lose the quorum; missing voters: {}. Start one of them, \
             {alternative}",
            missing_voters(node).join(", ")
        ),
        other => explain_rejection(node, other),
    }
}
