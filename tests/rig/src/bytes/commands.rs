//! An application that submits every command, with extreme arguments, to a running cluster.

use core::time::Duration;

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::{self, NodeStatus};
use bruit_core::registers::{Fence, Recovery, RegisterRequest};
use bruit_core::requests::{RequestReply, ShardRequest};
use bruit_core::{Admission, Command, Expect, MessageId, Node, Version, Write, WriteKind};

use super::arguments::Arguments;
use super::choices::Choices;
use super::keyring;
use super::requests::id as request_id;
use super::voters::{VOTERS, Voters};

const STEPS_MAX: usize = 24;
/// The number of byte values that select a command. Raising it changes the meaning of the stored fuzz inputs
/// that have a higher byte in such a position.
const COMMAND_CODE_COUNT: u8 = 60;

/// Runs the fuzz target `commands`. In a cluster with a leader, KV keys and held locks, the members receive
/// commands of every kind, with empty, ordinary, maximal and oversized arguments.
///
/// # Panics
/// A node panics, violates an invariant, or sends a datagram that is unreadable or exceeds the MTU.
pub fn commands(bytes: &[u8]) {
    let mut arguments = Arguments(Choices::new(bytes));
    let mut voters = Voters::small();

    for _ in 0..STEPS_MAX {
        if arguments.0.is_empty() {
            break;
        }
        let index = arguments.0.position(VOTERS.into());
        if let Some(command) = command(&mut arguments, &voters.nodes[index]) {
            voters.command(index, command);
        }
        voters.run(Duration::from_millis(arguments.one_of(&[0, 2, 20, 1_000])));
    }
    voters.run(Duration::from_millis(500));
}

/// Decodes a command for `node` from the fuzz input. Returns `None` if the input selects an unused command
/// code.
fn command(arguments: &mut Arguments<'_>, node: &Node) -> Option<Command> {
    const STATUSES: [NodeStatus; 4] =
        [NodeStatus::Up, NodeStatus::Down, NodeStatus::SuspectDown, NodeStatus::NeverSeen];

    Some(match arguments.0.byte() % COMMAND_CODE_COUNT {
        0 => Command::Join { seeds: arguments.addrs() },
        1 => Command::Leave { within: arguments.duration() },
        2 => Command::SetMeta(arguments.text().into_bytes()),
        3 => Command::SetTags(arguments.tags()),
        4 => Command::SetAddr(arguments.addr()),
        5 => Command::Ping { id: arguments.id(), addr: arguments.addr() },
        6 => Command::AddPeer(arguments.addr()),
        7 => Command::SetPeers(arguments.addrs()),
        8 => Command::RemovePeer(arguments.id()),
        9 => Command::Broadcast(arguments.broadcast()),
        10 => Command::Write(arguments.writes()),
        11 => Command::ChangeRoster(arguments.roster_change()),
        12 => Command::GiveUpVote,
        13 => Command::SetStatus { id: arguments.id(), status: arguments.one_of(&STATUSES) },
        14 => Command::SetPriority(arguments.number(u32::MAX)),
        15 => Command::Resign,
        16 => Command::Stand,
        17 => Command::Admit {
            id: arguments.id(),
            admission: arguments.one_of(&[Admission::Accept, Admission::Veto]),
        },
        18 => Command::SetKeyring(keyring(arguments.flag())),
        19 => Command::Kv(arguments.writes()),
        20 => Command::Query(arguments.query()),
        21 => Command::Respond { query: query_id(arguments, node), response: arguments.reply() },
        22 => Command::ExpectMembers { within: arguments.duration() },
        23 => Command::Lock(arguments.text()),
        24 => Command::Unlock(arguments.text()),
        25 => Command::ListLocks { from: arguments.text(), skip: arguments.number(u32::MAX) },
        26 => name_voters(arguments),
        27 => Command::Discovery(arguments.discovery()),
        28 => Command::LockFor { name: arguments.text(), ttl: arguments.duration() },
        29 => Command::NewCluster,
        30 => Command::WriteIfChanged(arguments.writes()),
        31 => Command::KvIfChanged(arguments.writes()),
        32 => Command::QueryTo { members: arguments.ids(), query: arguments.query() },
        33 => Command::OpenShards(arguments.shard_set()),
        34 => release_shard(arguments, node),
        35 => Command::CloseShards(arguments.text()),
        36 => Command::SetWallClock { nanos: arguments.number(u64::MAX) },
        37 => Command::LeavePermanently { within: arguments.duration() },
        38 => Command::CancelQuery(query_id(arguments, node)),
        39 => Command::Register(register_request(arguments)),
        40 => Command::RecoverRegisters(recovery(arguments)),
        41 => Command::PersistBeforeStop,
        42 => Command::ChangeRosterChecked(arguments.roster_change()),
        43 => Command::KeepVote,
        44 => {
            let payload = vec![7; arguments.one_of(&[0, 1_000, 65_000, 65_537])];
            Command::Request(
                ShardRequest::new(arguments.text(), arguments.text(), payload).within(arguments.duration()),
            )
        }
        45 => Command::CancelRequest(request_id(node, arguments.number(u64::MAX))),
        46 => {
            Command::TakeRequest { set: arguments.text(), shard: arguments.number(u16::MAX), token: u64::MAX }
        }
        47 => {
            let id = request_id(node, arguments.number(u64::MAX));
            Command::AnswerRequest { id, reply: RequestReply::Failed(arguments.text()) }
        }
        48 => {
            Command::PredecessorEnded { boot: arguments.number(u64::MAX), stopped_for: arguments.duration() }
        }
        49 => Command::Administer(admin_request(arguments)),
        50 => {
            let Command::ReleaseShard { set, shard, token } = release_shard(arguments, node) else {
                return None;
            };
            Command::AbandonShard { set, shard, token }
        }
        51 => Command::LockAsStandby(arguments.text()),
        52 => Command::RegisterWithin { request: register_request(arguments), within: arguments.duration() },
        53 => Command::SendDatagram { to: arguments.id(), port: 1, bytes: arguments.text().into() },
        54 => Command::FlushKv,
        55 => Command::DeclareAddress(arguments.addr().ip()),
        56 => Command::WatchRegisters(arguments.text()),
        57 => Command::UnwatchRegisters(arguments.text()),
        58 => Command::FlushMap,
        59 => Command::AnnounceRetry { key: arguments.text(), after: arguments.duration() },
        _ => return None,
    })
}

fn admin_request(arguments: &mut Arguments<'_>) -> AdminRequest {
    let op = match arguments.0.byte() % 8 {
        0 => AdminOp::RegisterStatus,
        7 => AdminOp::RegisterUsage,
        1 => AdminOp::AddVoter(arguments.id()),
        2 => AdminOp::RemoveVoter(arguments.id()),
        3 => AdminOp::ChangeRoster(arguments.roster_change()),
        4 => AdminOp::RecoverRegisters(recovery(arguments)),
        5 => AdminOp::CheckStop(arguments.flag().then(|| arguments.id())),
        _ => AdminOp::RecoverMajority((0..arguments.0.byte() % 4).map(|_| arguments.id()).collect()),
    };

    let request = AdminRequest::new(op).within(arguments.duration());
    if arguments.flag() { request.on(arguments.id()) } else { request }
}

fn recovery(arguments: &mut Arguments<'_>) -> Recovery {
    let member = Recovery::From(arguments.id());
    arguments.one_of(&[Recovery::Latest, member, Recovery::Empty])
}

/// Chooses a query id that can match a real query of any voter. It uses this node's epoch, because all voters
/// start in the same epoch.
fn query_id(arguments: &mut Arguments<'_>, node: &Node) -> MessageId {
    let seq = if arguments.flag() { u64::MAX } else { u64::from(arguments.0.byte() % 16) };
    MessageId { origin: arguments.id(), epoch: node.incarnation().epoch, seq }
}

fn register_request(arguments: &mut Arguments<'_>) -> RegisterRequest {
    let key = arguments.text();
    let request = match arguments.0.byte() % 8 {
        0 => RegisterRequest::get(key),
        // A value of 705 bytes just fits a datagram with the longest key.
        1 => RegisterRequest::put(key, vec![7; arguments.one_of(&[0, 1, 705, 960, 961, 65_536, 66_561])]),
        2 => RegisterRequest::delete(key),
        3 => RegisterRequest::list(key),
        4 => RegisterRequest::list_first(key, arguments.one_of(&[0, 1, usize::MAX])),
        6 => RegisterRequest::list_after(key, arguments.text(), arguments.one_of(&[0, 1, usize::MAX])),
        7 => {
            let mut other = Write::check(arguments.text(), Expect::Nothing);
            other.kind =
                arguments.one_of(&[WriteKind::Check, WriteKind::CheckPrefix(0), WriteKind::DeletePrefix]);
            RegisterRequest::write([other, Write::delete_prefix(key)])
        }
        _ => {
            let long = Write::put(arguments.text(), vec![7; arguments.one_of(&[0, 2_000])]);
            RegisterRequest::write(
                [Write::delete(key), long.expect(Expect::Nothing)]
                    .into_iter()
                    .take(arguments.one_of(&[0, 1, 2])),
            )
        }
    };

    let version = Version { epoch: arguments.number(u64::MAX), number: arguments.number(u64::MAX) };
    let request =
        request.expect(arguments.one_of(&[Expect::Anything, Expect::Nothing, Expect::Version(version)]));
    if arguments.flag() {
        request.fenced(Fence::lock(&arguments.text(), arguments.number(u64::MAX)))
    } else {
        request
    }
}

fn name_voters(arguments: &mut Arguments<'_>) -> Command {
    let name = arguments.text();
    Command::NameVoters(quorum::Voters::with_ids(arguments.ids().into_iter().map(|id| (id, name.clone()))))
}

/// Builds a command that releases a shard. For an owned shard it uses the real token, which a fuzzer would
/// not guess.
fn release_shard(arguments: &mut Arguments<'_>, node: &Node) -> Command {
    let set = arguments.text();
    let shard = arguments.number(u16::MAX);
    let token = node.shards(&set).and_then(|shards| shards.final_token(shard, node.now()));
    Command::ReleaseShard { set, shard, token: token.unwrap_or(u64::MAX) }
}

#[cfg(test)]
mod tests {
    mod apps;

    use super::*;

    fn decode(bytes: &[u8], node: &Node) -> Option<Command> {
        command(&mut Arguments(Choices::new(bytes)), node)
    }

    #[test]
    fn fuzzer_can_generate_every_command() {
        let voters = Voters::small();
        let name = |command| format!("{command:?}").chars().take_while(char::is_ascii_alphanumeric).collect();
        let generated: Vec<String> =
            (0..COMMAND_CODE_COUNT).filter_map(|code| decode(&[code], &voters.nodes[0])).map(name).collect();

        // Read the variant names from serde's error message, because this crate cannot match `Command`
        // exhaustively.
        let error =
            serde_json::from_str::<Command>("\"?\"").expect_err("no command has this name").to_string();
        let variants: Vec<&str> = error.split('`').skip(3).step_by(2).collect();
        assert_eq!(generated, variants);
    }

    /// The inputs in `fuzz/regressions/commands` must keep decoding to the same commands.
    #[test]
    fn stored_fuzz_inputs_still_decode_to_the_same_commands() {
        let node = &Voters::small().nodes[0];
        assert_eq!(decode(&[1, 4], node), Some(Command::Leave { within: Duration::MAX }));
        assert_eq!(decode(&[25, 6, 8], node), Some(Command::ListLocks { from: "x".repeat(256), skip: 1 }));
    }
}
