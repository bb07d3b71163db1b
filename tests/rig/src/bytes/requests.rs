//! A validated member that alters channel frames, while requests are sent, taken and handed over.

use core::time::Duration;

use bruit_core::requests::{RequestId, RequestReply, ShardRequest};
use bruit_core::shards::ShardSet;
use bruit_core::wire::Kind;
use bruit_core::{Command, Node};
use serde_json::json;

use super::choices::Choices;
use super::voters::{VOTERS, Voters};

const STEPS_MAX: usize = 48;

/// Runs the fuzz target `requests`. In a cluster that shares a shard set, members send, take, answer and cancel
/// requests, move shards, and receive altered copies of real channel frames.
///
/// # Panics
/// A node panics, violates an invariant, ticks endlessly, or sends too many or oversized datagrams.
pub fn requests(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut voters = Voters::with_requests();

    for _ in 0..STEPS_MAX {
        if choices.is_empty() {
            break;
        }
        match choices.byte() % 16 {
            0..6 => forge(&mut voters, &mut choices),
            6..12 => {
                let index = choices.position(VOTERS.into());
                let command = command(&voters.nodes, index, &mut choices);
                voters.command(index, command);
            }
            // A short step leaves messages incomplete, so that forged pieces can join them.
            12..15 => voters.run(Duration::from_millis(u64::from(choices.byte() % 8))),
            _ => voters.run(Duration::from_millis(u64::from(choices.byte()) * 16)),
        }
    }
    voters.run(Duration::from_secs(1));
}

/// Returns the id that a node gives to its request with this number.
pub(super) fn id(sender: &Node, number: u64) -> RequestId {
    let id = json!({ "sender": sender.id(), "boot": sender.boot(), "number": number });
    serde_json::from_value(id).expect("these are the fields of an id")
}

/// Alters the latest frame of some route, and delivers it again.
fn forge(voters: &mut Voters, choices: &mut Choices<'_>) {
    let frames: Vec<_> = voters.samples.iter().filter(|((kind, _), _)| *kind == Kind::ChannelFrame).collect();
    let (&(_, route), body) = frames[choices.position(frames.len())];
    let mut body = body.clone();

    // The boot numbers stay, so that the receiver accepts the frame.
    let mut rest = body.split_off(16);
    for _ in 0..choices.position(4) {
        let at = choices.position(rest.len().min(64));
        match rest.get_mut(at) {
            Some(byte) if choices.byte() < 192 => *byte = byte.wrapping_add(choices.byte()),
            _ => choices.patch(&mut rest),
        }
    }
    body.extend(rest);

    let tag = Kind::ChannelFrame.tag().expect("the kind is known");
    voters.inject(route, &super::message(tag, &body));
}

fn command(nodes: &[Node], index: usize, choices: &mut Choices<'_>) -> Command {
    let node = &nodes[index];
    let bytes = |choices: &mut Choices<'_>| vec![7; [0, 100, 1_024, 5_000, 65_000][choices.position(5)]];

    match choices.byte() % 8 {
        0..3 => {
            let request = ShardRequest::new(Voters::SHARD_SET, [choices.byte()], bytes(choices));
            Command::Request(request.within(Duration::from_millis(u64::from(choices.byte()) * 16)))
        }
        3 | 4 => {
            let owned: Vec<_> =
                node.shards(Voters::SHARD_SET).into_iter().flat_map(|set| set.owned()).collect();
            let (shard, token) = owned.get(choices.position(2)).copied().unwrap_or_default();
            Command::TakeRequest { set: Voters::SHARD_SET.into(), shard, token }
        }
        5 => {
            let id = id(&nodes[choices.position(nodes.len())], (choices.byte() % 16).into());
            Command::AnswerRequest { id, reply: RequestReply::Response(bytes(choices)) }
        }
        6 => Command::CancelRequest(id(node, (choices.byte() % 16).into())),
        _ => Command::OpenShards(
            ShardSet::new(Voters::SHARD_SET, VOTERS.into()).weight((choices.byte() % 2).into()),
        ),
    }
}
