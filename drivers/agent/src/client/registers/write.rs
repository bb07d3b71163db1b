//! Builds the writes of `bruit register write`.

use std::collections::BTreeMap;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::cli::{WriteArgs, version};
use crate::client::follow::payload;
use crate::client::writes::delete_write;
use crate::protocol::maps::WriteView;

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
            return Err(usage(key, "it is empty, which usually comes from an unset shell variable"));
        }
        if writes.insert(key, WriteView { value: value.into(), ..delete_write(key, None) }).is_some() {
            return Err(usage(key, "it is changed twice"));
        }
    }

    let versions = args.if_version.as_chunks().0.iter().map(|[key, text]| (key, Some(text)));
    for (key, text) in versions.chain(args.if_absent.iter().map(|key| (key, None))) {
        let expected = text.map(|text| version(text)).transpose().map_err(|reason| usage(key, &reason))?;
        let write = writes
            .get_mut(key)
            .ok_or_else(|| usage(key, "a condition needs --put or --delete of its key"))?;
        if write.expect.replace(expected.map_or_else(String::new, |version| version.to_string())).is_some() {
            return Err(usage(key, "it has two conditions"));
        }
    }
    Ok(writes.into_values().collect())
}
