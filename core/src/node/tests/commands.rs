//! No command makes a node panic, regardless of its arguments.

use core::time::Duration;
use std::string::{String, ToString};
use std::vec::Vec;
use std::{format, vec};

use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};

use crate::api::action::Action;
use crate::api::command::{Admission, Broadcast, Command, Query, Write};
use crate::api::config::{Config, ElectionMode};
use crate::api::discovery::Discovery;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::api::reply::Reply;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::{
    KEY_BYTES_MAX, META_BYTES_MAX, NAME_BYTES_MAX, QUERY_BYTES_MAX, QUERY_TIME_MAX, SEEDS_MAX, TAG_BYTES_MAX,
    WRITE_BYTES_MAX, ZONE_BYTES_MAX,
};
use crate::coordination::admin::{AdminOp, AdminRequest};
use crate::coordination::registers::{Fence, Recovery, RegisterRequest};
use crate::coordination::requests::{RequestId, RequestReply, ShardRequest};
use crate::coordination::shards::ShardSet;
use crate::membership::quorum::{NodeStatus, Roster, RosterChange, Seat, Voters};
use crate::tests::lan::{Lan, addr};

/// The size of each kind of argument.
#[derive(Clone, Copy, Debug)]
struct ArgumentSizes {
    name: usize,
    payload: usize,
    items: usize,
    number: u64,
    time: Duration,
}

const ZERO_SIZES: ArgumentSizes =
    ArgumentSizes { name: 0, payload: 0, items: 0, number: 0, time: Duration::ZERO };
const ORDINARY_SIZES: ArgumentSizes =
    ArgumentSizes { name: 1, payload: 1, items: 1, number: 2, time: Duration::from_secs(3) };
const MAXIMAL_SIZES: ArgumentSizes = ArgumentSizes {
    name: KEY_BYTES_MAX,
    payload: META_BYTES_MAX,
    items: SEEDS_MAX,
    number: u64::MAX,
    time: Duration::MAX,
};
const EXCESSIVE_SIZES: ArgumentSizes = ArgumentSizes {
    name: KEY_BYTES_MAX + 1,
    payload: WRITE_BYTES_MAX + 1,
    items: SEEDS_MAX * 2,
    number: u64::MAX,
    time: Duration::MAX,
};

/// Returns test cases that each set one kind of argument to a boundary size. The other arguments stay valid,
/// so that their rejection cannot hide a bug.
fn all_sizes() -> Vec<ArgumentSizes> {
    let around = |limits: &'static [usize]| limits.iter().flat_map(|&limit| [limit, limit + 1]).chain([0]);
    let names = around(&[ZONE_BYTES_MAX, NAME_BYTES_MAX, TAG_BYTES_MAX, KEY_BYTES_MAX]);
    let payloads = around(&[META_BYTES_MAX, QUERY_BYTES_MAX, WRITE_BYTES_MAX]);
    let times = [Duration::ZERO, QUERY_TIME_MAX, Duration::from_nanos(u64::MAX), Duration::MAX];

    let mut all = vec![ORDINARY_SIZES];
    all.extend(names.map(|name| ArgumentSizes { name, ..ORDINARY_SIZES }));
    all.extend(payloads.map(|payload| ArgumentSizes { payload, ..ORDINARY_SIZES }));
    all.extend(around(&[SEEDS_MAX]).map(|items| ArgumentSizes { items, ..ORDINARY_SIZES }));
    all.extend([0, u64::MAX].map(|number| ArgumentSizes { number, ..ORDINARY_SIZES }));
    all.extend(times.map(|time| ArgumentSizes { time, ..ORDINARY_SIZES }));
    all
}

/// Returns every command, in the order of declaration.
fn commands(sizes: ArgumentSizes, open_query: MessageId) -> Vec<Command> {
    let ArgumentSizes { number, time, .. } = sizes;
    let id = NodeId(number);
    let request_id = RequestId { sender: id, boot: number, number };
    let int = u32::try_from(number).unwrap_or(u32::MAX);
    let short = u16::try_from(number).unwrap_or(u16::MAX);
    let name = || "x".repeat(sizes.name);
    let payload = || vec![7; sizes.payload];
    let ids = || (1..).take(sizes.items).map(NodeId);
    let addrs = || ids().map(|id| addr(id.0)).collect();
    let writes = || vec![Write::put(name(), payload()).ttl(time); sizes.items];
    let query = || Query::new(name(), payload()).within(time);
    let add = || RosterChange::Add { id, seat: Seat::new(name()).domain(name()) };
    let shards = ShardSet::new(name(), 4).weight(short).min_members(int).moves_max(int);

    vec![
        Command::Join { seeds: addrs() },
        Command::Leave { within: time },
        Command::SetMeta(payload()),
        Command::SetTags(ids().map(|id| (id.0.to_string(), name())).collect()),
        Command::SetAddr(addr(number.min(255))),
        Command::Ping { id, addr: addr(number.min(255)) },
        Command::AddPeer(addr(number.min(255))),
        Command::SetPeers(addrs()),
        Command::RemovePeer(id),
        Command::Broadcast(Broadcast::new(name(), payload()).report(time)),
        Command::Write(writes()),
        Command::ChangeRoster(add()),
        Command::GiveUpVote,
        Command::SetStatus { id, status: NodeStatus::Down },
        Command::SetPriority(int),
        Command::Resign,
        Command::Stand,
        Command::Admit { id, admission: Admission::Veto },
        Command::SetKeyring("unsealed".parse().expect("a key file")),
        Command::Kv(writes()),
        Command::Query(query()),
        Command::Respond { query: open_query, response: Reply::Payload(payload()) },
        Command::ExpectMembers { within: time },
        Command::Lock(name()),
        Command::Unlock(name()),
        Command::ListLocks { from: name(), skip: int },
        Command::NameVoters(Voters::with_ids(ids().map(|id| (id, name())))),
        Command::Discovery(Discovery::Found(addrs())),
        Command::LockFor { name: name(), ttl: time },
        Command::NewCluster,
        Command::WriteIfChanged(writes()),
        Command::KvIfChanged(writes()),
        Command::QueryTo { members: ids().collect(), query: query() },
        Command::OpenShards(shards.rebalance_after(time).release_within(time)),
        Command::ReleaseShard { set: name(), shard: short, token: number },
        Command::CloseShards(name()),
        Command::SetWallClock { nanos: number },
        Command::LeavePermanently { within: time },
        Command::CancelQuery(MessageId { origin: id, epoch: number, seq: number }),
        Command::Register(RegisterRequest::put(name(), vec![0; sizes.payload]).fenced(Fence::leader(number))),
        Command::RecoverRegisters(Recovery::From(id)),
        Command::PersistBeforeStop,
        Command::ChangeRosterChecked(add()),
        Command::KeepVote,
        Command::Request(ShardRequest::new(name(), name(), payload()).within(time)),
        Command::CancelRequest(request_id),
        Command::TakeRequest { set: name(), shard: short, token: number },
        Command::AnswerRequest { id: request_id, reply: RequestReply::Response(payload()) },
        Command::PredecessorEnded { boot: number, stopped_for: time },
        Command::Administer(AdminRequest::new(AdminOp::ChangeRoster(add())).within(time)),
        Command::AbandonShard { set: name(), shard: short, token: number },
        Command::LockAsStandby(name()),
        Command::RegisterWithin { request: RegisterRequest::get(name()), within: time },
        Command::SendDatagram { to: NodeId(2), port: short, bytes: payload() },
        Command::FlushKv,
        Command::DeclareAddress([10, 0, 0, 1].into()),
        Command::WatchRegisters(name()),
        Command::UnwatchRegisters(name()),
        Command::FlushMap,
        Command::AnnounceRetry { key: name(), after: Duration::ZERO },
    ]
}

/// Returns whether a node must reject the command if its arguments are oversized.
const fn has_limits(command: &Command) -> bool {
    match command {
        Command::Join { .. }
        | Command::SetMeta(_)
        | Command::SetTags(_)
        | Command::SetPeers(_)
        | Command::Broadcast(_)
        | Command::Write(_)
        | Command::ChangeRoster(_)
        | Command::ChangeRosterChecked(_)
        | Command::Kv(_)
        | Command::Query(_)
        | Command::Respond { .. }
        | Command::Lock(_)
        | Command::ListLocks { .. }
        | Command::NameVoters(_)
        | Command::LockFor { .. }
        | Command::WriteIfChanged(_)
        | Command::KvIfChanged(_)
        | Command::QueryTo { .. }
        | Command::Register(_)
        | Command::WatchRegisters(_)
        | Command::Request(_)
        | Command::Administer(_)
        | Command::LockAsStandby(_)
        | Command::SendDatagram { .. }
        | Command::RegisterWithin { .. }
        | Command::OpenShards(_) => true,
        Command::Leave { .. }
        | Command::LeavePermanently { .. }
        | Command::CancelQuery(_)
        | Command::RecoverRegisters(_)
        | Command::SetAddr(_)
        | Command::Ping { .. }
        | Command::AddPeer(_)
        | Command::RemovePeer(_)
        | Command::GiveUpVote
        | Command::KeepVote
        | Command::CancelRequest(_)
        | Command::TakeRequest { .. }
        | Command::AnswerRequest { .. }
        | Command::SetStatus { .. }
        | Command::SetPriority(_)
        | Command::Resign
        | Command::Stand
        | Command::Admit { .. }
        | Command::SetKeyring(_)
        | Command::ExpectMembers { .. }
        | Command::Unlock(_)
        | Command::Discovery(_)
        | Command::NewCluster
        | Command::FlushKv
        | Command::FlushMap
        | Command::UnwatchRegisters(_)
        | Command::AnnounceRetry { .. }
        | Command::DeclareAddress(_)
        | Command::PredecessorEnded { .. }
        | Command::PersistBeforeStop
        | Command::SetWallClock { .. }
        | Command::ReleaseShard { .. }
        | Command::AbandonShard { .. }
        | Command::CloseShards(_) => false,
    }
}

/// Returns a leader and a follower with keys, a contended lock and shards, and the id of an open query.
fn cluster() -> (Lan, MessageId) {
    let mut config = Config::local("test");
    config.election.mode = ElectionMode::Lease;
    let mut lan = Lan::with(2, &config);
    lan.run(4_000);
    let roster = Roster { nodes: [(NodeId(1), Seat::voter("node-1"))].into(), ..Roster::default() };
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster)));
    lan.run(15_000);

    for id in [1, 2] {
        lan.command(id, Command::Kv(vec![Write::put("x", "v")]));
        lan.command(id, Command::Write(vec![Write::put("x", "v")]));
        lan.command(id, Command::Lock("x".into()));
        lan.command(id, Command::OpenShards(ShardSet::new("x", 4)));
    }
    lan.command(1, Command::Query(Query::new("x", "").within(QUERY_TIME_MAX)));
    lan.run(5_000);
    assert!(lan.nodes[&1].locks().token("x", lan.now).is_some());

    let query = |(_, notice): &(u64, Notice<'_>)| {
        if let Notice::Query { id, .. } = notice { Some(*id) } else { None }
    };
    let query = lan.notices.iter().find_map(query).expect("the query was delivered");
    (lan, query)
}

fn variant(command: &Command) -> String {
    format!("{command:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

#[test]
fn sample_commands_include_every_command_variant() {
    // The error for an unknown variant lists all variants.
    let error = Command::deserialize(StrDeserializer::<Error>::new("?")).expect_err("unknown").to_string();
    let variants: Vec<&str> = error.split('`').skip(3).step_by(2).collect();

    let query = MessageId { origin: NodeId(1), epoch: 1, seq: 1 };
    assert_eq!(commands(ZERO_SIZES, query).iter().map(variant).collect::<Vec<_>>(), variants);
}

#[test]
fn oversized_arguments_are_rejected() {
    let (lan, query) = cluster();
    for command in commands(EXCESSIVE_SIZES, query).into_iter().filter(has_limits) {
        let actions = lan.nodes[&1].clone().handle(Event::Command(command.clone()), lan.now);
        let is_rejected = actions.iter().any(|action| matches!(action, Action::Answer(Err(_))));
        assert!(is_rejected, "{} was accepted", variant(&command));
    }
}

#[test]
fn every_command_belongs_to_a_layer() {
    let (lan, query) = cluster();
    for command in commands(ORDINARY_SIZES, query) {
        let actions = lan.nodes[&1].clone().handle(Event::Command(command.clone()), lan.now);
        let is_unrouted = actions.contains(&Action::Answer(Err(crate::api::error::Rejected::MissingLayer)));
        assert!(!is_unrouted, "no layer handles {}", variant(&command));
    }
}

#[test]
fn no_command_panics_with_empty_maximal_or_oversized_arguments() {
    run_all_commands(&[ZERO_SIZES, MAXIMAL_SIZES, EXCESSIVE_SIZES]);
}

#[test]
#[ignore = "long"]
fn commands_do_not_panic_on_boundary_values() {
    run_all_commands(&all_sizes());
}

/// Gives each command to the leader and to the follower, each time in a fresh copy of the cluster.
fn run_all_commands(all_sizes: &[ArgumentSizes]) {
    let (lan, query) = cluster();
    let mut tested = Vec::new();

    for &sizes in all_sizes {
        for command in commands(sizes, query) {
            if tested.contains(&command) {
                continue;
            }

            for id in [1, 2] {
                let mut lan = lan.clone();
                lan.event(id, Event::Command(command.clone()));
                // A leave needs longer, because the node hands over its KV data only after releasing its
                // locks.
                lan.run(if matches!(command, Command::Leave { .. } | Command::LeavePermanently { .. }) {
                    3_000
                } else {
                    20
                });
                lan.nodes[&id].check();
            }
            tested.push(command);
        }
    }
}
