//! The `bruit register` commands.

mod session;

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use bruit_udp::RegisterRequest;
use bruit_udp::core::limits::REGISTER_REQUESTS_MAX;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::input;
use crate::base::label::quoted;
use crate::base::output::{print, print_raw, warn};
use crate::cli::{FenceArgs, RegisterCommand};
use crate::client::backup::Backup;
use crate::client::kv::{print_imported, print_value, unexpected_reply};
use crate::client::text::text;
use crate::client::writes::{expected_version, payload};
use crate::protocol::registers::{FenceView, RecoverySource};
use crate::protocol::{Reply, Request};
use session::Session;

/// Sends a register request to the agent.
pub(crate) fn run(command: &RegisterCommand, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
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
        RegisterCommand::Delete { key, if_version, fence } => Request::RegisterDelete {
            key: key.clone(),
            expect: if_version.map(|version| version.to_string()),
            fence: read_fence(*fence)?,
        },
        RegisterCommand::List { prefix, fence } => {
            Request::RegisterList { prefix: prefix.clone(), fence: read_fence(*fence)? }
        }
        RegisterCommand::Export { prefix } => Request::RegisterList { prefix: prefix.clone(), fence: None },
        RegisterCommand::Status | RegisterCommand::Recover { yes: false, .. } => Request::RegisterStatus {},
        RegisterCommand::Recover { from, empty, yes: true } => {
            let unnamed = if *empty { RecoverySource::Empty } else { RecoverySource::Latest };
            Request::RegisterRecover { source: from.clone().map_or(unnamed, RecoverySource::Member) }
        }
        RegisterCommand::Import { file, if_absent } => return import(file, *if_absent, control, json),
    };

    let reply = Session::open(control)?.request(&request)?;
    print_reply(command, &reply, json)
}

fn print_reply(command: &RegisterCommand, reply: &Reply, json: bool) -> Result<(), Failure> {
    match (command, reply) {
        (RegisterCommand::Export { .. }, Reply::Registers(registers)) => {
            for register in registers {
                print(serde_json::to_string(register).map_err(Failure::refused)?);
            }
        }
        _ if json => print(serde_json::to_string(reply).map_err(Failure::refused)?),
        (RegisterCommand::Get { raw, .. }, Reply::Register(register)) => print_value(&register.value, *raw),
        (RegisterCommand::Delete { .. }, _) => print("deleted"),
        _ => print_raw(&text(reply)),
    }

    if let RegisterCommand::Recover { yes: false, .. } = command {
        warn(
            "nothing was changed; if the registers cannot serve, repeat this on the leader with --yes; a recovery \
             can lose acknowledged writes",
        );
    }
    Ok(())
}

/// Reads the lock and its token from the environment, if the request is fenced.
fn read_fence(args: FenceArgs) -> Result<Option<FenceView>, Failure> {
    if !args.fenced {
        return Ok(None);
    }

    let variable = |name| {
        env::var(name).ok().filter(|value| !value.is_empty()).ok_or_else(|| {
            Failure::Usage(format!(
                "--fenced needs {name}; run this command under `bruit lock NAME -- COMMAND`"
            ))
        })
    };
    Ok(Some(FenceView { lock: variable("BRUIT_LOCK")?, token: variable("BRUIT_TOKEN")? }))
}

/// Restores a backup in the format of `bruit register export`.
fn import(file: &Path, if_absent: bool, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let entries = read_backup(file)?;
    let session = Session::open(control)?;
    let mut written = 0;
    let mut kept = 0;

    for batch in entries.chunks(REGISTER_REQUESTS_MAX) {
        let reply = session.request(&Request::RegisterImport { entries: batch.to_vec(), if_absent });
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

/// Reads and checks a whole backup, so that an invalid entry causes no partial import. Keeps only the last
/// value of each key, because the writes of a batch run in any order.
fn read_backup(file: &Path) -> Result<Vec<(String, Bytes)>, Failure> {
    let mut entries = BTreeMap::new();

    for write in Backup::load(file)?.writes {
        let invalid = |reason: &str| {
            Failure::Usage(format!("{}, key {}: {reason}", input::name(file), quoted(&write.key)))
        };
        if write.ttl_ms.is_some() {
            return Err(invalid("registers do not expire; remove life_ms"));
        }

        let value = write.value.as_ref().and_then(Bytes::to_vec).unwrap_or_default();
        RegisterRequest::put(&write.key, &*value)
            .validate()
            .map_err(|rejected| invalid(&rejected.to_string()))?;
        entries.insert(write.key, Bytes::of(&value));
    }
    Ok(entries.into_iter().collect())
}
