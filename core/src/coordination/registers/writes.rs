//! Turns a write into the changes of one entry, if the leader may execute it (rule I17).

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::env::Env;
use super::message::{Change, Outcome, ReplicaSet};
use super::quota::{Purpose, check_quota};
use super::table::Table;
use crate::api::register::{RegisterOp, RegisterRequest};
use crate::api::write::WriteKind;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;

/// Returns a voter or a replica that is known to run 0.2.0. It could not decode the deletion of a prefix.
pub(super) fn outdated_voter(table: &Table, env: &Env<'_>) -> Option<NodeId> {
    let mut replicas = env.voters.iter().chain(table.sets.iter().flat_map(ReplicaSet::keys)).copied();
    replicas.find(|id| *id != env.me && env.directory.has_reserve(*id) == Some(false))
}

/// Takes the values of a write, and returns its changes. Fails unless all of them can happen.
pub(super) fn take_rows(
    request: &mut RegisterRequest,
    table: &Table,
    env: &Env<'_>,
) -> Result<Vec<Change>, Outcome> {
    table.check_conditions(request)?;
    let purpose = Purpose::of(request, table);

    // A prefix follows any shorter one that covers it.
    let mut prefixes: Vec<String> = request.deleted_prefixes().map(String::from).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|inner, outer| inner.starts_with(outer.as_str()));

    let key = || request.key.clone();
    let rows = match &mut request.op {
        RegisterOp::Put(value) => vec![Change::Row { key: key(), value: Some(core::mem::take(value)) }],
        RegisterOp::Delete => vec![Change::Row { key: key(), value: None }],
        RegisterOp::Write(writes) => {
            let changes = writes.iter_mut().filter(|write| write.kind == WriteKind::Change);
            let mut last = SortedMap::new();
            last.extend(changes.map(|write| (write.key.clone(), write.value.take())));

            let rows = last.into_iter().map(|(key, value)| Change::Row { key, value });
            prefixes.into_iter().map(Change::DeletePrefix).chain(rows).collect()
        }
        RegisterOp::Get
        | RegisterOp::List
        | RegisterOp::Snapshot
        | RegisterOp::ListFirst(_)
        | RegisterOp::ListAfter { .. } => Vec::new(),
    };

    check_quota(purpose, &rows, table, env)?;
    Ok(rows)
}
