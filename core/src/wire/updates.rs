//! Fast encoders that write a membership update together with its tag and length. A datagram can carry dozens
//! of updates.

use super::kind::Kind;
use super::member::{Accused, Verdict};
use super::parts::RecordParts;
use super::sizes::{ACCUSED_BYTES, MESSAGE_BYTES, VERDICT_BYTES};

/// Returns the tag and length that precede a body of `len` bytes.
#[inline]
fn message_header(kind: Kind, len: usize) -> [u8; MESSAGE_BYTES] {
    let [low, high] = u16::try_from(len).expect("a message fits a datagram").to_le_bytes();
    [kind.tag().expect("only known kinds are encoded"), low, high]
}

/// Returns the tag and length of an [`Alive`](super::Alive) message whose record has `len` bytes.
#[inline]
pub(crate) fn alive_header(len: usize) -> [u8; MESSAGE_BYTES] {
    message_header(Kind::Alive, len)
}

impl Verdict {
    /// Encodes the message, including its tag and length.
    #[inline]
    pub(crate) fn message(&self) -> [u8; MESSAGE_BYTES + VERDICT_BYTES] {
        let mut message = [0; MESSAGE_BYTES + VERDICT_BYTES];
        message[..MESSAGE_BYTES].copy_from_slice(&message_header(Kind::Verdict, VERDICT_BYTES));
        message[MESSAGE_BYTES..].copy_from_slice(&self.body());
        message
    }
}

impl Accused {
    /// Encodes the message, including its tag and length.
    #[inline]
    pub(crate) fn message(&self) -> [u8; MESSAGE_BYTES + ACCUSED_BYTES] {
        let mut message = [0; MESSAGE_BYTES + ACCUSED_BYTES];
        message[..MESSAGE_BYTES].copy_from_slice(&message_header(Kind::Accused, ACCUSED_BYTES));
        message[MESSAGE_BYTES..].copy_from_slice(&self.body());
        message
    }
}

impl RecordParts<'_> {
    /// Calls `push` with the three slices that form the record's [`Alive`](super::Alive) message.
    #[inline]
    pub(crate) fn message(&self, push: impl FnOnce([&[u8]; 3]) -> bool) -> bool {
        let (mut prefix, len) = self.prefix();
        let name = self.name;
        let rest = self.profile.rest;
        let body_len = len - MESSAGE_BYTES + name.len() + rest.len();
        prefix[..MESSAGE_BYTES].copy_from_slice(&alive_header(body_len));
        push([&prefix[..len], name, rest])
    }
}
