//! A member's tags: a small map of strings, such as `role=db`, that every member sees in
//! [`Member::tags`](crate::Member).
//!
//! Tags have the same encoding in memory and in the member's record. They are sorted by key, so equal tags
//! have equal bytes. Tags are meant for operators and for selecting members; opaque application data belongs
//! in the metadata.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::base::limits::{TAG_BYTES_MAX, TAGS_BYTES_MAX};

/// A member's tags, sorted by key.
///
/// Their keys and values, plus 2 bytes per tag, must not exceed `limits::TAGS_BYTES_MAX` (192) bytes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Tags<'a> {
    /// The encoded tags: each key and each value, preceded by a length byte.
    bytes: Cow<'a, [u8]>,
}

/// The reason why tags cannot be encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TagError {
    /// The key is empty or contains `=`, or the key or the value is longer than [`TAG_BYTES_MAX`].
    Invalid {
        /// The key of the invalid tag.
        key: String,
    },
    /// The encoded tags exceed [`TAGS_BYTES_MAX`].
    TooLong {
        /// The encoded length in bytes.
        len: usize,
    },
}

impl<'a> Tags<'a> {
    /// Returns the value of the tag with this key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.iter().find(|(other, _)| *other == key).map(|(_, value)| value)
    }

    /// Iterates over the keys and values, in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        pairs(&self.bytes).flatten()
    }

    /// Returns whether there are no tags.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Copies the tags into a map, which can be edited and set again.
    #[must_use]
    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.iter().map(|(key, value)| (key.into(), value.into())).collect()
    }

    /// Copies any borrowed data and returns owned tags.
    #[must_use]
    pub fn into_owned(self) -> Tags<'static> {
        Tags { bytes: Cow::Owned(self.bytes.into_owned()) }
    }

    /// Wraps bytes that [`are_valid_tags`] has already accepted.
    pub(crate) const fn trusted(bytes: &'a [u8]) -> Self {
        Self { bytes: Cow::Borrowed(bytes) }
    }
}

/// Encodes tags for a member record.
///
/// # Errors
/// Fails if a tag is invalid, or if the tags are too long in total.
pub(crate) fn encode(tags: &BTreeMap<String, String>) -> Result<Vec<u8>, TagError> {
    let mut bytes = Vec::new();
    for (key, value) in tags {
        let fits = |text: &String| text.len() <= TAG_BYTES_MAX;
        if key.is_empty() || key.contains('=') || !fits(key) || !fits(value) {
            return Err(TagError::Invalid { key: key.clone() });
        }

        for text in [key, value] {
            bytes.push(u8::try_from(text.len()).unwrap_or(u8::MAX));
            bytes.extend_from_slice(text.as_bytes());
        }
    }

    if bytes.len() > TAGS_BYTES_MAX { Err(TagError::TooLong { len: bytes.len() }) } else { Ok(bytes) }
}

/// Returns whether the bytes are valid encoded tags: all strings are UTF-8, and the keys are non-empty,
/// ascending and free of `=`.
pub(crate) fn are_valid_tags(bytes: &[u8]) -> bool {
    let mut previous_key = "";
    bytes.len() <= TAGS_BYTES_MAX
        && pairs(bytes).all(|pair| {
            pair.is_some_and(|(key, _)| {
                let is_valid_key = key > previous_key && !key.contains('=');
                previous_key = key;
                is_valid_key
            })
        })
}

/// Iterates over encoded tags. At a malformed tag, the iterator yields `None` and stops.
fn pairs(mut bytes: &[u8]) -> impl Iterator<Item = Option<(&str, &str)>> {
    core::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }

        let pair = read_str(&mut bytes).and_then(|key| Some((key, read_str(&mut bytes)?)));
        if pair.is_none() {
            bytes = &[];
        }
        Some(pair)
    })
}

/// Reads a length-prefixed string from the front of `bytes`.
fn read_str<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let (len, rest) = bytes.split_first()?;
    let (text, rest) = rest.split_at_checked(usize::from(*len))?;
    *bytes = rest;
    core::str::from_utf8(text).ok()
}

/// Formats the tags as comma-separated `key=value` pairs.
impl fmt::Display for Tags<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (key, value)) in self.iter().enumerate() {
            write!(f, "{}{key}={value}", if index > 0 { "," } else { "" })?;
        }
        Ok(())
    }
}

impl fmt::Debug for Tags<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Serialises the tags as a map of strings.
impl Serialize for Tags<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.iter().count()))?;
        for (key, value) in self.iter() {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::ToString;

    use super::*;

    fn map(tags: &[(&str, &str)]) -> BTreeMap<String, String> {
        tags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn tags_round_trip_through_their_encoding() {
        let original = map(&[("role", "db"), ("dc", ""), ("größe", "µ=1,2")]);
        let bytes = encode(&original).expect("the tags are valid");
        assert!(are_valid_tags(&bytes));

        let tags = Tags::trusted(&bytes);
        assert_eq!(tags.to_map(), original);
        assert_eq!((tags.get("role"), tags.get("dc"), tags.get("ro")), (Some("db"), Some(""), None));
        assert_eq!(format!("{tags}"), "dc=,größe=µ=1,2,role=db");
        assert_eq!(tags.clone().into_owned(), tags);
        assert!(Tags::default().is_empty() && !tags.is_empty());
    }

    #[test]
    fn invalid_and_oversized_tags_are_rejected() {
        let long = "x".repeat(TAG_BYTES_MAX + 1);
        for (key, value) in [("", "x"), ("a=b", "x"), (&long, "x"), ("x", &long)] {
            assert_eq!(encode(&map(&[(key, value)])), Err(TagError::Invalid { key: key.into() }));
        }

        let longest = "x".repeat(TAGS_BYTES_MAX - 3);
        assert!(encode(&map(&[("a", &longest)])).is_ok_and(|bytes| are_valid_tags(&bytes)));
        let len = TAGS_BYTES_MAX + 1;
        assert_eq!(encode(&map(&[("ab", &longest)])), Err(TagError::TooLong { len }));
    }

    #[test]
    fn malformed_tag_encodings_are_rejected() {
        assert!(are_valid_tags(b"") && are_valid_tags(b"\x01a\x00\x01b\x01x"));

        let malformed: [&[u8]; 7] = [
            b"\x01b\x00\x01a\x00",
            b"\x01a\x00\x01a\x00",
            b"\x00\x01x",
            b"\x01a",
            b"\x01a\x02x",
            b"\x01=\x00",
            b"\x01\xff\x00",
        ];
        for bytes in malformed {
            assert!(!are_valid_tags(bytes), "{bytes:?}");
        }

        assert!(!are_valid_tags(&[1, b'a', 191].iter().copied().chain([b'x'; 191]).collect::<Vec<_>>()));
    }
}
