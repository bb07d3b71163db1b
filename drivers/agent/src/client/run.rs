//! Runs a client command: sends its request over the local socket and prints the replies.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bruit_udp::core::limits::ROSTER_BYTES_MAX;
use serde_json::json;

use crate::base::bytes::Bytes;
use crate::base::duration::millis;
use crate::base::failure::Failure;
use crate::base::input;
use crate::base::output::{print, print_raw};
use crate::base::roster::RosterFile;
use crate::base::units::state_name;
use crate::cli::{ClientCommand, Domains, Format, Keys, KvCommand, MembersArgs, Peers, RosterCommand, Tags};
use crate::client::connection::{ANSWER_WITHIN, Agent, connect};
use crate::client::text::{long_members_text, text};
use crate::client::writes::{delete_of, payload, put_of};
use crate::client::{follow, join, kv, lock, query};
use crate::protocol::keyring::KeyView;
use crate::protocol::member::MemberView;
use crate::protocol::prometheus::{self, Labels};
use crate::protocol::unknown_senders::strangers_text;
use crate::protocol::{GIVES_UP_WITHIN, LEAVES_WITHIN, Reply, Request, SETTLES_WITHIN};

pub(crate) fn run(command: &ClientCommand, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let feature = if let ClientCommand::Watch { initial: true, .. }
    | ClientCommand::Kv { does: KvCommand::Watch { initial: true, .. } } = command
    {
        "--initial"
    } else if let ClientCommand::Put(put) | ClientCommand::Kv { does: KvCommand::Put(put) } = command
        && put.if_changed
    {
        "--if-changed"
    } else {
        "this command"
    };
    execute(command, control, json).map_err(|failure| query::earlier(failure, feature))
}

fn execute(command: &ClientCommand, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    if let ClientCommand::Kv { does } = command {
        return kv::run(does, control, json);
    }
    if let ClientCommand::Join { seeds, wait } = command {
        return join::join(seeds, *wait, control, json);
    }
    if let ClientCommand::Query(args) = command {
        return query::query(args, control, json);
    }
    if let ClientCommand::Lock(args) = command {
        return lock::lock(args, control, json);
    }
    if let ClientCommand::Answer(args) = command {
        return query::answer(args, control, json);
    }

    let (request, processing_time) = request(command)?;
    let stream = connect(control)?;
    let mut agent = Agent::ask(&stream, &request)?;
    if let ClientCommand::Listen { .. } | ClientCommand::Watch { .. } | ClientCommand::Monitor = command {
        return follow::listen(&mut agent, json);
    }
    if let ClientCommand::Broadcast { report: Some(within), .. } = command {
        return follow::report(&mut agent, *within, json);
    }

    let mut reply = agent.reply(Some(processing_time + ANSWER_WITHIN))?;
    if let (Reply::Keyring(keys), ClientCommand::Keyring { does: None }) = (&reply, command) {
        return keyring(keys, &stream, json);
    }
    if let (Reply::Members(members), ClientCommand::Members(args)) = (&mut reply, command) {
        let known = members.len();
        members.retain(|member| is_selected(&member.member, args));
        if members.is_empty() && known > 0 && !json {
            print(format_args!("none of the {known} known members matches the filter"));
            return Ok(());
        }
        if args.long && !json {
            print_raw(&long_members_text(members));
            return Ok(());
        }
    }
    if let (Reply::Config(settings), ClientCommand::Config { changed: true, .. }) = (&mut reply, command) {
        settings.retain(|setting| !setting.default);
    }

    let has_failed_check = match (&reply, command) {
        (Reply::Health(health), _) => !health.healthy,
        (Reply::Status(status), ClientCommand::Status { check: true }) => !status.is_up(),
        _ => false,
    };
    let incomplete = match (&reply, command) {
        (Reply::Left { votes: true, .. }, ClientCommand::Leave { for_good: true, .. }) => {
            Some("the member has left, but is still a voter")
        }
        (Reply::Rotated(rotated), _) if !rotated.lacking.is_empty() => Some(
            "some members are still missing the new key; distribution continues, and `bruit keyring` shows \
             the progress",
        ),
        _ => None,
    };

    let format = if let ClientCommand::Stats { format } = command { *format } else { Format::Text };
    match (reply, format) {
        (Reply::Stats(stats), Format::Prometheus) if !json => {
            print_raw(&prometheus::render(&stats, Labels::Own))
        }
        (reply, format) if json || format == Format::Json => print_json(&reply)?,
        (reply, _) => print_raw(&text(&reply)),
    }

    if has_failed_check {
        return Err(Failure::Told);
    }
    incomplete.map_or(Ok(()), |incomplete| Err(Failure::Refused(incomplete.to_owned())))
}

/// Prints the encryption keys, and the senders that use unknown keys.
fn keyring(keys: &[KeyView], stream: &UnixStream, json: bool) -> Result<(), Failure> {
    let answer =
        Agent::ask(stream, &Request::Strangers {}).and_then(|mut agent| agent.reply(Some(ANSWER_WITHIN)));
    let strangers = match answer {
        Ok(Reply::Strangers(strangers)) => strangers,
        // An older agent does not support this request.
        Ok(_) | Err(Failure::Refused(_)) => Vec::new(),
        Err(failure) => return Err(failure),
    };

    if json {
        print(json!({ "keyring": keys, "strangers": strangers }));
    } else {
        print_raw(&(KeyView::table(keys) + &strangers_text(&strangers)));
    }
    Ok(())
}

/// Returns the request for a command, and the time that the agent may need to execute it.
fn request(command: &ClientCommand) -> Result<(Request, Duration), Failure> {
    let request = match command {
        ClientCommand::Members(_) => Request::Members {},
        ClientCommand::ForceLeave { member, yes: true } => Request::ForceLeave { member: member.clone() },
        ClientCommand::ForceLeave { member, yes: false } => {
            return Err(Failure::Usage(format!(
                "all members would mark {member} as left, and it would stop if it is running; add --yes to \
                 confirm"
            )));
        }
        ClientCommand::Tags { does } => tags_request(does.as_ref()),
        ClientCommand::Peers { does: Peers::Add { addr } } => Request::PeersAdd { addr: *addr },
        ClientCommand::Peers { does: Peers::List } => Request::PeersList {},
        ClientCommand::Ping { member, addr } => Request::Ping { member: member.clone(), addr: *addr },
        ClientCommand::Keyring { does: None } => Request::Keyring {},
        ClientCommand::Keyring { does: Some(Keys::Rotate { now, within }) } => {
            return Ok((Request::RotateKeys { now: *now, within_ms: millis(*within) }, *within));
        }
        ClientCommand::Stats { .. } => Request::Stats {},
        ClientCommand::Leave { for_good, within } => {
            let within = within.unwrap_or(if *for_good { GIVES_UP_WITHIN } else { LEAVES_WITHIN });
            let request = Request::Leave { within_ms: millis(within), for_good: *for_good };
            return Ok((request, within.saturating_add(LEAVES_WITHIN)));
        }
        ClientCommand::Why { member } => Request::Why { member: member.clone() },
        ClientCommand::Broadcast { topic, report, text } => {
            let payload = Bytes::of(&payload("message", text)?);
            Request::Broadcast { topic: topic.clone(), payload, report_ms: report.map(millis) }
        }
        ClientCommand::Listen { topic } => Request::Listen { topic: topic.clone() },
        ClientCommand::Messages { topic, max } => Request::Messages { topic: topic.clone(), max: *max },
        ClientCommand::Pending => Request::Pending {},
        ClientCommand::Put(put) => Request::Write(put_of(put)?),
        ClientCommand::Delete { key, if_version } => Request::Write(delete_of(key, *if_version)),
        ClientCommand::Get { key, all: true, .. } => Request::GetAll { key: key.clone() },
        ClientCommand::Get { key, owner, all: false } => {
            Request::Get { key: key.clone(), owner: owner.clone() }
        }
        ClientCommand::Keys { prefix } => Request::Keys { prefix: prefix.clone() },
        ClientCommand::Snapshot => Request::Snapshot {},
        ClientCommand::Status { .. } => Request::Status {},
        ClientCommand::Health => Request::Health {},
        ClientCommand::Info => Request::Info {},
        ClientCommand::Monitor => Request::Monitor {},
        ClientCommand::Config { .. } => Request::Config {},
        ClientCommand::Reload => Request::Reload {},
        ClientCommand::Domains { does: None } => Request::Domains {},
        ClientCommand::Roster { does: RosterCommand::Show } => Request::Roster {},
        ClientCommand::Roster { does: RosterCommand::Set { file, force } } => {
            return Ok((Request::SetRoster { roster: roster(file)?, force: *force }, SETTLES_WITHIN));
        }
        ClientCommand::Leader { token: false } => Request::Leader {},
        ClientCommand::Leader { token: true } => Request::Token {},
        ClientCommand::Elect { priority } => Request::Elect { priority: *priority },
        ClientCommand::Resign => Request::Resign {},
        ClientCommand::Domains { does: Some(Domains::Activate { domain }) } => {
            return Ok((Request::SetDomain { domain: domain.clone(), active: true }, SETTLES_WITHIN));
        }
        ClientCommand::Domains { does: Some(Domains::Deactivate { domain }) } => {
            return Ok((Request::SetDomain { domain: domain.clone(), active: false }, SETTLES_WITHIN));
        }
        ClientCommand::Watch { prefix, initial } => {
            Request::Watch { prefix: prefix.clone(), initial: *initial }
        }
        ClientCommand::Locks { prefix } => Request::Locks { prefix: prefix.clone() },
        ClientCommand::Shards { name, key } => Request::Shards { name: name.clone(), key: key.clone() },
        ClientCommand::Join { .. }
        | ClientCommand::Kv { .. }
        | ClientCommand::Query(_)
        | ClientCommand::Answer(_)
        | ClientCommand::Lock(_)
        | ClientCommand::Top => {
            unreachable!("these commands are dispatched earlier")
        }
    };
    Ok((request, Duration::ZERO))
}

/// Reads a roster from a file, or from standard input.
fn roster(file: &Path) -> Result<RosterFile, Failure> {
    let name = input::name(file);
    let opened = input::open(file).map_err(|error| error.to_string());
    let text = opened.and_then(|opened| input::read_text(opened, input::FILE_BYTES_MAX));
    let roster = text
        .and_then(|text| RosterFile::read(&text))
        .map_err(|error| Failure::Usage(format!("invalid roster in {name}: {}", error.trim_end())))?;

    // The agent checks the exact size. This check keeps the request below the limit of the control socket.
    let bytes = roster.name_bytes();
    if bytes > ROSTER_BYTES_MAX {
        return Err(Failure::Refused(format!(
            "roster too large: the names in {name} have {bytes} bytes, and the limit for a roster is \
             {ROSTER_BYTES_MAX}; list fewer nodes"
        )));
    }
    Ok(roster)
}

fn tags_request(does: Option<&Tags>) -> Request {
    match does {
        None => Request::Tags { member: None },
        Some(Tags::List { member }) => Request::Tags { member: member.clone() },
        Some(Tags::Set { tags }) => {
            Request::ChangeTags { set: tags.iter().cloned().collect(), unset: Vec::new() }
        }
        Some(Tags::Unset { keys }) => Request::ChangeTags { set: BTreeMap::new(), unset: keys.clone() },
    }
}

/// Returns whether a member matches the filters of `bruit members`.
fn is_selected(member: &MemberView, args: &MembersArgs) -> bool {
    let MembersArgs { status, zone, tag, .. } = args;
    let has_tag = |(key, value): &(String, Option<String>)| {
        member.tags.get(key).is_some_and(|actual| value.as_ref().is_none_or(|value| value == actual))
    };
    (status.is_empty() || status.iter().any(|status| state_name(status.state()) == member.state))
        && zone.as_ref().is_none_or(|zone| *zone == member.zone)
        && tag.iter().all(has_tag)
}

/// Prints a reply as one line of JSON.
fn print_json(reply: &Reply) -> Result<(), Failure> {
    print(serde_json::to_string(reply).map_err(Failure::refused)?);
    Ok(())
}
