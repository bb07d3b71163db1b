//! Builds the writes of `bruit register write`.

use std::collections::BTreeMap;
use std::path::Path;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::input::{self, DOCUMENT_BYTES_MAX};
use crate::base::label::quoted;
use crate::cli::{WriteArgs, version};
use crate::client::follow::payload;
use crate::client::kv::require_prefix;
use crate::client::writes::delete_write;
use crate::protocol::maps::WriteView;
use crate::protocol::registers::RegisterView;

const EMPTY_KEY: &str = "it is empty, which usually comes from an unset shell variable";

/// Returns one write for each key. The order of different options is unknown, so a key may appear only once.
pub(super) fn writes(args: &WriteArgs) -> Result<Vec<WriteView>, Failure> {
    let usage = |key: &str, reason: &str| Failure::Usage(format!("key {}: {reason}", quoted(key)));
    let pairs = args.put.as_chunks().0;
    if let Some([key, _]) = pairs.iter().filter(|[_, value]| value == "-").nth(1) {
        return Err(usage(key, "only one value can come from standard input"));
    }
    let read = |value: &str| payload(value.as_ref()).map(|bytes| Some(Bytes::of(&bytes)));
    let puts =
        pairs.iter().map(|[key, value]| Ok((key, read(value)?))).collect::<Result<Vec<_>, Failure>>()?;

    let mut writes = BTreeMap::new();
    for (key, value) in puts.into_iter().chain(args.delete.iter().map(|key| (key, None))) {
        if key.is_empty() {
            return Err(usage(key, EMPTY_KEY));
        }
        if writes.insert(key, WriteView { value: value.into(), ..delete_write(key, None) }).is_some() {
            return Err(usage(key, "it is changed twice"));
        }
    }

    let versions = args.if_version.as_chunks().0.iter().map(|[key, text]| (key, Some(text)));
    for (key, text) in versions.chain(args.if_absent.iter().map(|key| (key, None))) {
        let expected = text.map(|text| version(text)).transpose().map_err(|reason| usage(key, &reason))?;
        if key.is_empty() {
            return Err(usage(key, EMPTY_KEY));
        }
        let write = writes.entry(key).or_insert_with(|| WriteView { check: true, ..delete_write(key, None) });
        if write.expect.replace(expected.map_or_else(String::new, |version| version.to_string())).is_some() {
            return Err(usage(key, "it has two conditions"));
        }
    }

    let deletes = args.delete_prefix.iter().map(|prefix| delete_prefix(prefix));
    let checks =
        args.if_exported.as_chunks().0.iter().map(|[prefix, file]| check_prefix(prefix, Path::new(file)));
    writes.into_values().map(Ok).chain(deletes).chain(checks).collect()
}

pub(super) fn delete_prefix(prefix: &str) -> Result<WriteView, Failure> {
    require_prefix(prefix)?;
    Ok(WriteView { prefix: true, ..delete_write(prefix, None) })
}

/// Returns the condition that a prefix still has the registers in an export.
fn check_prefix(prefix: &str, export: &Path) -> Result<WriteView, Failure> {
    let invalid = |reason: String| {
        Failure::Usage(format!(
            "{} is not the output of `bruit register export`: {reason}",
            input::name(export)
        ))
    };
    let opened = input::open(export).map_err(|error| invalid(error.to_string()))?;
    let text = input::read_text(opened, DOCUMENT_BYTES_MAX).map_err(invalid)?;

    let (mut count, mut latest) = (0, None);
    for register in serde_json::Deserializer::from_str(&text).into_iter::<RegisterView>() {
        let register = register.map_err(|error| invalid(error.to_string()))?;
        if register.key.starts_with(prefix) {
            count += 1;
            latest = latest.max(Some(version(&register.version).map_err(invalid)?));
        }
    }

    let expect = Some(latest.map_or_else(String::new, |latest| latest.to_string()));
    Ok(WriteView { check: true, prefix: true, count: Some(count), expect, ..delete_write(prefix, None) })
}
