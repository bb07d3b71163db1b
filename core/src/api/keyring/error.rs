//! Errors from parsing a key file or creating a key.

use core::fmt;

use super::base64::KEY_CHARS;
use crate::base::limits::KEYRING_LINES_MAX as LINES_MAX;

/// An error from parsing a keyring or creating a key. It never contains key material.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyringError {
    /// The crate was built without the `seal` feature.
    NoCipher,
    /// The key's id is 0, which is reserved for unencrypted datagrams. Generate a different key.
    NoId,
    /// The input contains neither a key nor `unsealed`.
    Empty,
    /// A line has the wrong length for a key.
    Length {
        /// The line number, starting at 1.
        line: usize,
        /// The number of characters found.
        chars: usize,
    },
    /// A line has the length of a key but is not valid base64.
    NotBase64 {
        /// The line number, starting at 1.
        line: usize,
    },
    /// A key is followed by something other than a valid `replaces` clause.
    NotReplaced {
        /// The line number, starting at 1.
        line: usize,
    },
    /// The file has more than five entries. Each key is an entry, and so is the line `unsealed`.
    TooMany {
        /// The number of the first excess line, starting at 1.
        line: usize,
    },
}

impl KeyringError {
    /// Returns the number of the invalid line, starting at 1, if the error concerns a single line.
    #[must_use]
    pub const fn line(&self) -> Option<usize> {
        match self {
            Self::Length { line, .. }
            | Self::NotBase64 { line }
            | Self::NotReplaced { line }
            | Self::TooMany { line } => Some(*line),
            Self::NoCipher | Self::NoId | Self::Empty => None,
        }
    }
}

impl fmt::Display for KeyringError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCipher => {
                write!(f, "this program was built without encryption (feature `seal` of bruit-core)")
            }
            Self::NoId => write!(f, "this key cannot be used, because its id is 0; generate a different key"),
            Self::Empty => write!(f, "there is no key: make one with `bruit keygen`"),
            Self::Length { line, chars } => {
                write!(f, "line {line}: a key has {KEY_CHARS} characters of base64, this one has {chars}")
            }
            Self::NotBase64 { line } => write!(f, "line {line}: the key is not valid base64"),
            Self::NotReplaced { line } => write!(
                f,
                "line {line}: only `replaces ID since 2026-03-04T18:30:00Z` may follow a key; start comments with #"
            ),
            Self::TooMany { line } => {
                write!(f, "line {line}: a key file may have at most {} entries; delete an old key", LINES_MAX)
            }
        }
    }
}

impl fmt::Debug for KeyringError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyringError: {self}")
    }
}

impl core::error::Error for KeyringError {}
