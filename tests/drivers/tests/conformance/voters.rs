//! Voter changes that wait for the other voters.

use std::cell::RefCell;
use std::time::Duration;

use bruit::coordination::{Roster, RosterChange};
use bruit::diagnostics::Command;
use bruit::errors::{AdminError, Rejected};

use crate::support::{DriverKind, Node, Options, TIMEOUT, cluster_of_three_with, on_either, until};

const LEASE: Duration = Duration::from_millis(800);

/// Starts three voters, of which only `a` stands for election.
fn three_voters(kinds: [DriverKind; 3]) -> [Node; 3] {
    let options = Options { voters: Some((vec!["a", "b", "c"], LEASE)), ..Options::default() };
    let nodes = cluster_of_three_with(kinds, &options);
    for node in &nodes[1..] {
        on_either!(node, bruit => bruit.resign()).expect("elections are enabled");
    }

    until("a leads", || on_either!(&nodes[0], bruit => bruit.token()).is_some());
    until("all have the roster", || nodes.iter().all(is_voter));
    nodes
}

fn is_voter(node: &Node) -> bool {
    node.read(|node| node.quorum().votes(node.id()))
}

fn voters(names: &[&str]) -> RosterChange {
    RosterChange::Replace(Roster::of_voters(names.iter().copied()))
}

/// Repeats a change until the leader has committed the previous roster.
fn change_once_committed(node: &Node, change: &RosterChange) -> Result<(), AdminError> {
    let result = RefCell::new(Ok(()));
    until("the roster is committed", || {
        *result.borrow_mut() = node.change_roster(change.clone());
        let result = result.borrow();
        let reason = result.as_ref().err().and_then(AdminError::reason);
        !matches!(reason, Some(Rejected::RosterUncommitted | Rejected::NotLeader))
    });
    result.into_inner()
}

fn give_up_vote(node: &Node, within: Duration) -> Result<bool, Rejected> {
    match node {
        Node::Udp { bruit, .. } => bruit.give_up_vote(within),
        Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.give_up_vote(within)),
    }
}

pub(crate) fn a_voter_change_needs_no_retry_for_the_responses(kinds: [DriverKind; 3]) {
    let [a, _b, _c] = three_voters(kinds);
    change_once_committed(&a, &voters(&["a", "b"])).expect("b responds");
    change_once_committed(&a, &voters(&["a", "b", "c"])).expect("b and c respond");
}

pub(crate) fn a_follower_changes_the_voters_through_the_leader(kinds: [DriverKind; 3]) {
    let [_a, b, c] = three_voters(kinds);
    let warnings = match &b {
        Node::Udp { bruit, .. } => bruit.admin().can_stop(Some(c.id())),
        Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.admin().can_stop(Some(c.id()))),
    };
    std::assert_matches!(warnings.as_deref(), Ok([text]) if text.starts_with("registers unused"), "{warnings:?}");

    let recovery = match &b {
        Node::Udp { bruit, .. } => bruit.admin().recover_majority(&[b.id()]),
        Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.admin().recover_majority(&[b.id()])),
    };
    std::assert_matches!(recovery.expect_err("all voters run").reason(), Some(Rejected::VoterAlive(_)));

    let remove = || match &b {
        Node::Udp { bruit, .. } => bruit.admin().remove_voter(c.id()),
        Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.admin().remove_voter(c.id())),
    };

    // On a busy host, the leader can lose its short lease, which leaves the outcome unknown.
    until("the leader accepts", || remove().is_ok() || !is_voter(&c));
    until("c has lost its vote", || !is_voter(&c));
}

pub(crate) fn a_voter_change_just_after_a_crash_is_refused(kinds: [DriverKind; 3]) {
    let [a, b, _c] = three_voters(kinds);
    // Commit the first roster, so that only the missing response can delay the change.
    let attempt = || a.command(Command::ChangeRosterChecked(voters(&["a", "c"])));
    until("the roster is committed", || attempt() == Err(Rejected::AwaitingVoters));

    b.stop();
    let result = change_once_committed(&a, &voters(&["a", "b"]));
    let error = result.expect_err("b does not respond");
    std::assert_matches!(
        error.reason(),
        Some(Rejected::AwaitingVoters | Rejected::TooFewVoters),
        "{error:?}"
    );
}

pub(crate) fn a_member_keeps_its_vote_if_the_removal_times_out(kinds: [DriverKind; 3]) {
    let [a, _b, c] = three_voters(kinds);
    on_either!(&a, bruit => bruit.resign()).expect("elections are enabled");
    assert_eq!(give_up_vote(&c, LEASE / 8), Ok(false), "only a leader removes votes");
    assert!(is_voter(&c) && !c.read(|node| node.quorum().gives_up_vote()));

    on_either!(&a, bruit => bruit.stand()).expect("elections are enabled");
    assert_eq!(give_up_vote(&c, TIMEOUT), Ok(true));
    assert!(!is_voter(&c) && !c.is_stopped());
}
