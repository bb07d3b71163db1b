//! Encoding of payloads, which are usually UTF-8 text, for JSON and for terminal output.

use std::fmt::Write;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde::{Deserialize, Serialize};

use crate::base::label::harmless;

/// Bytes in JSON: as text if they are UTF-8, else in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Bytes {
    Text(String),
    Hex(String),
}

impl Bytes {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Hex(HEXLOWER.encode(bytes)),
        }
    }

    /// Returns the bytes, or `None` if the hexadecimal encoding is invalid.
    pub(crate) fn to_vec(&self) -> Option<Vec<u8>> {
        match self {
            Self::Text(text) => Some(text.clone().into_bytes()),
            Self::Hex(hex) => HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok(),
        }
    }

    /// Formats the bytes as one line, with terminal control characters escaped.
    pub(crate) fn escaped(&self) -> String {
        match self {
            Self::Text(text) => escaped(text.as_bytes()),
            Self::Hex(_) => self.to_vec().map(|bytes| escaped(&bytes)).unwrap_or_default(),
        }
    }
}

/// Formats bytes as one line, with control characters and invalid UTF-8 escaped.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(&harmless(chunk.valid()));
        for byte in chunk.invalid() {
            write!(text, "\\x{byte:02x}").expect("printing into a string cannot fail");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arbitrary_bytes_survive_a_round_trip() {
        for bytes in [&b"hello"[..], b"", b"\xff\x00\x7f", "gr\u{fc}n\n".as_bytes()] {
            assert_eq!(Bytes::of(bytes).to_vec().as_deref(), Some(bytes));
        }

        assert_eq!(Bytes::of(b"\xff\x00"), Bytes::Hex("ff00".to_owned()));
        assert_eq!(Bytes::Hex("f".to_owned()).to_vec(), None);
        assert_eq!(Bytes::Hex("+f".to_owned()).to_vec(), None);
        assert_eq!(Bytes::Hex("zz".to_owned()).to_vec(), None);
    }

    #[test]
    fn control_characters_and_invalid_utf8_are_escaped() {
        assert_eq!(Bytes::of(b"a\nb\x1b[2J").escaped(), "a\\nb\\u{1b}[2J");
        assert_eq!(Bytes::of(b"a\xffb").escaped(), "a\\xffb");
        assert_eq!(Bytes::of("gr\u{fc}n".as_bytes()).escaped(), "gr\u{fc}n");
    }
}
