//! The `bruit register` commands.

mod fence;
mod session;
mod write;

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use bruit::core::limits::{REGISTER_BYTES_MAX, REGISTERS_QUOTA_MAX, REGISTERS_RESERVE_BYTES};
use bruit::data::RegisterRequest;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::input;
use crate::base::label::quoted;
use crate::base::output::{print, print_raw, record_write_error, warn};
use crate::cli::RegisterCommand;
use crate::client::backup::Backup;
use crate::client::connection::{Agent, CodedResponse, connect};
use crate::client::follow;
use crate::client::kv::{print_imported, print_value, unexpected_reply};
use crate::client::quota::{Quota, Target};
use crate::client::text::text;
use crate::client::writes::{expected_version, payload};
use crate::protocol::maps::WriteView;
use crate::protocol::registers::{FenceView, RecoverySource, RegisterView};
use crate::protocol::{Reply, Request};
pub(super) use fence::{cluster_variable, job_fence};
pub(super) use session::{EXIT_UNAVAILABLE, Session};

/// Sends a register request to the agent.
pub(crate) fn run(command: &RegisterCommand, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let read_fence = |args| fence::select(args, control.clone());
    let request = match command {
        RegisterCommand::Get { key, fence, .. } => {
            Request::RegisterGet { key: key.clone(), fence: read_fence(*fence)? }
        }
        RegisterCommand::Put { key, value, if_version, if_absent, fence } => Request::RegisterPut {
            key: key.clone(),
            fence: read_fence(*fence)?,
            value: Bytes::of(&payload("value", value)?),
            expect: expected_version(*if_version, *if_absent),
        },
        RegisterCommand::Delete { key, prefix: true, fence, .. } => {
            Request::RegisterWrite { writes: vec![write::delete_prefix(key)?], fence: read_fence(*fence)? }
        }
        RegisterCommand::Delete { key, if_version, prefix: false, fence } => Request::RegisterDelete {
            key: key.clone(),
            expect: if_version.map(|version| version.to_string()),
            fence: read_fence(*fence)?,
        },
        RegisterCommand::Write(args) => {
            Request::RegisterWrite { writes: write::writes(args)?, fence: read_fence(args.fence)? }
        }
        RegisterCommand::List { prefix, limit, after, fence } => Request::RegisterList {
            prefix: prefix.clone(),
            fence: read_fence(*fence)?,
            inspect: None,
            limit: *limit,
            after: after.clone(),
        },
        RegisterCommand::Watch { prefix, changes } => {
            let stream = connect(control)?;
            return follow::listen(
                &mut Agent::send(
                    &stream,
                    &Request::RegisterWatch { prefix: prefix.clone(), changes: changes.then_some(true) },
                )?,
                json,
            );
        }
        RegisterCommand::Export { prefix, fence } => {
            return export(prefix, read_fence(*fence)?, control, json);
        }
        RegisterCommand::Status | RegisterCommand::Recover { yes: false, .. } => Request::RegisterStatus {},
        RegisterCommand::Recover { from, empty, yes: true } => {
            let unnamed = if *empty { RecoverySource::Empty } else { RecoverySource::Latest };
            Request::RegisterRecover { source: from.clone().map_or(unnamed, RecoverySource::Member) }
        }
        RegisterCommand::Import { file, if_absent, fence } => {
            return import(file, *if_absent, read_fence(*fence)?.as_ref(), control, json);
        }
    };

    let reply = Session::open(control)?.request_and_inspect(&request, |response| {
        if json {
            response.print_refusal();
        }
    })?;
    print_reply(command, &reply, json)
}

fn print_reply(command: &RegisterCommand, reply: &Reply, json: bool) -> Result<(), Failure> {
    match (command, reply) {
        _ if json => print(serde_json::to_string(reply).map_err(Failure::refused)?),
        (RegisterCommand::Get { raw, .. }, Reply::Register(register)) => print_value(&register.value, *raw),
        (RegisterCommand::Delete { .. }, _) => print("deleted"),
        _ => print_raw(&text(reply)),
    }

    if let RegisterCommand::Recover { yes: false, .. } = command {
        warn(
            "nothing was changed; if the registers cannot serve, repeat this with --yes; a recovery \
             can lose acknowledged writes; `bruit archived --state DIR` lists damaged and replaced copies, which \
             may have more",
        );
    }
    Ok(())
}

/// Prints each register as it arrives.
fn export(
    prefix: &str,
    fence: Option<FenceView>,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut print = |register: RegisterView| {
        let written = serde_json::to_writer(&mut out, &register).map_err(io::Error::from);
        record_write_error(written.and_then(|()| out.write_all(b"\n")));
    };
    let inspect = |response: &CodedResponse| {
        if json {
            response.print_refusal();
        }
    };

    let result = Session::open(control)?.for_each_register(prefix, fence, inspect, &mut print);
    record_write_error(out.flush());
    result
}

pub(super) fn list(session: &Session, prefix: &str) -> Result<Vec<RegisterView>, Failure> {
    let mut registers = Vec::new();
    session.for_each_register(prefix, None, |_| {}, &mut |register| registers.push(register))?;
    Ok(registers)
}

/// Restores a backup in the format of `bruit register export`.
fn import(
    file: &Path,
    if_absent: bool,
    fence: Option<&FenceView>,
    control: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    let mut writes = read_backup(file, if_absent.then_some(""))?;
    let session = Session::open(control)?;

    // The list comes first, because it waits for a leader.
    let mut stored = BTreeMap::new();
    session.for_each_register("", fence.cloned(), |_| {}, &mut |RegisterView { key, value, .. }| {
        let bytes = Target::Registers.entry_bytes(&key, Some(&value));
        stored.insert(key, bytes);
    })?;

    let count = writes.len();
    writes.retain(|write| !if_absent || !stored.contains_key(&write.key));
    let mut kept = count - writes.len();
    let phases = leader_quota(&session)?.plan_for_sizes(writes, stored)?;

    let mut written = 0;
    for batch in phases.iter().flat_map(|phase| batches(phase)) {
        let entries = batch
            .iter()
            .filter_map(|write| Some((write.key.clone(), write.value.bytes()?.clone())))
            .collect();
        let reply = session.request(&Request::RegisterImport { entries, if_absent, fence: fence.cloned() });
        let reply = reply.map_err(|failure| {
            Failure::Exit(
                failure.code(),
                format!("failed after at least {written} keys were written: {failure}"),
            )
        })?;

        let Reply::RegistersImported { kept: skipped } = reply else { return Err(unexpected_reply()) };
        written += batch.len() - skipped;
        kept += skipped;
    }

    print_imported(written, kept, json);
    Ok(())
}

/// Divides the writes into batches that each fit one atomic write.
fn batches(writes: &[WriteView]) -> impl Iterator<Item = &[WriteView]> {
    // A write counts its keys as the KV store does.
    let bytes = |write: &WriteView| Target::Kv.write_bytes(write);
    let mut rest = writes;

    std::iter::from_fn(move || {
        let mut total = 0;
        let fitting = rest.iter().take_while(|write| {
            total += bytes(write);
            total <= REGISTER_BYTES_MAX
        });
        rest.split_off(..fitting.count().max(1))
    })
}

/// Returns the leader's quota. If it is unknown, assumes the agent's quota.
fn leader_quota(session: &Session) -> Result<Quota, Failure> {
    let quota = |bytes: u32| Quota { target: Target::Registers, bytes: bytes as usize };
    let Reply::RegisterStatus(status) = session.request(&Request::RegisterStatus {})? else {
        return Err(unexpected_reply());
    };
    if status.is_leader {
        return Ok(quota(status.quota_bytes));
    }

    match session.request(&Request::RegisterQuota {}) {
        Ok(Reply::RegisterQuota { bytes }) => Ok(quota(bytes)),
        Ok(_) => Err(unexpected_reply()),
        Err(Failure::Refused(_)) => {
            warn("the leader's registers.quota_bytes is unknown; assuming that it equals this member's");
            Ok(quota(status.quota_bytes))
        }
        Err(failure) => Err(failure),
    }
}

/// Reads and checks a whole backup, so that an invalid entry causes no partial import.
fn read_backup(file: &Path, expect: Option<&str>) -> Result<Vec<WriteView>, Failure> {
    let limit =
        Quota { target: Target::Registers, bytes: (REGISTERS_QUOTA_MAX + REGISTERS_RESERVE_BYTES) as usize };
    let writes = Backup::load(file, limit)?.into_writes(expect);

    for write in &writes {
        let invalid = |reason: &str| {
            Failure::Usage(format!("{}, key {}: {reason}", input::name(file), quoted(&write.key)))
        };
        if write.ttl_ms.is_some() {
            return Err(invalid("registers do not expire; remove life_ms"));
        }

        let value = write.value.bytes().and_then(Bytes::to_vec).unwrap_or_default();
        RegisterRequest::put(&write.key, value)
            .validate()
            .map_err(|rejected| invalid(&rejected.to_string()))?;
    }
    Ok(writes)
}
