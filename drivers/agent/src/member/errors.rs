//! Error messages for rejected commands, with member names and remedies.

use std::collections::BTreeSet;

use bruit::core::election::Leadership;
use bruit::core::quorum::{NodeStatus, Roster, RosterChange, Seat};
use bruit::core::{Node, NodeId, Rejected, Time};

use crate::base::label::{harmless, node_label};
use crate::base::voters::{has_left, is_live, roster_node_label};
use crate::protocol::probation::PROBATION;
use crate::protocol::warnings::{self, unconfirmed_warning};

pub(crate) const NO_REGISTER_VOTERS: &str =
    "registers need voters: start the agents with --voters, or try --dev";

/// Explains why a command was rejected.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other rejections name no member")]
pub(crate) fn explain_rejection(node: &Node, rejected: &Rejected) -> String {
    let name = |id: &NodeId| node_label(node, *id);
    match rejected {
        Rejected::NotJoined => bruit::internal::lock_wait::NOT_JOINED_MESSAGE.to_owned(),
        Rejected::Oneself => "the target is this member itself".to_owned(),
        Rejected::ChangesQuorum(id) => {
            format!("changing the vote of {} would change the quorum size; use `bruit roster set`", name(id))
        }
        Rejected::RosterUnverified(tally) => {
            let missing = missing_voters(node).join(", ");
            format!(
                "the roster loaded from disk is still unverified: {} of {} voters are back; missing: \
                 {missing}. Only if they are permanently lost, run `bruit recover`",
                tally.up, tally.voters
            )
        }
        Rejected::OtherRoster(id) => format!(
            "{0} cannot become a voter yet: it has a different roster, and should adopt this one within \
             seconds; run `bruit status` on {0} for details",
            name(id)
        ),
        other => harmless(&node.explain(other)),
    }
}

/// Says why these named voters have not created their first roster yet.
pub(crate) fn roster_wait(node: &Node, voters: &[String]) -> Option<String> {
    let missing = warnings::voters(node, voters).map(|warning| warning.text);
    missing.or_else(|| node.startup_wait(node.now()).map(warnings::describe_wait))
}

/// Explains why a roster change was rejected, if the agent can say more than the node that has rejected it.
pub(crate) fn explain_roster_rejection(
    node: &Node,
    change: Option<&RosterChange>,
    rejected: &Rejected,
    now: Time,
) -> Option<String> {
    let new = if let Some(RosterChange::Replace(roster) | RosterChange::Force(roster)) = change {
        Some(roster)
    } else {
        None
    };
    Some(match (rejected, new) {
        (Rejected::NotLeader, _) => not_leader(node, now),
        (Rejected::TooFewVoters, Some(roster)) => {
            let absent = voters(roster).filter(|(id, _)| !is_live(node, **id));
            let mut absent: Vec<_> = absent.map(|(_, seat)| harmless(&seat.name)).collect();
            absent.first()?;
            absent.sort();
            format!(
                "no majority of the new voters is running, so no leader could be elected; start {} first",
                absent.join(", ")
            )
        }
        (Rejected::SeveralVotersChanged, Some(roster)) => {
            let ids = |roster: &Roster| voters(roster).map(|(id, _)| *id).collect::<BTreeSet<_>>();
            let before = node.quorum().roster().map(ids).unwrap_or_default();
            let mut changed: Vec<_> = before
                .symmetric_difference(&ids(roster))
                .map(|id| roster_node_label(node, roster, *id))
                .collect();
            changed.sort();
            format!(
                "add or remove only one voter at a time, to prevent split brain; this change affects {}: {}",
                changed.len(),
                changed.join(", ")
            )
        }
        (Rejected::RosterUnverified(_) | Rejected::OtherRoster(_) | Rejected::ChangesQuorum(_), _) => {
            explain_rejection(node, rejected)
        }
        _ => return None,
    })
}

fn voters(roster: &Roster) -> impl Iterator<Item = (&NodeId, &Seat)> {
    roster.nodes.iter().filter(|(_, seat)| seat.voter)
}

/// Describes the current leader, or states that there is none.
pub(crate) fn leader(node: &Node) -> String {
    match node.election().elected() {
        Leadership::Following { leader, addr, .. } => {
            format!("the leader is {} at {addr}", node_label(node, leader))
        }
        Leadership::Leading { .. } | Leadership::Vacant | Leadership::NoQuorum => {
            "there is no leader".to_owned()
        }
        other => other.to_string(),
    }
}

fn not_leader(node: &Node, now: Time) -> String {
    if let Some(warning) = unconfirmed_warning(node, now) {
        return format!("no leader; {warning}");
    }

    match (node.election().elected(), node.missing_votes()) {
        (Leadership::Vacant | Leadership::NoQuorum, Some(missing)) => format!(
            "no leader: {}. Only if the missing voters are permanently lost, run `bruit recover`",
            harmless(&missing)
        ),
        _ => harmless(&node.explain(&Rejected::NotLeader)),
    }
}

/// The voters that are not up, each with its state.
pub(crate) fn missing_voters(node: &Node) -> Vec<String> {
    let missing = node.quorum().nodes().filter(|listed| listed.seat.voter && listed.status != NodeStatus::Up);
    let label = |name: &str, status: &str| format!("{} ({status})", harmless(name));

    let mut missing: Vec<_> = missing
        .map(|listed| {
            let status = match has_left(node, listed.id) {
                true => "left".to_owned(),
                false if node.probation(listed.id).is_some() => PROBATION.to_owned(),
                false => listed.status.to_string(),
            };
            label(&listed.seat.name, &status)
        })
        .collect();
    missing.sort();
    missing
}
