//! Builds write requests from command-line arguments.

use std::ffi::OsStr;

use bruit::core::Version;

use crate::base::bytes::Bytes;
use crate::base::duration::millis;
use crate::base::failure::Failure;
use crate::cli::PutArgs;
use crate::client::follow;
use crate::protocol::maps::{NewValue, WriteView};

/// Returns the bytes to send or write. Warns if they are empty, which often means an unset variable in a
/// script.
pub(crate) fn payload(description: &str, arg: &OsStr) -> Result<Vec<u8>, Failure> {
    let payload = follow::payload(arg)?;
    if payload.is_empty() {
        eprintln!("bruit: the {description} is empty");
    }
    Ok(payload)
}

/// Converts `--if-version` and `--if-absent` to the field `expect` of a request.
pub(crate) fn expected_version(if_version: Option<Version>, if_absent: bool) -> Option<String> {
    if if_absent { Some(String::new()) } else { if_version.map(|version| version.to_string()) }
}

/// The write for a key and its new value.
pub(crate) fn put_write(put: &PutArgs) -> Result<WriteView, Failure> {
    let PutArgs { key, value, ttl, if_version, if_absent, if_changed } = put;
    let expect = expected_version(*if_version, *if_absent);
    let value = NewValue::Bytes(Bytes::of(&payload("value", value)?));
    Ok(WriteView {
        key: key.clone(),
        value,
        ttl_ms: ttl.map(millis),
        expect,
        if_changed: *if_changed,
        ..WriteView::default()
    })
}

/// The write that deletes a key.
pub(crate) fn delete_write(key: &str, if_version: Option<Version>) -> WriteView {
    let expect = if_version.map(|version| version.to_string());
    WriteView { key: key.to_owned(), value: NewValue::Null, expect, ..WriteView::default() }
}
