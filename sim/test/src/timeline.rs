//! Timelines, with one line of text per trace event. A [`Timeline`] is a check that never fails.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a timeline shows only some of the many events and notices"
)]

use core::fmt;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::registers::{RegisterError, RegisterOp, RegisterRequest, RegisterResponse};
use bruit_core::shards::ShardChange;
use bruit_core::{Command, Expect, Member, MemberChange, Notice, Time, Write, WriteKind, wire};

use crate::base::Index;
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::network::{BRUIT_PORT, Fate};
use crate::process::Process;

/// The length of the longest text that a line quotes.
const QUOTED_MAX: usize = 40;

/// One line of a timeline.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Line {
    /// The global simulation time.
    #[serde(serialize_with = "nanos")]
    pub at: Time,
    /// The process that the event concerns, or `None` if it concerns all processes.
    pub node: Option<Index>,
    /// The kind of event, in one word.
    pub kind: &'static str,
    /// A description of the event.
    pub text: String,
}

fn nanos<S: serde::Serializer>(at: &Time, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(at.as_nanos())
}

impl Line {
    /// Returns whether the line describes the start of an injected fault.
    pub(crate) fn is_fault(&self) -> bool {
        let kinds =
            ["crash", "signal", "pause", "move", "clone", "cut", "disk", "limit", "clock", "network", "rare"];
        kinds.contains(&self.kind) && !self.is_repair()
    }

    /// Returns whether the line describes the end of an injected fault.
    pub(crate) fn is_repair(&self) -> bool {
        matches!(self.kind, "restart" | "resume" | "heal")
            || ["has a working disk", "runs at full speed"].iter().any(|text| self.text.starts_with(text))
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.to_string();
        let node = self.node.map(|node| node.to_string()).unwrap_or_default();
        write!(f, "{at:>10}  {node:<5} {}", self.text)
    }
}

/// The level of detail of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// Faults and membership changes.
    Verdicts,
    /// Everything in `Verdicts`, plus all notices, commands and command results.
    Notices,
    /// Everything in `Notices`, plus all datagrams.
    Datagrams,
}

/// Formats each trace event as a line, and passes the line to a sink.
pub struct Timeline<S> {
    detail: Detail,
    sink: S,
}

impl<S> fmt::Debug for Timeline<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeline").field("detail", &self.detail).finish_non_exhaustive()
    }
}

impl<S: FnMut(Line)> Timeline<S> {
    /// Creates a timeline with this level of detail that writes to `sink`.
    pub const fn new(detail: Detail, sink: S) -> Self {
        Self { detail, sink }
    }
}

impl<P: Process, S: FnMut(Line)> Check<Cluster<P>> for Timeline<S> {
    fn observe(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        if let Some((node, kind, text)) = line(event, self.detail) {
            (self.sink)(Line { at: cluster.now(), node, kind, text: bruit_core::text::escaped(&text) });
        }
        Ok(())
    }

    fn needs_routine(&self, _until: Time) -> bool {
        self.detail > Detail::Verdicts
    }
}

/// A line without its time: process, kind and text.
pub(crate) type Entry = (Option<Index>, &'static str, String);

#[doc(hidden)]
pub fn line(event: &Happening<'_>, detail: Detail) -> Option<Entry> {
    let entry = |node: Index, kind, text: String| Some((Some(node), kind, text));

    match event {
        Happening::Started { node } => entry(*node, "start", "starts".into()),
        Happening::Crashed { node } => entry(*node, "crash", "crashes".into()),
        Happening::Restarted { node, memory } => entry(*node, "restart", format!("restarts, {memory}")),
        Happening::Signalled { node } => entry(*node, "signal", "receives the shutdown signal".into()),
        Happening::Exited { node, was_killed: false } => entry(*node, "exit", "exits".into()),
        Happening::Exited { node, .. } => entry(*node, "exit", "is killed after its grace period".into()),
        Happening::Paused { node } => entry(*node, "pause", "is paused".into()),
        Happening::Resumed { node } => entry(*node, "resume", "is resumed".into()),
        Happening::Moved { node, addr } => entry(*node, "move", format!("moves to {addr}")),
        Happening::Cloned { node, id } => entry(*node, "clone", format!("starts as a duplicate of {id}")),
        Happening::CutMade { id, cut } => Some((None, "cut", format!("{id}: {cut}"))),
        Happening::Healed { id } => Some((None, "heal", format!("{id} heals"))),
        Happening::Saved { node } => entry(*node, "save", "is saved to a snapshot".into()),
        Happening::DiskChanged { node, fails: true } => entry(*node, "disk", "has a disk failure".into()),
        Happening::DiskChanged { node, fails: false } => {
            entry(*node, "disk", "has a working disk again".into())
        }
        Happening::DiskDelayed { node, delay } => {
            entry(*node, "disk", format!("has a disk delay of {}", crate::base::span::print(*delay)))
        }
        Happening::Limited { node, is_limited: true } => {
            entry(*node, "limit", "has a thin link or a slow CPU".into())
        }
        Happening::Limited { node, is_limited: false } => {
            entry(*node, "limit", "runs at full speed again".into())
        }
        Happening::ClockSet { node, clock } => entry(*node, "clock", format!("sets its clock: {clock:?}")),
        Happening::Forged { name, from, to, bytes, .. } if detail >= Detail::Datagrams => {
            entry(*name, "forge", format!("is spoofed from {from}, to {to}: {} bytes", bytes.len()))
        }
        Happening::NetworkChanged => Some((None, "network", "the network changes".into())),
        Happening::Notice { node, notice } => entry(*node, "notice", describe_notice(notice, detail)?),
        Happening::Noted { node, text } => entry(*node, "note", format!("notes: {text}")),
        Happening::Injected { node, result } => entry(*node, "rare", format!("gets {result}")),
        Happening::Requested { node, number } => {
            entry(*node, "request", format!("receives request {number}"))
        }
        Happening::Command { node, command } if detail >= Detail::Notices => {
            entry(*node, "command", format!("receives command: {}", describe_command(command)))
        }
        Happening::RegisterRequested { node, request } => (detail >= Detail::Notices)
            .then(|| (Some(*node), "command", format!("submits {}", describe_register_request(request)))),
        Happening::Answered { node, answer } if detail >= Detail::Notices => {
            entry(*node, "answer", format!("returns {answer:?}"))
        }
        Happening::Sent { from, to, port: BRUIT_PORT, bytes, fate } if detail >= Detail::Datagrams => {
            entry(*from, "send", format!("-> {to} {} {}", describe_datagram(bytes), describe_fate(fate)))
        }
        Happening::Delivered { from, to, port: BRUIT_PORT, bytes, .. } if detail >= Detail::Datagrams => {
            entry(*to, "receive", format!("<- {from} {}", describe_datagram(bytes)))
        }
        Happening::Lost { from, to: Some(to), reason, .. } if detail >= Detail::Datagrams => {
            entry(*to, "lose", format!("<- {from} lost: {reason}"))
        }
        Happening::Replayed { to, bytes } if detail >= Detail::Datagrams => {
            entry(*to, "replay", format!("receives a replay of {}", describe_datagram(bytes)))
        }
        Happening::Command { .. }
        | Happening::Answered { .. }
        | Happening::Sent { .. }
        | Happening::Forged { .. }
        | Happening::Delivered { .. }
        | Happening::Lost { .. }
        | Happening::Storing { .. }
        | Happening::Durable { .. }
        | Happening::Ticked { .. }
        | Happening::Handled { .. }
        | Happening::Encrypted { .. }
        | Happening::Replayed { .. } => None,
    }
}

fn describe_datagram(bytes: &[u8]) -> String {
    wire::describe(bytes).map_or_else(|error| format!("({error})"), |datagram| datagram.to_string())
}

fn describe_fate(fate: &Fate) -> String {
    match fate {
        Fate::Dropped(reason) => format!("(lost: {reason})"),
        Fate::Group { carried, dropped } => format!("(to {carried} of {})", carried + dropped),
        Fate::Carried { arrives, copies, damaged } => {
            let copies = if *copies > 1 { ", duplicated" } else { "" };
            let damaged = if *damaged { ", corrupted" } else { "" };
            format!("(arrives {arrives}{copies}{damaged})")
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "every other notice has a text")]
fn describe_notice(notice: &Notice<'_>, detail: Detail) -> Option<String> {
    match notice {
        Notice::Member {
            change: MemberChange::Up | MemberChange::Updated | MemberChange::Restarted, ..
        } if detail < Detail::Notices => None,
        Notice::Member { change, member } => Some(describe_change(*change, member)),
        Notice::Joined { via } => (detail >= Detail::Notices).then(|| format!("has joined through {via}")),
        Notice::SeedSilent { addr, tries } => {
            Some(format!("has no response from seed {addr} after {tries} tries"))
        }
        Notice::Reincarnated { incarnation } => {
            (detail >= Detail::Notices).then(|| format!("moves to incarnation {incarnation}"))
        }
        Notice::Delivered { id, topic, payload, hops } => (detail >= Detail::Notices)
            .then(|| format!("delivers {id}{}, after {hops} hops", describe_payload(topic, payload))),
        Notice::Lost { origin, epoch, first, last } => {
            Some(format!("reports {origin}:{epoch}:{first}..{last} as lost"))
        }
        Notice::Pushed { id, acked, contacted } => (detail >= Detail::Notices)
            .then(|| format!("has pushed {id}: {acked} of {contacted} received it from this member")),
        Notice::Report { id, reached } => {
            (detail >= Detail::Notices).then(|| format!("reports the progress of {id}: {reached:?}"))
        }
        Notice::Departed { acknowledged: true, .. } => Some("has left".into()),
        Notice::Departed { .. } => Some("has left without an acknowledgement".into()),
        Notice::Unreached { id, addr, .. } => Some(format!("cannot reach {id} at {addr}")),
        Notice::ReachedAgain { id, addr } => Some(format!("reaches {id} at {addr} again")),
        Notice::NotReachedBy { id } => Some(format!("reports that {id} cannot reach it")),
        Notice::Query { id, name, .. } => (detail >= Detail::Notices)
            .then(|| format!("receives query {name:?} from {}, as {id}", id.origin)),
        Notice::Response { query, from, .. } => {
            (detail >= Detail::Notices).then(|| format!("receives the response of {from} to {query}"))
        }
        Notice::QueryEnded { query, silent, unable } => (detail >= Detail::Notices)
            .then(|| format!("completes {query}: {} silent, {} unable", silent.len(), unable.len())),
        Notice::StoreChanged => (detail >= Detail::Notices).then(|| "sees a member map change".into()),
        Notice::Lock { name, state: LockState::Held { token } } => {
            Some(format!("holds the lock {name:?}, with token {token}"))
        }
        Notice::Lock { name, state: LockState::Waiting { holder: Some(holder) } } => {
            Some(format!("waits for the lock {name:?}, which {holder} holds"))
        }
        Notice::Lock { name, state: LockState::Waiting { holder: None } } => {
            (detail >= Detail::Notices).then(|| format!("waits for the lock {name:?}"))
        }
        Notice::Lock { name, state: LockState::Lost { .. } } => Some(format!("has lost the lock {name:?}")),
        Notice::Shard { set, shard, change } => Some(match change {
            ShardChange::Gained { token } => format!("gains shard {shard} of {set:?}, with token {token}"),
            ShardChange::Release { .. } => format!("must release shard {shard} of {set:?}"),
            ShardChange::Lost { .. } | _ => format!("has lost shard {shard} of {set:?}"),
        }),
        Notice::Shards { set, state } => Some(format!("shard set {set:?}: {state}")),
        Notice::KvChanged => (detail >= Detail::Notices).then(|| "sees the KV store change".into()),
        Notice::Leadership(Leadership::Leading { token }) => Some(format!("leads, with token {token}")),
        Notice::Leadership(Leadership::Following { leader, .. }) => Some(format!("follows {leader}")),
        Notice::Leadership(leadership) => Some(format!("reports: {leadership}")),
        Notice::QuorumState { standing, reason } => Some(format!("has quorum state {standing}: {reason}")),
        Notice::NodeStatus { id, status } => {
            (detail >= Detail::Notices).then(|| format!("counts roster member {id} as {status}"))
        }
        Notice::Roster { version, overruled: false } => Some(format!("adopts the roster {version}")),
        Notice::Register { id, result } => (detail >= Detail::Notices)
            .then(|| format!("completes register request {}: {}", id.0, describe_register_result(result))),
        Notice::RequestWaiting { .. } => None,
        Notice::Datagram { from, bytes, .. } => (detail >= Detail::Notices)
            .then(|| format!("receives a datagram from {from}{}", describe_payload("", bytes))),
        Notice::StartupWait(wait) => (detail >= Detail::Notices)
            .then(|| format!("waits for {:.1?}: {:?}", wait.remaining, wait.reason)),
        Notice::RequestCancelled { id, .. } => {
            (detail >= Detail::Notices).then(|| format!("learns that request {id} is cancelled"))
        }
        Notice::RequestTaken(request) => {
            (detail >= Detail::Notices).then(|| format!("takes request {}", request.id))
        }
        Notice::RequestEnded { id, result } => (detail >= Detail::Notices).then(|| match result {
            Ok(response) => {
                format!("receives the response{} to request {id}", describe_payload("", response))
            }
            Err(failure) => format!("has no response to request {id}: {failure:?}"),
        }),
        Notice::Administered { id, result } => (detail >= Detail::Notices).then(|| match result {
            Ok(_) => format!("completes administrative request {id}"),
            Err(error) => format!("fails administrative request {id}: {error}"),
        }),
        Notice::RegisterState(state) => Some(format!("registers: {state}")),
        Notice::RegistersChanged { prefix, result: Ok(rows) } => {
            Some(format!("sees {} registers under {prefix:?} at {}", rows.len(), rows.version()))
        }
        Notice::RegistersChanged { prefix, result: Err(error) } => {
            Some(format!("may have stale registers under {prefix:?}: {error}"))
        }
        Notice::RegistersReplaced { keys } => Some(format!("replaces its copy of {keys} registers")),
        other => Some(format!("reports {other:?}")),
    }
}

/// Formats a payload. Short text is quoted, and any other payload is shown by its length.
pub(crate) fn describe_payload(topic: &str, payload: &[u8]) -> String {
    let topic = if topic.is_empty() {
        String::new()
    } else {
        format!(" on topic {}", bruit_core::text::escaped(topic))
    };
    match core::str::from_utf8(payload) {
        Ok(text) if text.len() <= QUOTED_MAX && !text.contains(char::is_control) => {
            format!("{topic} \"{text}\"")
        }
        Ok(_) | Err(_) => format!("{topic} ({} bytes)", payload.len()),
    }
}

/// Quotes the beginning of a text, or returns the length of other bytes. The caller escapes the result.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    let Ok(text) = core::str::from_utf8(bytes) else { return format!("{} bytes", bytes.len()) };
    match text.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("\"{}\" .. ({} bytes)", &text[..end], bytes.len()),
        None => format!("\"{text}\""),
    }
}

#[doc(hidden)]
pub fn describe_register_request(request: &RegisterRequest) -> String {
    let key = &request.key;
    let action = match &request.op {
        RegisterOp::Put(value) => format!("put {key:?}{}", describe_payload("", value)),
        RegisterOp::Delete => format!("delete {key:?}"),
        RegisterOp::List | RegisterOp::Snapshot => format!("list {key:?}"),
        RegisterOp::ListFirst(count) => format!("list of the first {count} under {key:?}"),
        RegisterOp::ListAfter { after, count } => format!("list of {count} after {after:?} under {key:?}"),
        RegisterOp::Write(writes) => {
            format!("write{}", writes.iter().map(describe_write).collect::<String>())
        }
        _ => format!("get {key:?}"),
    };
    let condition = if request.is_inspection() {
        " as an inspection".to_owned()
    } else {
        describe_condition(request.expect)
    };
    let fence = request.fence.map(|fence| format!(" with token {}", fence.token)).unwrap_or_default();
    format!("register {action}{condition}{fence}")
}

pub(crate) fn describe_register_result(result: &Result<RegisterResponse, RegisterError>) -> String {
    match result {
        Ok(RegisterResponse::Value(Some(register))) => {
            format!("value{} at {}", describe_payload("", &register.value), register.version)
        }
        Ok(RegisterResponse::Value(None)) => "no value".to_owned(),
        Ok(RegisterResponse::Written(version)) => format!("written at {version}"),
        Ok(RegisterResponse::List(rows)) => format!("{} registers", rows.len()),
        Ok(_) => "recovered".to_owned(),
        Err(error) => error.to_string(),
    }
}

fn describe_condition(expect: Expect) -> String {
    match expect {
        Expect::Anything => String::new(),
        Expect::Nothing => " if absent".to_owned(),
        Expect::Version(version) => format!(" if at {version}"),
    }
}

fn describe_write(write: &Write) -> String {
    let life = match write.ttl {
        Some(ttl) => format!(" for {}", crate::base::span::print(ttl)),
        None if write.is_transient => " as transient".to_owned(),
        None => String::new(),
    };
    let change = match (&write.value, write.kind) {
        (Some(value), _) => format!(" {}{}", write.key, describe_payload("", value)),
        (None, WriteKind::Check) => format!(" {} checked", write.key),
        (None, WriteKind::CheckPrefix(count)) => format!(" {}* checked for {count} keys", write.key),
        (None, WriteKind::DeletePrefix) => format!(" {}* deleted", write.key),
        (None, _) => format!(" {} deleted", write.key),
    };
    format!("{change}{life}{}", describe_condition(write.expect))
}

fn describe_command(command: &Command) -> String {
    match command {
        Command::Register(request) | Command::RegisterWithin { request, .. } => {
            describe_register_request(request)
        }
        Command::Broadcast(broadcast) => {
            format!("broadcast{}", describe_payload(&broadcast.topic, &broadcast.payload))
        }
        Command::Write(writes) => format!("write{}", writes.iter().map(describe_write).collect::<String>()),
        Command::Kv(writes) => format!("KV write{}", writes.iter().map(describe_write).collect::<String>()),
        Command::Leave { within } => format!("leave within {}", crate::base::span::print(*within)),
        Command::Query(query) => format!("query {:?}{}", query.name, describe_payload("", &query.payload)),
        Command::QueryTo { members, query } => {
            let members = members.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
            format!("query {:?} to {members}{}", query.name, describe_payload("", &query.payload))
        }
        Command::Respond { query, .. } => format!("respond to {query}"),
        Command::Lock(name) => format!("lock {name:?}"),
        Command::LockFor { name, ttl } => format!("lock {name:?} with a TTL of {ttl:?}"),
        Command::LockAsStandby(name) => format!("lock {name:?} as a standby"),
        Command::Unlock(name) => format!("unlock {name:?}"),
        Command::OpenShards(set) => {
            format!("open {} shards of {:?}, with weight {}", set.count, set.name, set.weight)
        }
        Command::Request(request) => {
            format!("request to {:?}{}", request.set, describe_payload("", &request.payload))
        }
        Command::AnswerRequest { id, .. } => format!("reply to request {id}"),
        Command::ReleaseShard { set, shard, .. } => format!("release shard {shard} of {set:?}"),
        Command::NameVoters(_) => "name the voters".to_owned(),
        _ => format!("{command:?}"),
    }
}

fn describe_change(change: MemberChange, member: &Member<'_>) -> String {
    let verb = match change {
        MemberChange::Up => "sees",
        MemberChange::Updated => "sees a new record of",
        MemberChange::Restarted => "sees a restart of",
        MemberChange::Suspected => "suspects",
        MemberChange::Refuted => "clears",
        MemberChange::Down => "marks down",
        MemberChange::Left => "sees the leave of",
        MemberChange::Forgotten => "forgets",
        _ => "sees a change of",
    };
    format!("{verb} {}@{}", member.id, member.incarnation)
}
