//! Reads the output of `etcdctl get --prefix -w json` and of `consul kv export`.

use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::Value;

use crate::base::label::quoted;

/// One key of either store.
#[derive(Debug, Deserialize)]
pub(super) struct ForeignEntry {
    key: String,
    /// Both stores may omit an empty value.
    value: Option<String>,
    /// Only etcd has it, and encodes its keys too.
    mod_revision: Option<Value>,
    #[serde(default)]
    pub(super) lease: i64,
    #[serde(default)]
    pub(super) flags: u64,
}

impl ForeignEntry {
    /// The fields that show that a line comes from one of these stores.
    pub(super) const MARKS: [&str; 2] = ["mod_revision", "flags"];

    pub(super) fn decode(&self) -> Result<(String, Vec<u8>), String> {
        let store = if self.mod_revision.is_some() { "etcd" } else { "Consul" };
        let invalid =
            |reason| format!("key {} looks like an export of {store}, but {reason}", quoted(&self.key));

        let value = BASE64.decode(self.value.as_deref().unwrap_or_default().as_bytes());
        let value = value.map_err(|_| invalid("its value is not base64"))?;
        if self.mod_revision.is_none() {
            return Ok((self.key.clone(), value));
        }

        let key = BASE64.decode(self.key.as_bytes()).map_err(|_| invalid("it is not base64"))?;
        Ok((
            String::from_utf8(key)
                .map_err(|_| invalid("its decoded bytes are not UTF-8, as bruit's keys must be"))?,
            value,
        ))
    }
}

#[derive(Deserialize)]
struct EtcdRange {
    #[serde(default)]
    kvs: Vec<ForeignEntry>,
    #[serde(default)]
    count: usize,
}

/// Returns whether an input starts like a whole export of either store.
pub(super) fn is_document(start: &str) -> bool {
    let start = start.trim_start_matches('\u{feff}').trim_start();
    start.starts_with('[')
        || start.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with("\"header\""))
}

pub(super) fn parse_document(text: &str) -> Result<Vec<ForeignEntry>, String> {
    if text.trim_start().starts_with('[') {
        return parse_array(text);
    }

    let range: EtcdRange =
        serde_json::from_str(text).map_err(|error| format!("invalid export of etcd: {error}"))?;
    let has_only_keys = !range.kvs.is_empty() && range.kvs.iter().all(|entry| entry.value.is_none());
    if range.count > range.kvs.len() || has_only_keys {
        return Err("incomplete export of etcd: it lacks keys, or has no values; repeat `etcdctl get` without --limit, \
                    --keys-only and --count-only".to_owned());
    }
    Ok(range.kvs)
}

/// An array without the marks could have values in plain text, which would be decoded to nonsense.
fn parse_array(text: &str) -> Result<Vec<ForeignEntry>, String> {
    let invalid = |reason: String| {
        format!(
            "this JSON array is not the output of `consul kv export`: {reason}; a backup has one object per line"
        )
    };
    let entries: Vec<Value> = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;

    let parse = |entry: Value| {
        if ForeignEntry::MARKS.iter().all(|mark| entry.get(mark).is_none()) {
            return Err(invalid("missing field `flags`".to_owned()));
        }
        serde_json::from_value(entry).map_err(|error| invalid(error.to_string()))
    };
    entries.into_iter().map(parse).collect()
}
