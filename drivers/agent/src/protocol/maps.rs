//! Values, writes and snapshots of member maps and the KV store, for display and for the control socket.

use std::collections::BTreeMap;
use std::time::Duration;

use bruit::core::kv::{Change, Entry};
use bruit::core::store::Value;
use bruit::core::{Expect, MemberState, Node, NodeId, Write};
use bruit::data::WriteKind;
use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::duration::{format_ms, millis};
use crate::base::format::state_name;
use crate::base::label::{harmless, label, quoted};
use crate::base::table::table;
use crate::cli::version;
use crate::protocol::messages::shortened;
use crate::protocol::probation::ON_PROBATION;
use crate::protocol::refusal::Refusal;

/// One value of a member's map, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ValueView {
    /// The id of the member that wrote the value.
    pub(crate) owner: String,
    pub(crate) name: String,
    pub(crate) state: String,
    /// Whether the owner is alive, but still reported as down because of flap damping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) on_probation: bool,
    pub(crate) key: String,
    /// `None` if the member has no value.
    pub(crate) value: Option<Bytes>,
    pub(crate) version: String,
    /// The remaining TTL in milliseconds, if the value expires.
    pub(crate) life_ms: Option<u64>,
    /// Whether the value ends with its owner's process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) transient: bool,
}

impl ValueView {
    pub(crate) fn new(node: &Node, owner: NodeId, key: &str, value: Option<&Value<'_>>) -> Self {
        let member = node.member(owner);
        let (name, state) = member
            .map_or((String::new(), MemberState::Left), |member| (member.name.into_owned(), member.state));

        Self {
            owner: owner.to_string(),
            name,
            state: state_name(state).to_owned(),
            on_probation: node.probation(owner).is_some(),
            key: key.to_owned(),
            value: value.map(|value| Bytes::of(&value.bytes)),
            version: value.map_or_else(String::new, |value| value.version.to_string()),
            life_ms: value.filter(|value| !value.is_transient()).and_then(|value| value.life).map(millis),
            transient: value.is_some_and(Value::is_transient),
        }
    }

    /// Formats the value as one human-readable line.
    pub(crate) fn line(&self) -> String {
        let value = self.value.as_ref().map_or_else(|| "(deleted)".to_owned(), shortened);
        format!("{}  {}  {value}", harmless(&self.key), label(&self.name, &self.owner))
    }
}

/// Formats each member's value for one key as a table.
pub(crate) fn values_text(values: &[ValueView]) -> String {
    let row = |value: &ValueView| {
        let bytes = value.value.as_ref().map_or_else(String::new, shortened);
        let ttl = if value.transient {
            "(transient)".to_owned()
        } else {
            value.life_ms.map_or_else(String::new, format_ms)
        };
        let state = if value.on_probation { ON_PROBATION } else { &value.state };
        [label(&value.name, &value.owner), state.to_owned(), bytes, ttl, value.version.clone()]
    };
    table(["MEMBER", "STATE", "VALUE", "EXPIRES IN", "VERSION"], &values.iter().map(row).collect::<Vec<_>>())
}

/// A live member, with the values of its map that have a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LiveMemberView {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) values: BTreeMap<String, Bytes>,
}

/// The field `value` of a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Option<Bytes>", into = "Option<Bytes>")]
pub(crate) enum NewValue {
    Bytes(Bytes),
    /// The key is deleted.
    Null,
    /// The client may have meant a delete, or only a check.
    #[default]
    Omitted,
}

impl NewValue {
    pub(crate) const fn bytes(&self) -> Option<&Bytes> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}

impl From<Option<Bytes>> for NewValue {
    fn from(value: Option<Bytes>) -> Self {
        value.map_or(Self::Null, Self::Bytes)
    }
}

impl From<NewValue> for Option<Bytes> {
    fn from(value: NewValue) -> Self {
        if let NewValue::Bytes(bytes) = value { Some(bytes) } else { None }
    }
}

/// A client's request to write one key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WriteView {
    pub(crate) key: String,
    #[serde(default)]
    pub(crate) value: NewValue,
    pub(crate) ttl_ms: Option<u64>,
    /// The version that the key must have; empty if it must have no value.
    pub(crate) expect: Option<String>,
    /// Whether to skip the write if it changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) if_changed: bool,
    /// Whether the write only checks its condition. This field and the next ones apply only to the registers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) check: bool,
    /// Whether the key stands for all keys that start with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) prefix: bool,
    /// The number of keys that a checked prefix must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u32>,
}

impl WriteView {
    /// Refuses a write that would delete its key only because the field `value` is missing.
    pub(crate) fn require_value(&self) -> Result<(), Refusal> {
        if self.value != NewValue::Omitted || self.check {
            return Ok(());
        }
        let advice = if self.prefix { "the prefix" } else { "the key, or send its value again to keep it" };
        Err(Refusal::invalid(format!(
            r#"missing value for {}: send "value":null to delete {advice}"#,
            quoted(&self.key)
        )))
    }

    fn kind(&self) -> Result<WriteKind, Refusal> {
        Ok(match (self.check, self.prefix, self.count) {
            (false, false, None) => WriteKind::Change,
            (true, false, None) => WriteKind::Check,
            (false, true, None) => WriteKind::DeletePrefix,
            (true, true, Some(count)) => WriteKind::CheckPrefix(count),
            _ => {
                let key = quoted(&self.key);
                return Err(Refusal::invalid(format!(
                    "invalid write of {key}: a check of a prefix needs count, and no other write takes it"
                )));
            }
        })
    }

    pub(crate) fn write(self) -> Result<Write, Refusal> {
        // Refuse a TTL without a value. The client probably intends to renew the key, but the write would
        // delete it.
        if self.value.bytes().is_none() && self.ttl_ms.is_some() {
            return Err(Refusal::invalid(format!(
                "ttl_ms without a value for {}: send the value again to renew the key, or omit ttl_ms to \
                 delete it",
                quoted(&self.key)
            )));
        }

        // Other stores treat a condition without a value as a check.
        if self.expect.is_some() {
            self.require_value()?;
        }

        let value = self.value.bytes().map(|value| value.to_vec().ok_or("the value is not hexadecimal"));
        let expect = parse_expect(self.expect.as_deref())?;

        let kind = self.kind()?;
        let mut write = Write::delete(self.key.as_str()).expect(expect);
        write.kind = kind;
        write.value = value.transpose().map_err(Refusal::invalid)?;
        write.ttl = self.ttl_ms.map(Duration::from_millis);
        Ok(write)
    }
}

/// Parses the condition of a write: a version, or an empty string if the key must have no value.
pub(crate) fn parse_expect(expect: Option<&str>) -> Result<Expect, Refusal> {
    Ok(match expect {
        None => Expect::Anything,
        Some("") => Expect::Nothing,
        Some(text) => Expect::Version(version(text).map_err(Refusal::invalid)?),
    })
}

/// Member maps, keyed by the owner's name.
pub(crate) type SnapshotView = BTreeMap<String, BTreeMap<String, Bytes>>;

/// A KV entry, for display and for backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KvView {
    pub(crate) key: String,
    /// `None` if the key was deleted or has expired.
    pub(crate) value: Option<Bytes>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) version: String,
    /// The remaining TTL in milliseconds, if the value expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) life_ms: Option<u64>,
}

impl KvView {
    pub(crate) fn of(entry: &Entry<'_>) -> Self {
        Self {
            key: entry.key.clone().into_owned(),
            value: Some(Bytes::of(&entry.bytes)),
            version: entry.version.to_string(),
            life_ms: entry.life.map(millis),
        }
    }

    pub(crate) fn from_change(Change { key, value }: &Change<'_>) -> Self {
        let deleted =
            || Self { key: key.clone().into_owned(), value: None, version: String::new(), life_ms: None };
        value.as_ref().map_or_else(deleted, Self::of)
    }

    /// Formats the entry as one human-readable line.
    pub(crate) fn line(&self) -> String {
        let value = self.value.as_ref().map_or_else(|| "(deleted)".to_owned(), shortened);
        format!("{}  {value}", harmless(&self.key))
    }
}

/// The table of keys and values.
pub(crate) fn entries_text(entries: &[KvView]) -> String {
    let row = |entry: &KvView| {
        let value = entry.value.as_ref().map_or_else(String::new, shortened);
        [harmless(&entry.key), value, entry.life_ms.map_or_else(String::new, format_ms)]
    };
    table(["KEY", "VALUE", "EXPIRES IN"], &entries.iter().map(row).collect::<Vec<_>>())
}

/// The starting point of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchStart {
    /// The watch reports only later changes.
    Changes,
    /// The watch reports the current values first, and then later changes.
    Values,
}

impl From<bool> for WatchStart {
    /// Converts the field `initial` of a request.
    fn from(initial: bool) -> Self {
        if initial { Self::Values } else { Self::Changes }
    }
}
