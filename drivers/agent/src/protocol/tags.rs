//! Formatting of tags, shared by log lines and replies.

use std::collections::BTreeMap;

use crate::base::label::harmless;

/// Formats tags as comma-separated `key=value` pairs.
pub(crate) fn tags_text(tags: &BTreeMap<String, String>) -> String {
    let tags: Vec<_> = tags.iter().map(|(key, value)| harmless(&format!("{key}={value}"))).collect();
    tags.join(",")
}
