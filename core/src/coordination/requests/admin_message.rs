//! The payloads of administrative requests and of their responses (`bruit::guides::wire_format`).

use alloc::string::String;
use alloc::vec::Vec;

use super::message::truncate;
use crate::api::admin::{AdminError, AdminOp, AdminResponse, RegisterReport, RegisterUsage};
use crate::api::error::{DecodeError, Rejected};
use crate::api::register::{History, Recovery, ReplicaStatus};
use crate::api::request::RequestFailure;
use crate::api::roster::{Roster, RosterChange, RosterVersion};
use crate::api::status::Tally;
use crate::base::id::{NodeId, Version};
use crate::wire::{Put as _, Reader};

/// The longest explanation. It keeps a refusal within one datagram.
const MESSAGE_BYTES_MAX: usize = 900;

/// The reasons without a value that a refusal can name. The code of a reason is its index, so only append.
const PLAIN_REASONS: [Rejected; 15] = [
    Rejected::NotLeader,
    Rejected::NoRoster,
    Rejected::RosterOutdated,
    Rejected::RosterFinal,
    Rejected::TooFewVoters,
    Rejected::SeveralVotersChanged,
    Rejected::RosterUncommitted,
    Rejected::AwaitingVoters,
    Rejected::LastVoter,
    Rejected::NoLeases,
    Rejected::RecoveryNeedsLeader,
    Rejected::RecoveryNotNeeded,
    Rejected::NothingToRecover,
    Rejected::RecoveryAmbiguous,
    Rejected::InactiveDomain,
];

/// The reasons that name a member. Their codes start at [`FIRST_MEMBER_REASON`].
const MEMBER_REASONS: [fn(NodeId) -> Rejected; 6] = [
    Rejected::UnknownMember,
    Rejected::ChangesQuorum,
    Rejected::OtherRoster,
    Rejected::GaveUpVote,
    Rejected::CannotVote,
    Rejected::VoterAlive,
];
const FIRST_MEMBER_REASON: u8 = 128;
const UNVERIFIED_ROSTER: u8 = 254;
const OTHER_REASON: u8 = 255;

const HAS_VERSION: u8 = 1;
const IS_ADMITTED: u8 = 2;
const HAS_DISK: u8 = 4;
const IS_FOREIGN: u8 = 8;
const HAS_HISTORY: u8 = 16;

/// Encodes an operation.
///
/// # Errors
/// Fails if the operation contains an invalid roster or entry, which has no encoding.
pub(crate) fn encode_op(op: &AdminOp) -> Result<Vec<u8>, Rejected> {
    let roster = |roster: Roster| {
        Roster::default()
            .with_change(RosterChange::Replace(roster), NodeId::NOBODY)
            .map(|roster| roster.bytes())
    };
    let id = |id: &NodeId| id.0.to_le_bytes().to_vec();

    let (code, body) = match op {
        AdminOp::ChangeRoster(RosterChange::Replace(next)) => (0, roster(next.clone())?),
        AdminOp::ChangeRoster(RosterChange::Force(next)) => (1, roster(next.clone())?),
        AdminOp::ChangeRoster(RosterChange::Add { id, seat }) => {
            let mut only = Roster::default();
            only.nodes.insert(*id, seat.clone());
            (2, roster(only)?)
        }
        AdminOp::ChangeRoster(RosterChange::Remove(node)) => (3, id(node)),
        AdminOp::ChangeRoster(RosterChange::SetActive { domain, active: false }) => {
            (4, domain.clone().into())
        }
        AdminOp::ChangeRoster(RosterChange::SetActive { domain, active: true }) => (5, domain.clone().into()),
        AdminOp::ChangeRoster(RosterChange::Move { domain }) => (6, domain.clone().into()),
        AdminOp::AddVoter(member) => (7, id(member)),
        AdminOp::RemoveVoter(node) => (8, id(node)),
        AdminOp::RegisterStatus => (9, Vec::new()),
        AdminOp::RegisterUsage => (16, Vec::new()),
        AdminOp::RecoverRegisters(Recovery::Latest) => (10, Vec::new()),
        AdminOp::RecoverRegisters(Recovery::From(member)) => (11, id(member)),
        AdminOp::RecoverRegisters(Recovery::Empty) => (12, Vec::new()),
        AdminOp::CheckStop(None) => (13, Vec::new()),
        AdminOp::CheckStop(Some(member)) => (14, id(member)),
        AdminOp::RecoverMajority(survivors) => {
            let mut body = Vec::new();
            body.put_varint(survivors.len() as u64);
            body.extend(survivors.iter().flat_map(id));
            (15, body)
        }
    };
    Ok([&[code][..], &body].concat())
}

/// Decodes an operation.
///
/// # Errors
/// Fails if the bytes are invalid, or come from a later release that has further operations.
pub(crate) fn decode_op(bytes: &[u8]) -> Result<AdminOp, DecodeError> {
    let mut reader = Reader::new(bytes);
    let change = AdminOp::ChangeRoster;

    let op = match reader.u8()? {
        0 => change(RosterChange::Replace(Roster::read(reader.rest())?)),
        1 => change(RosterChange::Force(Roster::read(reader.rest())?)),
        2 => {
            let (id, seat) =
                Roster::read(reader.rest())?.nodes.pop_first().ok_or(DecodeError::Invalid("entry"))?;
            change(RosterChange::Add { id, seat })
        }
        3 => change(RosterChange::Remove(NodeId(reader.u64()?))),
        code @ (4 | 5) => change(RosterChange::SetActive { domain: text(&mut reader), active: code == 5 }),
        6 => change(RosterChange::Move { domain: text(&mut reader) }),
        7 => AdminOp::AddVoter(NodeId(reader.u64()?)),
        8 => AdminOp::RemoveVoter(NodeId(reader.u64()?)),
        9 => AdminOp::RegisterStatus,
        16 => AdminOp::RegisterUsage,
        10 => AdminOp::RecoverRegisters(Recovery::Latest),
        11 => AdminOp::RecoverRegisters(Recovery::From(NodeId(reader.u64()?))),
        12 => AdminOp::RecoverRegisters(Recovery::Empty),
        13 => AdminOp::CheckStop(None),
        14 => AdminOp::CheckStop(Some(NodeId(reader.u64()?))),
        15 => AdminOp::RecoverMajority(list(&mut reader, |reader| reader.u64().map(NodeId))?),
        _ => return Err(DecodeError::Invalid("operation")),
    };

    // Further bytes could be a condition that this release would ignore.
    if reader.remaining() == 0 { Ok(op) } else { Err(DecodeError::Invalid("operation")) }
}

pub(crate) fn encode_result(result: Result<AdminResponse, AdminError>) -> Vec<u8> {
    let mut out = Vec::new();
    match result {
        Ok(AdminResponse::Roster(version)) => {
            out.put_u8(0);
            out.put_u32(version.bits());
        }
        Ok(AdminResponse::Registers(report)) => {
            out.put_u8(1);
            put_report(report, &mut out);
        }
        Ok(AdminResponse::Recovered { keys }) => {
            out.put_u8(2);
            out.put_varint(keys as u64);
        }
        Err(AdminError::Refused { reason, message }) => {
            let (code, value) = reason.as_ref().and_then(reason_code).unwrap_or((OTHER_REASON, 0));
            out.put(&[3, code]);
            out.put_u64(value);
            put_message(message, &mut out);
        }
        Err(AdminError::Unavailable(message)) => {
            out.put_u8(4);
            put_message(message, &mut out);
        }
        Err(AdminError::Unknown) => out.put_u8(5),
        Ok(AdminResponse::SafeToStop { warnings }) => {
            out.put_u8(6);
            put_message(warnings.join("\n"), &mut out);
        }
        Ok(AdminResponse::RegisterUsage(RegisterUsage { keys, bytes, quota_bytes })) => {
            out.put_u8(7);
            for number in [keys, bytes, quota_bytes] {
                out.put_varint(number as u64);
            }
        }
    }
    out
}

/// Converts the result of a request. A response that cannot be decoded promises nothing.
pub(super) fn result_of(result: Result<Vec<u8>, RequestFailure>) -> Result<AdminResponse, AdminError> {
    match result {
        Ok(response) => read_result(&mut Reader::new(&response)).unwrap_or(Err(AdminError::Unknown)),
        Err(RequestFailure::Rejected(rejected)) => Err(rejected.into()),
        Err(RequestFailure::Unavailable | RequestFailure::Overloaded) => Err(AdminError::Unavailable(
            "command not run: the leader or the named member is unreachable or busy; check that it runs, and retry"
                .into(),
        )),
        Err(RequestFailure::Failed(_) | RequestFailure::Unknown) => Err(AdminError::Unknown),
    }
}

fn read_result(reader: &mut Reader<'_>) -> Result<Result<AdminResponse, AdminError>, DecodeError> {
    Ok(match reader.u8()? {
        0 => Ok(AdminResponse::Roster(RosterVersion(reader.u32()?))),
        1 => Ok(AdminResponse::Registers(read_report(reader)?)),
        2 => Ok(AdminResponse::Recovered { keys: count(reader)? }),
        3 => {
            Err(AdminError::Refused { reason: reason_of(reader.u8()?, reader.u64()?), message: text(reader) })
        }
        4 => Err(AdminError::Unavailable(text(reader))),
        6 => Ok(AdminResponse::SafeToStop { warnings: text(reader).lines().map(String::from).collect() }),
        7 => {
            let (keys, bytes) = (count(reader)?, count(reader)?);
            Ok(AdminResponse::RegisterUsage(RegisterUsage { keys, bytes, quota_bytes: count(reader)? }))
        }
        _ => Err(AdminError::Unknown),
    })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other reasons carry no value, or have no code")]
fn reason_code(reason: &Rejected) -> Option<(u8, u64)> {
    let value = match reason {
        Rejected::RosterUnverified(tally) => u64::from(tally.up) << 32 | u64::from(tally.voters),
        Rejected::UnknownMember(id)
        | Rejected::ChangesQuorum(id)
        | Rejected::OtherRoster(id)
        | Rejected::CannotVote(id)
        | Rejected::VoterAlive(id)
        | Rejected::GaveUpVote(id) => id.0,
        _ => 0,
    };
    (0..OTHER_REASON).find(|code| reason_of(*code, value).as_ref() == Some(reason)).map(|code| (code, value))
}

fn reason_of(code: u8, value: u64) -> Option<Rejected> {
    if code == UNVERIFIED_ROSTER {
        let up = u32::try_from(value >> 32).ok()?;
        let voters = u32::try_from(value & u64::from(u32::MAX)).ok()?;
        return Some(Rejected::RosterUnverified(Tally { up, voters }));
    }

    match code.checked_sub(FIRST_MEMBER_REASON) {
        Some(index) => MEMBER_REASONS.get(usize::from(index)).map(|reason| reason(NodeId(value))),
        None => PLAIN_REASONS.get(usize::from(code)).cloned(),
    }
}

fn put_report(report: RegisterReport, out: &mut Vec<u8>) {
    out.put_u64(report.member.0);
    out.put_varint(report.keys as u64);

    out.put_varint(report.replicas.len() as u64);
    for replica in &report.replicas {
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        out.put_u64(replica.id.0);
        out.put_u8(
            flag(replica.version.is_some(), HAS_VERSION)
                | flag(replica.is_admitted, IS_ADMITTED)
                | flag(replica.has_disk, HAS_DISK)
                | flag(replica.is_foreign, IS_FOREIGN)
                | flag(replica.history.is_some(), HAS_HISTORY),
        );
        out.put_u64s(replica.version.map_or([0; 2], |version| [version.epoch, version.number]));
        out.put_u32(replica.history.unwrap_or(0));
    }

    out.put_varint(report.histories.len() as u64);
    for history in &report.histories {
        out.put_u32(history.id);
        out.put_u64s([history.version.epoch, history.version.number]);
        out.put_varint(history.holders.len() as u64);
        for holder in &history.holders {
            out.put_u64(holder.0);
        }
    }

    put_message(report.problem.unwrap_or_default(), out);
}

fn read_report(reader: &mut Reader<'_>) -> Result<RegisterReport, DecodeError> {
    let member = NodeId(reader.u64()?);
    let keys = count(reader)?;

    let replicas = list(reader, |reader| {
        let id = NodeId(reader.u64()?);
        let flags = reader.u8()?;
        let has = |flag| flags & flag != 0;
        Ok(ReplicaStatus {
            id,
            version: has(HAS_VERSION).then_some(version(reader)?),
            is_admitted: has(IS_ADMITTED),
            has_disk: has(HAS_DISK),
            is_foreign: has(IS_FOREIGN),
            history: has(HAS_HISTORY).then_some(reader.u32()?),
        })
    })?;

    let histories = list(reader, |reader| {
        let id = reader.u32()?;
        let version = version(reader)?;
        Ok(History { id, version, holders: list(reader, |reader| reader.u64().map(NodeId))? })
    })?;

    let problem = Some(text(reader)).filter(|text| !text.is_empty());
    Ok(RegisterReport { member, keys, replicas, histories, problem })
}

/// Reads a count and that many items. Each item consumes bytes, so a false count allocates nothing.
fn list<T>(
    reader: &mut Reader<'_>,
    item: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut items = Vec::new();
    for _ in 0..reader.varint()? {
        items.push(item(reader)?);
    }
    Ok(items)
}

fn count(reader: &mut Reader<'_>) -> Result<usize, DecodeError> {
    reader.varint().map(|count| usize::try_from(count).unwrap_or(usize::MAX))
}

fn version(reader: &mut Reader<'_>) -> Result<Version, DecodeError> {
    reader.u64s().map(|[epoch, number]| Version { epoch, number })
}

fn put_message(mut message: String, out: &mut Vec<u8>) {
    truncate(&mut message, MESSAGE_BYTES_MAX);
    out.put(message.as_bytes());
}

fn text(reader: &mut Reader<'_>) -> String {
    String::from_utf8_lossy(reader.rest()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::roster::Seat;

    const ID: NodeId = NodeId(0x0201);
    const VERSION: Version = Version { epoch: 3, number: 4 };

    #[test]
    fn operations_keep_their_codes() {
        let roster = Roster::of_voters(["a", "b"]);
        let ops = [
            AdminOp::ChangeRoster(RosterChange::Replace(roster.clone())),
            AdminOp::ChangeRoster(RosterChange::Force(roster)),
            AdminOp::ChangeRoster(RosterChange::Add { id: ID, seat: Seat::new("c").domain("east") }),
            AdminOp::ChangeRoster(RosterChange::Remove(ID)),
            AdminOp::ChangeRoster(RosterChange::SetActive { domain: "east".into(), active: false }),
            AdminOp::ChangeRoster(RosterChange::SetActive { domain: "east".into(), active: true }),
            AdminOp::ChangeRoster(RosterChange::Move { domain: "east".into() }),
            AdminOp::AddVoter(ID),
            AdminOp::RemoveVoter(ID),
            AdminOp::RegisterStatus,
            AdminOp::RecoverRegisters(Recovery::Latest),
            AdminOp::RecoverRegisters(Recovery::From(ID)),
            AdminOp::RecoverRegisters(Recovery::Empty),
            AdminOp::CheckStop(None),
            AdminOp::CheckStop(Some(ID)),
            AdminOp::RecoverMajority(vec![ID, NodeId(9)]),
            AdminOp::RegisterUsage,
        ];

        for (code, op) in (0..).zip(ops) {
            let bytes = encode_op(&op).expect("the operation is valid");
            assert_eq!((bytes[0], decode_op(&bytes)), (code, Ok(op)));
        }
        assert_eq!(encode_op(&AdminOp::AddVoter(ID)), Ok(vec![7, 1, 2, 0, 0, 0, 0, 0, 0]));
    }

    #[test]
    fn operation_of_a_later_release_is_not_guessed() {
        assert!(decode_op(&[17]).is_err() && decode_op(&[10, 0]).is_err());
    }

    #[test]
    fn results_survive_their_encoding() {
        let replica = ReplicaStatus {
            id: ID,
            version: Some(VERSION),
            is_admitted: false,
            has_disk: true,
            is_foreign: true,
            history: Some(0),
        };
        let report = RegisterReport {
            member: ID,
            keys: 300,
            replicas: vec![replica, ReplicaStatus { version: None, history: None, ..replica }],
            histories: vec![History { id: 7, version: VERSION, holders: vec![ID, NodeId(9)] }],
            problem: Some("two histories".into()),
        };
        let responses = [
            AdminResponse::Roster(RosterVersion(77)),
            AdminResponse::Registers(report),
            AdminResponse::Recovered { keys: 5 },
            AdminResponse::RegisterUsage(RegisterUsage { keys: 1, bytes: 300, quota_bytes: 4 << 20 }),
            AdminResponse::SafeToStop { warnings: Vec::new() },
            AdminResponse::SafeToStop { warnings: vec!["one".into(), "two".into()] },
        ];
        let reasons = PLAIN_REASONS.into_iter().chain(MEMBER_REASONS.map(|reason| reason(ID)));
        let reasons = reasons.chain([Rejected::RosterUnverified(Tally { up: 1, voters: 3 })]);
        let errors =
            reasons.map(AdminError::from).chain([AdminError::Unavailable("no".into()), AdminError::Unknown]);

        for result in responses.into_iter().map(Ok).chain(errors.map(Err)) {
            assert_eq!(result_of(Ok(encode_result(result.clone()))), result);
        }
    }

    #[test]
    fn reason_without_a_code_keeps_its_message() {
        let message = alloc::format!("{}", Rejected::DomainsUnused);
        let result = result_of(Ok(encode_result(Err(Rejected::DomainsUnused.into()))));
        assert_eq!(result, Err(AdminError::Refused { reason: None, message }));
    }

    #[test]
    fn unreadable_response_has_an_unknown_outcome() {
        for bytes in [&[][..], &[0], &[3], &[99]] {
            assert_eq!(result_of(Ok(bytes.into())), Err(AdminError::Unknown));
        }
    }
}
