//! The digests of notices and commands: each enters the trace hash as one 64-bit word.

use bruit_core::registers::RegisterResponse;
use bruit_core::requests::RequestReply;
use bruit_core::{Command, MemberChange, MemberState, Notice, Reply};

use crate::base::{hash_bytes, mix};

/// Hashes a command's `Debug` text. Payloads can be long, so they are hashed as raw bytes.
pub(crate) fn command(command: &Command) -> u64 {
    if let Command::Broadcast(broadcast) = command {
        let options = format!("{} {:?} {:?}", broadcast.topic, broadcast.report, broadcast.first);
        return mix(hash_bytes(options.as_bytes()), hash_bytes(&broadcast.payload));
    }
    if let Command::Request(request) = command {
        return mix(hash_bytes(&request.key), hash_bytes(&request.payload));
    }
    if let Command::AnswerRequest { id, reply: RequestReply::Response(response) } = command {
        return mix(id.number, hash_bytes(response));
    }
    hash_bytes(format!("{command:?}").as_bytes())
}

/// Hashes a notice: frequent kinds by their fields, and rare kinds by their `Debug` text.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other notices are hashed as text")]
pub(crate) fn notice(notice: &Notice<'_>) -> u64 {
    match notice {
        Notice::Member { change, member } => {
            let incarnation = mix(member.incarnation.epoch, member.incarnation.counter.into());
            mix(mix(20 + change_code(*change), member.id.0), incarnation ^ state_code(member.state))
        }
        Notice::Joined { via } => mix(40, via.0),
        Notice::Reincarnated { incarnation } => mix(41 + incarnation.epoch, incarnation.counter.into()),
        Notice::NameHeld { boot, incarnation, .. } => mix(49 + incarnation.epoch, *boot),
        Notice::NameTaken { boot, incarnation, .. } => mix(50 + incarnation.epoch, *boot),
        Notice::IdentityConflict { other, stopped } => mix(42 + u64::from(*stopped), *other),
        Notice::Pong { ping, round_trip, .. } => mix(44 + ping.0, u64::from(round_trip.subsec_nanos())),
        Notice::Delivered { id, topic, payload, hops } => {
            let id_hash = mix(mix(45 + u64::from(*hops), id.origin.0), mix(id.epoch, id.seq));
            mix(id_hash, mix(hash_bytes(topic.as_bytes()), hash_bytes(payload)))
        }
        Notice::Response { query, from, reply } => {
            let id_hash = mix(mix(51 + from.0, query.origin.0), mix(query.epoch, query.seq));
            match reply {
                Reply::Payload(payload) => mix(id_hash, hash_bytes(payload)),
                Reply::Nothing => mix(id_hash, 0),
                Reply::Failed(reason) => mix(id_hash, !hash_bytes(reason.as_bytes())),
            }
        }
        Notice::Register { id, result: Ok(RegisterResponse::List(rows)) } => {
            rows.iter().fold(mix(52, id.0), |hash, (key, register)| {
                let version = mix(register.version.epoch, register.version.number);
                mix(mix(hash, version), mix(hash_bytes(key.as_bytes()), hash_bytes(&register.value)))
            })
        }
        Notice::RegistersChanged { result: Ok(rows), .. } => rows.iter().fold(55, |hash, (key, register)| {
            mix(mix(hash, register.version.number), hash_bytes(key.as_bytes()))
        }),
        Notice::RequestTaken(request) => mix(mix(53, request.id.number), hash_bytes(&request.payload)),
        Notice::RequestEnded { id, result: Ok(response) } => mix(mix(54, id.number), hash_bytes(response)),
        other => hash_bytes(format!("{other:?}").as_bytes()),
    }
}

fn change_code(change: MemberChange) -> u64 {
    match change {
        MemberChange::Up => 0,
        MemberChange::Updated => 1,
        MemberChange::Suspected => 2,
        MemberChange::Refuted => 3,
        MemberChange::Down => 4,
        MemberChange::Left => 5,
        MemberChange::Forgotten => 6,
        MemberChange::Restarted => 7,
        _ => 8,
    }
}

const fn state_code(state: MemberState) -> u64 {
    match state {
        MemberState::Alive => 0,
        MemberState::Suspect => 1 << 60,
        MemberState::Down => 2 << 60,
        MemberState::Left => 3 << 60,
    }
}
