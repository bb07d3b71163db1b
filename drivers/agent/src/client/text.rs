//! Formats the agent's replies as human-readable text.

use std::time::Duration;

use bruit::internal::log;
use bruit::internal::metrics::gauges::QueueUsage;

use crate::base::duration::format_ms;
use crate::base::format::versions;
use crate::base::label::{escaped_lines, harmless, key_count, label};
use crate::base::table::table;
use crate::config;
use crate::protocol::keyring::KeyView;
use crate::protocol::locks::locks_text;
use crate::protocol::maps::{entries_text, values_text};
use crate::protocol::member::{MemberView, RouteView};
use crate::protocol::messages::{MessageView, shortened};
use crate::protocol::probation::MemberEntryView;
use crate::protocol::quorum::DomainView;
use crate::protocol::registers::RegisterView;
use crate::protocol::shards::{owner_text, shards_text};
use crate::protocol::tags::tags_text;
use crate::protocol::unknown_senders::unknown_senders_text;
use crate::protocol::{DownReasonView, Metric, PeerView, Reply, probation};

/// Formats a reply, including the trailing newline. Returns an empty string for a reply without content.
pub(crate) fn text(reply: &Reply) -> String {
    // Escape the whole text, because a reply can quote names that the agent has not escaped.
    escaped_lines(&unescaped_text(reply))
}

fn unescaped_text(reply: &Reply) -> String {
    match reply {
        Reply::Done {} | Reply::Hello { .. } => String::new(),
        Reply::Members(members) => members_text(members),
        Reply::Peers(peers) => peers_text(peers),
        Reply::Pong { member, addr, round_trip_us } => {
            format!("{member} at {addr} responded in {:?}\n", Duration::from_micros(*round_trip_us))
        }
        Reply::Stats(stats) => {
            let row = |number: &Metric| [number.name.clone(), number.value.to_string(), number.help.clone()];
            let rows: Vec<_> = stats.gauges.iter().chain(&stats.counters).map(row).collect();
            table(["NAME", "VALUE", "MEANING"], &rows)
        }
        Reply::Left { acknowledged, alone, vote, .. } => {
            let vote = vote.as_ref().map_or_else(String::new, |vote| format!("; {vote}"));
            format!("left; {}{vote}\n", log::left(*acknowledged, *alone))
        }
        Reply::Tags(tags) => {
            tags.iter().map(|(key, value)| harmless(&format!("{key}={value}")) + "\n").collect()
        }
        Reply::Why(why) => down_reason_text(why),
        Reply::Sent { id, alone: false } => format!("sent       {id}\n"),
        Reply::Sent { id, alone: true } => format!("sent       {id}; this is currently the only member\n"),
        Reply::Majority { .. } => "majority   acknowledged by more than half of the members\n".to_owned(),
        Reply::All { without, .. } => format!("all        {}\n", log::reached_all(without)),
        Reply::TimedOut { missing, .. } => format!("timed-out  {}\n", log::timed_out(missing)),
        Reply::Listening {}
        | Reply::Ended {}
        | Reply::Published {}
        | Reply::PublicationHolds {}
        | Reply::ShardResponse { .. }
        | Reply::LiveView(_) => String::new(),
        Reply::Delivered(message) => format!("delivered  {}\n", message.line(&message.payload.escaped())),
        Reply::PossiblyLost {} => "lost       possibly broadcasts of members that are forgotten\n".to_owned(),
        Reply::Lost(lost) => format!("lost       {}\n", lost.line()),
        Reply::Missed { notices } => {
            format!(
                "missed     {notices} notices were dropped because they were read too slowly; `bruit \
                 messages` lists the cached broadcasts\n"
            )
        }
        Reply::Messages(messages) => messages_text(messages),
        Reply::Asked { .. } | Reply::QueryEnded(_) | Reply::Top(_) => String::new(),
        Reply::Answered(answered) => answered.text(),
        Reply::Queried(query) => format!("answered   {}\n", harmless(&query.from)),
        Reply::Pending(levels) => queue_usage_text(levels),
        Reply::Written { version, shown: None } => format!("written    {version}\n"),
        Reply::Written { version, shown: Some(value) } => {
            let owner = label(&value.name, &value.owner);
            let text = value.value.as_ref().map(shortened);
            let text = text.unwrap_or_default();
            format!("written    {version}; reads now return the value from {owner}: {text}\n")
        }
        Reply::Value(value) => value.value.as_ref().map_or_else(String::new, |value| value.escaped() + "\n"),
        Reply::Values(values) => values_text(values),
        Reply::Keys(keys) => keys.iter().map(|key| harmless(key) + "\n").collect(),
        Reply::Snapshot(maps) => {
            let rows = maps.iter().flat_map(|(owner, map)| {
                map.iter().map(move |(key, value)| [harmless(key), owner.clone(), shortened(value)])
            });
            table(["KEY", "MEMBER", "VALUE"], &rows.collect::<Vec<_>>())
        }
        Reply::Status(status) => status.text(),
        Reply::Health(health) => health.text(),
        Reply::Locks(locks) => locks_text(locks),
        Reply::Shards(sets) => shards_text(sets),
        Reply::ShardOwner(owner) => owner_text(owner),
        Reply::LockWaits { text }
        | Reply::LockBusy { text, .. }
        | Reply::LockLost { text }
        | Reply::Note { text } => {
            format!("{text}\n")
        }
        Reply::Locked(held) => format!("{}\n", held.token),
        Reply::LockHolds { .. } => String::new(),
        Reply::Info(info) => info.text(),
        Reply::Line(line) => line.text() + "\n",
        Reply::Config(settings) => config::text(settings),
        Reply::Reloaded(done) => done.text() + "\n",
        Reply::Keyring(keys) => KeyView::table(keys),
        Reply::Strangers(strangers) => unknown_senders_text(strangers),
        Reply::Rotated(rotated) => rotated.text(),
        Reply::Domains(domains) => DomainView::table(domains),
        Reply::Leader(leader) => leader.text(),
        Reply::Token { token } => format!("{token}\n"),
        Reply::SafeToStop { warnings } => {
            let warnings: String = warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
            format!("safe to stop\n{warnings}")
        }
        Reply::Roster(roster) => roster.text(),
        Reply::Adopted { roster, absent, held_by } => {
            let absent = match absent.as_slice() {
                [] => String::new(),
                names => format!("; not known as members: {}", harmless(&names.join(", "))),
            };
            let replication = match held_by {
                None => String::new(),
                Some((_, 0)) => {
                    "; this member has not joined yet, and will replicate the roster once it has".to_owned()
                }
                Some((held, members)) => {
                    format!(
                        "; replicated to only {held} of {members} members so far, and lost if they all fail"
                    )
                }
            };
            format!("adopted    {roster}{absent}{replication}\n")
        }
        Reply::Changed(value) => format!("changed    {}\n", value.line()),
        Reply::KvWritten { version, .. } | Reply::RegisterWritten { version } => {
            format!("written    {version}\n")
        }
        Reply::Register(register) => register.value.escaped() + "\n",
        Reply::Registers(registers) => RegisterView::table(registers),
        Reply::RegisterChanges(changes) => changes.text(),
        Reply::Stale { text } => format!("stale      {text}\n"),
        Reply::RegisterStatus(status) => status.text(),
        Reply::RegistersRecovered { keys } => format!("recovered  {}\n", key_count(*keys)),
        Reply::KvImported { .. }
        | Reply::KvUsage { .. }
        | Reply::RegisterQuota { .. }
        | Reply::SharedRegisters(_)
        | Reply::RegistersImported { .. }
        | Reply::RegisterTimeout { .. } => String::new(),
        Reply::KvEntry(entry) => {
            entry.value.as_ref().map_or_else(String::new, |value| value.escaped() + "\n")
        }
        Reply::KvEntries(entries) => entries_text(entries),
        Reply::PackedKvEntries(entries) => entries_text(&entries.iter().collect::<Vec<_>>()),
        Reply::KvChanged(entry) => format!("changed    {}\n", entry.line()),
        Reply::Initial { values } => format!("initial    {values} current values follow\n"),
        Reply::MissedChanges { values: 0 } => {
            "missed     changes were dropped because they were read too slowly; no key has a value now\n"
                .to_owned()
        }
        Reply::MissedChanges { values } => format!(
            "missed     changes were dropped because they were read too slowly; {values} current values \
             follow, and all other keys were removed\n"
        ),
    }
}

const MEMBER_HEADERS: [&str; 8] = ["NAME", "STATE", "ADDRESS", "HEARD", "ZONE", "TAGS", "REACHED", "KEY"];

fn members_text(members: &[MemberEntryView]) -> String {
    let rows: Vec<_> = members.iter().map(member_row).collect();
    if rows.is_empty() { NO_MEMBERS_MESSAGE.to_owned() } else { table(MEMBER_HEADERS, &rows) }
}

const NO_MEMBERS_MESSAGE: &str = "no members yet: this agent is waiting for its name to become free or for a \
                          seed to respond; see its log\n";

/// The table of members with their metadata, ids, incarnations and boots.
pub(crate) fn long_members_text(members: &[MemberEntryView]) -> String {
    if members.is_empty() {
        return NO_MEMBERS_MESSAGE.to_owned();
    }

    let row = |member: &MemberEntryView| {
        let [name, state, addr, heard, zone, tags, reached, key] = member_row(member);
        let MemberView { meta, id, incarnation, boot, protocol, .. } = member.member.clone();
        let protocol = versions(protocol);
        [name, state, addr, heard, zone, tags, meta, protocol, id, incarnation, boot, reached, key]
    };

    let [name, state, addr, heard, zone, tags, reached, key] = MEMBER_HEADERS;
    let headers =
        [name, state, addr, heard, zone, tags, "META", "PROTOCOL", "ID", "INCARNATION", "BOOT", reached, key];
    table(headers, &members.iter().map(row).collect::<Vec<_>>())
}

fn member_row(listed: &MemberEntryView) -> [String; 8] {
    let member = &listed.member;
    let heard = match (member.heard_ms_ago, member.gone_ms_ago) {
        _ if member.oneself => "this agent".to_owned(),
        (_, Some(gone)) => format!("{} {} ago", member.state, format_ms(gone)),
        (Some(heard), None) => format!("{} ago", format_ms(heard)),
        (None, None) => "never".to_owned(),
    };
    let reached = match member.route {
        Some(RouteView::Direct) => "direct".to_owned(),
        Some(RouteView::At(addr)) => format!("at {addr}"),
        Some(RouteView::Untried) => "not known yet".to_owned(),
        Some(RouteView::ThroughOthers) => "through others".to_owned(),
        None => String::new(),
    };

    let MemberView { addr, zone, tags, key, .. } = member.clone();
    let addr = addr.to_string();
    let zone = harmless(&zone);
    let key = key.unwrap_or_default();
    [member.label(), listed.state(), addr, heard, zone, tags_text(&tags), reached, key]
}

fn peers_text(peers: &[PeerView]) -> String {
    let row = |peer: &PeerView| {
        let addrs: Vec<_> = peer.addrs.iter().map(ToString::to_string).collect();
        let note = if peer.unreachable { " (not reachable from this agent's address)" } else { "" };
        [peer.peer.clone(), peer.from.clone(), addrs.join(" ") + note]
    };
    table(["PEER", "FROM", "ADDRESSES"], &peers.iter().map(row).collect::<Vec<_>>())
}

fn messages_text(messages: &[MessageView]) -> String {
    let row = |message: &MessageView| {
        let MessageView { id, origin, name, topic, payload, bytes } = message;
        [label(name, origin), harmless(topic), bytes.to_string(), shortened(payload), id.clone()]
    };
    table(["FROM", "TOPIC", "BYTES", "PAYLOAD", "ID"], &messages.iter().map(row).collect::<Vec<_>>())
}

fn queue_usage_text(levels: &[QueueUsage]) -> String {
    let row = |level: &QueueUsage| {
        let max = level.max.map_or_else(String::new, |max| max.to_string());
        let name = level.name.strip_prefix("broadcasts_").unwrap_or(&level.name);
        [name.to_owned(), level.value.to_string(), max, level.help.clone()]
    };
    table(["NAME", "VALUE", "LIMIT", "MEANING"], &levels.iter().map(row).collect::<Vec<_>>())
}

fn down_reason_text(why: &DownReasonView) -> String {
    let since =
        |at: Option<u64>| at.map_or_else(|| "never".to_owned(), |ms| format!("{} ago", format_ms(ms)));
    let suspecters =
        if why.suspected_by.is_empty() { "no member".to_owned() } else { why.suspected_by.join(", ") };
    let mut rows = vec![
        [
            "declared down".to_owned(),
            format!("{} ago by {}", format_ms(why.declared_ms_ago), why.declared_by),
        ],
        ["suspected".to_owned(), format!("{} by {suspecters}", since(why.suspected_ms_ago))],
        ["last heard".to_owned(), since(why.heard_ms_ago)],
        ["incarnation".to_owned(), why.incarnation.clone()],
    ];

    if let Some(left) = why.probation_ms {
        rows.push([
            "on probation".to_owned(),
            format!("{} unless it is suspected again (flap damping)", probation::describe(left)),
        ]);
    }
    table(["MEMBER", &why.member], &rows)
}
