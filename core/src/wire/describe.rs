//! Human-readable descriptions of datagrams, for traces, filters by message kind, and the simulator's
//! timeline.

use core::fmt;

use super::envelope::{Header, Messages, open_any};
use super::error::DecodeError;
use super::kind::Kind;
use super::sealed::{Protection, protection};
use crate::base::key_id::KeyId;

/// A valid datagram that can be displayed, such as `n1@5.0 -> n2 #9: ping 4, suspect n3@7.1 by n1`.
///
/// For an encrypted datagram, only the header is readable: `n1@5.0 -> n2 #9: encrypted with 81aa03ff`.
#[derive(Clone, Copy, Debug)]
pub struct Described<'a> {
    /// The header.
    pub header: Header,
    /// The id of the encryption key, or [`KeyId::UNSEALED`] if the datagram is unencrypted.
    pub key: KeyId,
    messages: Messages<'a>,
}

impl Described<'_> {
    /// Returns the kinds of the messages in order, up to the first that cannot be decoded.
    pub fn kinds(&self) -> impl Iterator<Item = Kind> {
        self.messages.map_while(Result::ok).map(|message| message.kind())
    }
}

/// Parses a datagram from any cluster for display. To see the messages of an encrypted datagram, first
/// decrypt it with [`Keyring::open`](crate::Keyring::open).
///
/// # Errors
/// Fails if the envelope is truncated, corrupt or of an unsupported version.
pub fn describe(bytes: &[u8]) -> Result<Described<'_>, DecodeError> {
    if let Ok(Protection::Seal(key)) = protection(bytes) {
        let header = bytes.first_chunk().ok_or(DecodeError::Truncated)?;
        return Ok(Described { header: Header::read(header)?, key, messages: Messages::NONE });
    }
    let datagram = open_any(bytes)?;
    Ok(Described { header: datagram.header, key: KeyId::UNSEALED, messages: datagram.messages })
}

impl fmt::Display for Described<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Header { sender, incarnation, receiver, sequence, .. } = self.header;
        write!(f, "{sender}@{incarnation} -> {receiver} #{sequence}:")?;
        if self.key != KeyId::UNSEALED {
            write!(f, " encrypted with {}", self.key)?;
        }

        for (i, message) in self.messages.enumerate() {
            f.write_str(if i == 0 { " " } else { ", " })?;
            match message {
                Ok(message) => write!(f, "{message}")?,
                Err(error) => write!(f, "({error})")?,
            }
        }
        Ok(())
    }
}
