//! What a notice says, and whom it is about. An agent adds what only it knows, such as the options that mend something.

#![expect(clippy::wildcard_enum_match_arm, reason = "each function has the words of its part")]

use std::net::SocketAddr;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::text::quoted;
use bruit_core::{Member, MessageId, Node, NodeId, Notice, broadcast::Reached};

use crate::notices::DriverNotice;
use crate::text::{harmless, span};

/// What the words need beside the notice.
#[derive(Clone, Debug)]
pub struct Known<F> {
    /// What must be unique in the cluster, such as `the name web-1`.
    pub own: String,
    /// The address in the record of this member.
    pub addr: Option<SocketAddr>,
    /// Where the keys of this member stand.
    pub keys: String,
    /// Returns the name of a member as people may see it, or its id.
    pub label: F,
}

impl<F: Fn(NodeId) -> String> Known<F> {
    /// What this node knows of itself, with labels from a function.
    pub(super) fn by(node: &Node, label: F) -> Self {
        let me = node.me();
        let name = me.as_ref().map_or("", |me| &me.name);
        Self {
            own: format!("the name {}", harmless(name)),
            addr: me.as_ref().map(|me| me.addr),
            keys: "the key file".to_owned(),
            label,
        }
    }
}

/// The words of a notice, and whom it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    /// One sentence or more.
    pub text: String,
    /// The member that it is about.
    pub id: Option<NodeId>,
    /// The address that it is about.
    pub addr: Option<SocketAddr>,
}

impl Words {
    /// The words of a notice.
    pub fn of(notice: &DriverNotice, known: &Known<impl Fn(NodeId) -> String>) -> Self {
        match notice {
            DriverNotice::Node(notice) => {
                let (id, addr) = subject(notice);
                Self { text: text(notice, known), id, addr }
            }
            DriverNotice::Trouble(trouble) => Self { text: trouble.to_string(), ..Self::default() },
            DriverNotice::Lagged { missed } => {
                Self { text: format!("{missed} notices were not read in time"), ..Self::default() }
            }
        }
    }
}

/// The member and the address that a notice is about.
fn subject(notice: &Notice<'_>) -> (Option<NodeId>, Option<SocketAddr>) {
    match notice {
        Notice::Member { member: Member { id, addr, .. }, .. }
        | Notice::Unreached { id, addr, .. }
        | Notice::ReachedAgain { id, addr }
        | Notice::OtherProtocol { id, addr, .. }
        | Notice::UnknownKey { sender: id, from: addr, .. }
        | Notice::Unsealed { sender: id, from: addr }
        | Notice::Leadership(Leadership::Following { leader: id, addr, .. }) => (Some(*id), Some(*addr)),
        Notice::SeedSilent { addr, .. }
        | Notice::SeedOfOtherCluster { addr }
        | Notice::Elsewhere { seen: addr }
        | Notice::AddressLearnt { addr }
        | Notice::NameHeld { addr, .. }
        | Notice::NameTaken { addr, .. } => (None, Some(*addr)),
        Notice::Joined { via: id }
        | Notice::NotReachedBy { id }
        | Notice::ConfigMismatch { id, .. }
        | Notice::AdmissionAsked { id }
        | Notice::Pong { id, .. }
        | Notice::PingFailed { id, .. }
        | Notice::Delivered { id: MessageId { origin: id, .. }, .. }
        | Notice::Query { id: MessageId { origin: id, .. }, .. }
        | Notice::Response { from: id, .. }
        | Notice::Lost { origin: id, .. }
        | Notice::NodeStatus { id, .. }
        | Notice::LeftAside { to: id, .. }
        | Notice::LivesMet { id, .. }
        | Notice::NoSharedKey { id, .. } => (Some(*id), None),
        _ => (None, None),
    }
}

fn text(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> String>) -> String {
    let Known { own, addr: own_addr, keys, label } = known;
    match notice {
        Notice::Member { member, .. } => format!("{} at {}", label(member.id), member.addr),
        Notice::Joined { via } => format!("through {}", label(*via)),
        Notice::SeedSilent { addr, tries } => {
            format!(
                "{addr} has not answered ({tries} tries): does a member run there, and does UDP get through?"
            )
        }
        Notice::SeedOfOtherCluster { addr } => format!("{addr} answers for another cluster"),
        Notice::Unreached { id, addr, path: Some(path), .. } => {
            let id = label(*id);
            format!("{id} does not answer at {addr}, the address in its record; it is reached at {path}")
        }
        Notice::Unreached { id, addr, path: None, via } => {
            let helper = via.map_or_else(String::new, |via| format!(" (now {})", label(via)));
            format!(
                "{} does not answer at {addr}; it is alive, and messages reach it through others{helper}. Is UDP blocked \
                 between the two?",
                label(*id)
            )
        }
        Notice::ReachedAgain { id, addr } => format!("{} answers at {addr} again", label(*id)),
        Notice::NotReachedBy { id } => {
            let place = own_addr.map_or_else(String::new, |addr| format!(" at {addr}"));
            // The node cannot tell whether the probes or their acks are lost.
            let peer = label(*id);
            format!(
                "{peer} gets no response from this member{place}; check that UDP passes in both directions: from \
                 {peer} to this member, and back"
            )
        }
        Notice::Elsewhere { seen } => {
            let given = own_addr.map_or_else(String::new, |addr| format!(" {addr},"));
            format!(
                "the others do not see this member at{given} the address that it was given, but at {seen}"
            )
        }
        Notice::AddressLearnt { addr } => format!("the others see this member at {addr}"),
        Notice::Reincarnated { .. } => {
            "this member announces itself anew, because its data changed or somebody doubted it".to_owned()
        }
        Notice::NameHeld { addr, .. } => {
            format!("a process at {addr} has {own} already, and this one waits until it is free")
        }
        Notice::NameTaken { addr, .. } => {
            format!("a process at {addr} still has {own}, and this one stops")
        }
        Notice::IdentityConflict { stopped, .. } => {
            let end = if *stopped { "this one stops" } else { "that one must stop" };
            format!("another process runs with {own}, and {end}")
        }
        Notice::Removed => REMOVED.to_owned(),
        Notice::Departed { acknowledged, alone } => left(*acknowledged, *alone).to_owned(),
        Notice::ConfigMismatch { id, field } => format!("{} runs with another {field}", label(*id)),
        Notice::OtherProtocol { name, addr, protocol: (least, greatest), .. } => {
            let versions =
                if least == greatest { least.to_string() } else { format!("{least} to {greatest}") };
            format!(
                "{} at {addr} speaks version {versions} of the protocol, and this member another one, so they do not see each other; \
                 update the one with the lower version",
                harmless(name)
            )
        }
        Notice::AdmissionAsked { id } => format!("{} waits to be admitted", label(*id)),
        Notice::Pong { id, round_trip, .. } => format!("{} after {round_trip:?}", label(*id)),
        Notice::PingFailed { id, .. } => format!("{} did not answer 3 pings", label(*id)),
        Notice::NoSharedKey { id, keys: theirs } => {
            let theirs: Vec<_> = theirs.iter().map(|key| key.to_string()).collect();
            let (id, theirs) = (label(*id), theirs.join(", "));
            format!("{id} has none of the keys of {keys}, only {theirs}; copy the key file to one of the two")
        }
        Notice::UnknownKey { from, sender, key } => {
            format!("{from} sends as {} under key {key}, which is not in {keys}", label(*sender))
        }
        Notice::Unsealed { from, sender } => {
            format!("{from} sends unencrypted datagrams as {}, which are ignored", label(*sender))
        }
        other => quorum_text(other, label)
            .or_else(|| data_text(other, label))
            .unwrap_or_else(|| format!("{other:?}")),
    }
}

/// The words about the roster and the leader.
fn quorum_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    Some(match notice {
        Notice::Standing { standing, reason } => format!("{standing}: {reason}"),
        Notice::Leadership(Leadership::Leading { token }) => {
            format!("this member leads, with token {token}")
        }
        Notice::Leadership(Leadership::Following { leader, addr, token }) => {
            format!("{} at {addr} leads, with token {token}", label(*leader))
        }
        Notice::Leadership(nobody) => nobody.to_string(),
        Notice::Lock { name, state } => {
            let name = harmless(name);
            match state {
                LockState::Held { token } => format!("this member holds {name}, with token {token}"),
                LockState::Lost { .. } => {
                    format!("lost lock {name}: no leader confirmed it in time, or this member is stopping")
                }
                LockState::Waiting { holder: Some(holder) } => {
                    format!("this member waits for {name}, which {} holds", label(*holder))
                }
                LockState::Waiting { holder: None } | _ => format!("this member waits for {name}"),
            }
        }
        Notice::LockList { lines, .. } => format!("{} holders and waiters", lines.len()),
        Notice::NodeStatus { id, status } => format!("{} is {status}", label(*id)),
        Notice::Roster { version, overruled } => {
            let why = "; another change was made at the same time, and this one counts";
            let why = if *overruled { why } else { "" };
            format!("the members have version {version} of the roster{why}")
        }
        Notice::RosterSleeps { tally, missing } => {
            let missing: Vec<_> = missing.iter().map(|name| harmless(name)).collect();
            format!(
                "the roster of the disk waits for its voters: {} of {} are back; missing: {}",
                tally.up,
                tally.voters,
                missing.join(", ")
            )
        }
        Notice::LeftAside { keys, to, .. } => {
            let map = match keys {
                0 => String::new(),
                1 => " and 1 key".to_owned(),
                keys => format!(" and {keys} keys"),
            };
            format!(
                "the disk has a roster{map} of another cluster of this name, or of an earlier life of this one; left aside, because {} \
                 has another one",
                label(*to)
            )
        }
        Notice::LivesMet { id, .. } => {
            format!("{} has come with a roster of its own, and takes the one of this member", label(*id))
        }
        _ => return None,
    })
}

/// The words about messages, queries and keys.
fn data_text(notice: &Notice<'_>, label: impl Fn(NodeId) -> String) -> Option<String> {
    Some(match notice {
        Notice::Delivered { id, topic, payload, .. } => {
            format!("{} bytes by {}, topic {}", payload.len(), label(id.origin), quoted(topic))
        }
        Notice::Lost { origin, first, last, .. } => {
            format!("broadcasts {first} to {last} of {}", label(*origin))
        }
        Notice::Unstored { messages, .. } => {
            format!("{messages} broadcasts wait for the disk, which has not confirmed a write for 10 s")
        }
        Notice::Pushed { id, acked, contacted } => {
            format!("broadcast {}: {acked} of {contacted} members received it from here first", id.seq)
        }
        Notice::Report { id, reached } => format!("broadcast {}: {}", id.seq, spread(reached, label)),
        Notice::Query { id, name, .. } => format!("{} by {}", quoted(name), label(id.origin)),
        Notice::Response { query, .. } | Notice::QueryEnded { query, .. } => format!("to query {query}"),
        Notice::StoreChanged => "keys of the store".to_owned(),
        Notice::KvChanged => "keys of the cluster".to_owned(),
        Notice::KvReturned { key } => format!(
            "{} has a value that may have been deleted long ago: a member that was away has brought it back. If so, delete it again",
            quoted(key)
        ),
        Notice::KvNotHandedOver { keys } => format!(
            "no other member is known to have all {keys} keys of the cluster, and this one keeps none on a disk: what only it has is gone"
        ),
        Notice::KvForgetful { after } => format!(
            "so many keys of the cluster are deleted that each delete holds for {} only: a member that was away for longer may bring the \
             value back. Start it without its files kv*.slot",
            span(*after)
        ),
        _ => return None,
    })
}

/// The text for a member that an operator has removed.
pub const REMOVED: &str = "an operator has removed this member (force-leave); it can be started again";

/// The text for a leave: whether the others know of it.
#[must_use]
pub const fn left(acknowledged: bool, alone: bool) -> &'static str {
    match (acknowledged, alone) {
        (_, true) => "there was no other member to tell",
        (true, false) => "the others have acknowledged it",
        (false, false) => "too few members have acknowledged it in time",
    }
}

/// How far a broadcast has spread.
fn spread(reached: &Reached, label: impl Fn(NodeId) -> String) -> String {
    let labels = |ids: &[NodeId]| ids.iter().map(|id| label(*id)).collect::<Vec<_>>();
    match reached {
        Reached::Majority => "more than half of the members have it".to_owned(),
        Reached::All { without } => reached_all(&labels(without)),
        Reached::TimedOut { missing } => timed_out(&labels(missing)),
        other => format!("{other:?}"),
    }
}

/// The text for a broadcast that all members have; `without` are those that went before they acknowledged it.
#[must_use]
pub fn reached_all(without: &[String]) -> String {
    match without {
        [] => "all members have it".to_owned(),
        gone => {
            format!("all remaining members have it; gone before they acknowledged it: {}", gone.join(", "))
        }
    }
}

/// The text for a broadcast whose report has timed out.
#[must_use]
pub fn timed_out(missing: &[String]) -> String {
    format!("the time is over; not acknowledged by: {}", missing.join(", "))
}
