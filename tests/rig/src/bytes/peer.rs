//! A validated member that sends corrupted messages to a running cluster.

use core::time::Duration;

use bruit_core::wire::{Forward, Forwarded, Message};
use bruit_core::{Command, Write};

use super::choices::Choices;
use super::message;
use super::voters::{CONTENDED_LOCK, Route, VOTERS, Voters};

const STEPS_MAX: usize = 24;

/// Runs the fuzz target `peer`. In a cluster with a leader and held locks, members send corrupted copies of
/// real messages and arbitrary bodies of every message kind, directly or in a forwarding envelope. The first
/// byte can select a cluster that is adding a voter instead.
///
/// # Panics
/// A node panics, violates an invariant, or sends a datagram that is unreadable or exceeds the MTU.
pub fn peer(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut voters = if matches!(bytes, [0xc0..0xe0, ..]) { Voters::with_trial() } else { Voters::small() };
    for _ in 0..STEPS_MAX {
        if choices.is_empty() {
            break;
        }
        step(&mut voters, &mut choices);
    }
    voters.run(Duration::from_millis(500));
}

fn step(voters: &mut Voters, choices: &mut Choices<'_>) {
    match choices.byte() % 8 {
        0..=3 => {
            let (route, message) = corrupted_sample(voters, choices);
            send(voters, route, &message, choices);
        }
        4 => {
            let from = choices.position(VOTERS.into());
            let to = (from + 1 + choices.position(2)) % usize::from(VOTERS);
            let message = message(choices.tag(), choices.bytes(255));
            send(voters, Route { from, to }, &message, choices);
        }
        5 => voters.command(choices.position(VOTERS.into()), command(choices)),
        _ => voters.run(Duration::from_millis(u64::from(choices.byte()) * 8)),
    }
}

/// Picks a message that a voter has sent, and corrupts it in one or two places. Returns its route and the
/// corrupted bytes.
fn corrupted_sample(voters: &Voters, choices: &mut Choices<'_>) -> (Route, Vec<u8>) {
    let sample = voters.samples.iter().nth(choices.position(voters.samples.len()));
    let (&(kind, route), body) = sample.expect("the voters have exchanged messages");
    let mut body = body.clone();
    for _ in 0..=choices.position(2) {
        choices.patch(&mut body);
    }
    (route, message(kind.tag().expect("a node sends only known kinds"), &body))
}

/// Sends a message between two of the three voters. The message goes directly, or the third voter forwards
/// it, or the third voter only pretends to have forwarded it.
fn send(voters: &mut Voters, route: Route, message: &[u8], choices: &mut Choices<'_>) {
    let Route { from, to } = route;
    let third = (0..VOTERS.into()).find(|index| ![from, to].contains(index)).expect("there are three voters");
    let (route, envelope) = match choices.byte() % 4 {
        0 | 1 => return voters.inject(route, message),
        2 => (Route { from, to: third }, Message::from(Forward { to: voters.nodes[to].id(), message })),
        _ => {
            let sender = &voters.nodes[from];
            (Route { from: third, to }, Forwarded { from: sender.id(), boot: sender.boot(), message }.into())
        }
    };

    let mut encoded = Vec::new();
    envelope.encode(&mut encoded);
    voters.inject(route, &encoded);
}

fn command(choices: &mut Choices<'_>) -> Command {
    match choices.byte() % 6 {
        0 => Command::Lock(CONTENDED_LOCK.into()),
        1 => Command::Unlock(CONTENDED_LOCK.into()),
        2 => Command::ListLocks { from: String::new(), skip: choices.byte().into() },
        3 => Command::Kv(vec![Write::put("k1", "w")]),
        4 => Command::Write(vec![Write::put("m", "w")]),
        _ => Command::Resign,
    }
}
