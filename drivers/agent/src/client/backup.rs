//! Parses the input of `bruit kv import` and `bruit register import`: one JSON object per line, or an export of etcd or Consul.

use std::collections::BTreeMap;
use std::io::{BufRead, Cursor, Read};
use std::path::Path;

use bruit::core::limits::{KEY_BYTES_MAX, REGISTER_BYTES_MAX, WRITE_BYTES_MAX};
use bruit::internal::text::decode;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::input::{self, DOCUMENT_BYTES_MAX};
use crate::base::label::{abridged, quoted};
use crate::client::foreign_exports::{ForeignEntry, is_document, parse_document};
use crate::client::quota::{Quota, Target};
use crate::protocol::maps::{NewValue, WriteView};

/// The maximum length of a line. The largest entry fits even if JSON escapes every byte.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of the entries that later lines replace. It ends an input that repeats its keys forever.
const REPLACED_BYTES_MAX: usize = 1 << 30;
/// This much of an input shows whether it is a whole export of another store.
const START_BYTES: u64 = 256;
/// The maximum number of unknown fields that get a warning.
const WARNINGS_MAX: usize = 8;

const EXAMPLE_LINE: &str = r#"{"key":"flags/dark","value":"on"}"#;

/// One line of a backup.
#[derive(Deserialize)]
struct Record {
    key: String,
    value: Option<Value>,
    life_ms: Option<u64>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// A parsed backup.
#[derive(Debug)]
pub(super) struct Backup {
    /// The last entry of each key.
    writes: BTreeMap<String, WriteView>,
    /// The unknown fields, each with the first line that contains it.
    unknown: BTreeMap<String, usize>,
    /// The first line whose value expires at once.
    expired: Option<usize>,
    /// The keys that had a lease in etcd, and those that had flags in Consul.
    leased: Vec<String>,
    flagged: Vec<String>,
    limit: Quota,
    /// The size of `writes`, as counted against the quota.
    pub(super) bytes: usize,
    replaced_bytes: usize,
}

impl Backup {
    const fn new(limit: Quota) -> Self {
        Self {
            writes: BTreeMap::new(),
            unknown: BTreeMap::new(),
            expired: None,
            leased: Vec::new(),
            flagged: Vec::new(),
            limit,
            bytes: 0,
            replaced_bytes: 0,
        }
    }

    /// Reads a file or standard input, and prints the warnings. Fails as soon as the entries exceed `limit`.
    pub(super) fn load(file: &Path, limit: Quota) -> Result<Self, Failure> {
        let name = input::name(file);
        let opened =
            input::open(file).map_err(|error| Failure::Usage(format!("cannot read {name}: {error}")))?;

        let mut backup = Self::new(limit);
        if let Err(error) = backup.read(opened) {
            let failure = if backup.bytes > limit.bytes { Failure::Refused } else { Failure::Usage };
            return Err(failure(format!("{name}, {error}")));
        }

        for warning in backup.warnings() {
            eprintln!("bruit: {warning}");
        }
        Ok(backup)
    }

    /// Returns one write for each key, with the condition `expect`.
    pub(super) fn into_writes(self, expect: Option<&str>) -> Vec<WriteView> {
        self.writes
            .into_values()
            .map(|write| WriteView { expect: expect.map(str::to_owned), ..write })
            .collect()
    }

    /// Reads a whole backup. Stops at the first invalid line.
    fn read(&mut self, mut input: impl BufRead) -> Result<(), String> {
        let mut start = Vec::new();
        input.by_ref().take(START_BYTES).read_to_end(&mut start).map_err(|error| error.to_string())?;

        // These bytes never occur in UTF-8, so they indicate a UTF-16 byte-order mark.
        let is_read_whole =
            matches!(start[..], [0xfe | 0xff, ..]) || is_document(&String::from_utf8_lossy(&start));
        let input = Cursor::new(start).chain(input);
        if !is_read_whole {
            return self.read_lines(input);
        }

        let text = input::read_text(input, DOCUMENT_BYTES_MAX)?;
        if is_document(&text) {
            return parse_document(&text)?.iter().try_for_each(|entry| self.add_foreign(entry));
        }
        self.read_lines(Cursor::new(text))
    }

    fn read_lines(&mut self, mut input: impl BufRead) -> Result<(), String> {
        let mut number = 1;
        while let Some(text) = next_line(&mut input).map_err(|error| format!("line {number}: {error}"))? {
            // The text can contain several lines, because decoding turns a lone carriage return into a line
            // break.
            for line in text.lines() {
                self.add(line, number).map_err(|error| format!("line {number}: {error}"))?;
                number += 1;
            }
        }
        Ok(())
    }

    fn add(&mut self, line: &str, number: usize) -> Result<(), String> {
        if line.trim().is_empty() {
            return Ok(());
        }

        let invalid = |error| format!("invalid backup entry: {error}; a valid line is {EXAMPLE_LINE}");
        let Record { key, value, life_ms, others } = serde_json::from_str(line).map_err(invalid)?;
        if ForeignEntry::MARKS.iter().any(|mark| others.contains_key(*mark)) {
            return self.add_foreign(&serde_json::from_str(line).map_err(invalid)?);
        }
        let value = parse_value(value.ok_or("the value is missing")?)?;

        // Ignore `version` without a warning: every export contains it, but an import assigns new versions.
        for field in others.into_keys().filter(|field| field != "version") {
            if self.unknown.len() < WARNINGS_MAX {
                self.unknown.entry(field).or_insert(number);
            }
        }

        if life_ms == Some(0) {
            self.expired.get_or_insert(number);
        }
        self.insert(key, value, life_ms)
    }

    fn add_foreign(&mut self, entry: &ForeignEntry) -> Result<(), String> {
        let (key, value) = entry.decode()?;
        self.leased.extend((entry.lease != 0).then(|| key.clone()));
        self.flagged.extend((entry.flags != 0).then(|| key.clone()));

        let name = abridged(&quoted(&key));
        self.insert(key, Bytes::of(&value), None).map_err(|error| format!("key {name}: {error}"))
    }

    fn insert(&mut self, key: String, value: Bytes, ttl_ms: Option<u64>) -> Result<(), String> {
        let len = value.to_vec().ok_or("the value is not hexadecimal")?.len();
        let bytes_max = match self.limit.target {
            Target::Kv => WRITE_BYTES_MAX,
            Target::Registers => REGISTER_BYTES_MAX,
        };
        if key.len() > KEY_BYTES_MAX || Target::Kv.entry_bytes(&key, Some(&value)) > bytes_max {
            return Err(format!(
                "key or value too long: the key is {} bytes and the value is {len} bytes, but a key has at most \
                 {KEY_BYTES_MAX}, and both with 32 more at most {bytes_max}",
                key.len()
            ));
        }

        let write = WriteView { key, value: NewValue::Bytes(value), ttl_ms, ..WriteView::default() };
        let Quota { target, bytes: max } = self.limit;
        self.bytes += target.write_bytes(&write);
        let replaced = self.writes.insert(write.key.clone(), write).map_or(0, |old| target.write_bytes(&old));
        self.bytes -= replaced;
        self.replaced_bytes += replaced;

        if self.bytes > max {
            return Err(format!(
                "import too large: the entries exceed the {max} bytes that fit within {}; nothing was \
                 written; check that this is the right file",
                target.setting()
            ));
        }
        if self.replaced_bytes > REPLACED_BYTES_MAX {
            return Err("input too large: the repeated keys exceed 1 GiB; list each key once".to_owned());
        }
        Ok(())
    }

    /// Returns a warning for each unknown field, for values that expire at once, and for what bruit cannot keep.
    fn warnings(&self) -> impl Iterator<Item = String> {
        let expired = self.expired.map(|line| {
            format!("life_ms is 0 (first in line {line}), which deletes the key; omit it for a value without a TTL")
        });
        let unknown = self.unknown.iter().map(|(field, line)| {
            format!(
                "unknown field {} is ignored (first in line {line}); the fields are key, value and life_ms, \
                 the TTL in milliseconds",
                abridged(&quoted(field))
            )
        });
        let leased = self
            .leased
            .iter()
            .map(|key| format!("key {} had a lease in etcd, and will not expire", quoted(key)));
        let flagged = self
            .flagged
            .iter()
            .map(|key| format!("key {} had flags in Consul, which are dropped", quoted(key)));
        unknown.chain(expired).chain(leased).chain(flagged)
    }
}

/// Reads and decodes the next line. Returns `None` at the end of the input.
fn next_line(input: &mut impl BufRead) -> Result<Option<String>, String> {
    let mut line = Vec::new();
    let len =
        input.take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut line).map_err(|error| error.to_string())?;
    if len as u64 > LINE_BYTES_MAX {
        return Err("line too long: the limit is 1 MiB; write one JSON object per line".to_owned());
    }
    if str::from_utf8(&line).is_err() {
        return Err("invalid UTF-8; save the file as UTF-8".to_owned());
    }
    (len > 0).then(|| decode(&line)).transpose()
}

fn parse_value(value: Value) -> Result<Bytes, &'static str> {
    if let Value::String(text) = value {
        return Ok(Bytes::Text(text));
    }
    serde_json::from_value(value).map_err(|_| r#"the value must be a string, {"text":".."} or {"hex":".."}"#)
}

/// Splits writes into batches that the agent accepts in one request.
pub(super) fn batches(writes: Vec<WriteView>) -> Vec<Vec<WriteView>> {
    let mut batches: Vec<Vec<WriteView>> = Vec::new();
    let mut free_bytes = 0;

    for write in writes {
        let bytes = Target::Kv.write_bytes(&write);
        match batches.last_mut() {
            Some(batch) if bytes <= free_bytes => batch.push(write),
            Some(_) | None => {
                batches.push(vec![write]);
                free_bytes = WRITE_BYTES_MAX;
            }
        }
        free_bytes -= bytes;
    }
    batches
}

#[cfg(test)]
mod tests {
    use std::io::{self, BufReader};

    use super::*;
    use crate::protocol::maps::KvView;

    fn read_from(input: impl BufRead) -> Result<Backup, String> {
        let mut backup = Backup::new(Quota { target: Target::Kv, bytes: 120 });
        backup.read(input).map(|()| backup)
    }

    fn read(text: &str) -> Result<Backup, String> {
        read_from(text.as_bytes())
    }

    #[test]
    fn reading_stops_when_the_distinct_entries_exceed_the_quota() {
        let lines = ["a", "a", "a", "b", "c", "d", "e"].map(|key| format!(r#"{{"key":"{key}","value":""}}"#));
        assert!(read(&lines.join("\n")).is_err_and(|error| error.starts_with("line 6: import too large")));
    }

    #[test]
    fn exported_line_is_imported_unchanged_without_warnings() {
        let value = Some(Bytes::of(b"\xff\n"));
        let view = KvView { key: "k".into(), value: value.clone(), version: "1.2".into(), life_ms: Some(5) };
        let backup = read(&serde_json::to_string(&view).expect("plain data")).expect("valid");
        assert_eq!((backup.writes["k"].value.bytes(), backup.writes["k"].ttl_ms), (value.as_ref(), Some(5)));
        assert_eq!(backup.warnings().count(), 0);
    }

    #[test]
    fn string_values_are_imported_from_utf8_and_utf16() {
        let [a, b, c] = ["a", "b", "c"].map(|key| EXAMPLE_LINE.replace("flags/dark", key));
        let text = format!("\u{feff}{a}\r\n\r\n{b}\r{c}");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let values = read_from(bytes).expect("valid").writes.into_values().map(|write| write.value);
            assert_eq!(values.collect::<Vec<_>>(), vec![NewValue::Bytes(Bytes::of(b"on")); 3]);
        }
    }

    #[test]
    fn exports_of_etcd_and_consul_are_decoded_whole_or_as_lines() {
        let etcd =
            r#"{"key":"YS9i","create_revision":2,"mod_revision":2,"version":1,"value":"/wA=","lease":7}"#;
        let consul = r#"{"key":"a/b","flags":7,"value":"/wA="}"#;
        let range = format!("\u{feff}{{\r\n  \"header\": {{}},\r\n  \"kvs\": [{etcd}], \"count\": 1}}");

        for (text, lost) in
            [(etcd, "lease"), (&range, "lease"), (consul, "flags"), (&format!("[\n\t{consul}]"), "flags")]
        {
            let backup = read(text).expect("valid");
            assert_eq!(backup.writes["a/b"].value.bytes(), Some(&Bytes::of(b"\xff\0")), "{text}");
            std::assert_matches!(&backup.warnings().collect::<Vec<_>>()[..], [warning] if warning.contains(lost));
        }
        assert!(read(r#"{"header":{"revision":1}}"#).expect("an empty range").writes.is_empty());
    }

    #[test]
    fn unknown_field_gets_one_warning() {
        let backup = read(&"\n{\"key\":\"k\",\"value\":\"v\",\"ttl_ms\":1}".repeat(3)).expect("valid");
        let warnings: Vec<_> = backup.warnings().collect();
        std::assert_matches!(&warnings[..], [warning] if warning.contains("\"ttl_ms\" is ignored (first in line 2)"));
    }

    #[test]
    fn invalid_or_endless_line_is_rejected_with_its_line_number() {
        for (text, reason) in [
            ("\n{\"key\":\"k\"}", "line 2: the value is missing"),
            ("{\"key\":\"k\",\"value\":1}", "must be a string"),
            ("{", EXAMPLE_LINE),
            (r#"[{"key":"k","value":"text"}]"#, "missing field `flags`"),
            (r#"{"key":"/w==","mod_revision":2}"#, "not UTF-8"),
            (r#"{"header":{},"kvs":[],"count":1}"#, "--limit"),
            (r#"{"header":{},"kvs":[{"key":"YQ==","mod_revision":2}],"count":1}"#, "--keys-only"),
            ("[\n{}]", "not the output of `consul kv export`"),
        ] {
            assert!(read(text).is_err_and(|error| error.contains(reason)), "{text}");
        }

        let endless = read_from(BufReader::new(io::repeat(0)));
        assert!(endless.is_err_and(|error| error.starts_with("line 1: line too long")));
    }

    #[test]
    fn each_import_batch_fits_into_one_kv_write() {
        let write = |len| WriteView {
            if_changed: false,
            key: "k".into(),
            value: NewValue::Bytes(Bytes::of(&vec![b'x'; len])),
            ttl_ms: None,
            expect: None,
            ..WriteView::default()
        };
        let batches = batches([1, 60_000, 6_000, 65_000].map(write).into());
        assert_eq!(batches.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1, 1]);
    }
}
