//! The envelope of a datagram: a header that names cluster, sender and receiver, and a checksum at the end.

use alloc::vec::Vec;

use serde::Serialize;

use super::checksum;
use super::codec::{Put, Reader};
use super::error::DecodeError;
use super::kind::{Kind, Message};
use super::lone_probe::LoneProbe;
use super::sizes::{CRC_BYTES, HEADER_BYTES};
use crate::base::id::{Incarnation, NodeId, hash64};

pub(super) const VERSION: u8 = 1;
pub(super) const CIPHER_NONE: u8 = 0;

/// Returns the tag that identifies a cluster in each header: a stable hash of its name (rule B13).
#[must_use]
pub fn cluster_tag(cluster: &str) -> u64 {
    hash64(cluster.as_bytes())
}

/// The header of a datagram: its cluster, sender and receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The tag of the cluster; see [`cluster_tag`].
    pub cluster: u64,
    /// The sending member. Never 0.
    pub sender: NodeId,
    /// The sender's incarnation, by which a receiver recognises stale datagrams (rule A4).
    pub incarnation: Incarnation,
    /// The sender's random boot number, which distinguishes processes with the same id (rule A2).
    pub boot: u64,
    /// The intended receiver, or [`NodeId::NOBODY`] if it is unknown or a multicast group (rule A5).
    pub receiver: NodeId,
    /// The sequence number, which the sending process increments for each datagram.
    pub sequence: u64,
}

/// A datagram whose envelope has been checked.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// The header.
    pub header: Header,
    /// The messages, not decoded yet.
    pub messages: Messages<'a>,
}

impl Header {
    /// Decodes a header, skipping the version and the encryption fields.
    #[inline]
    pub(super) fn read(bytes: &[u8; HEADER_BYTES]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(&bytes[8..]);
        Ok(Self {
            cluster: reader.u64()?,
            sender: reader.id()?,
            incarnation: reader.incarnation()?,
            boot: reader.u64()?,
            receiver: reader.id()?,
            sequence: reader.u64()?,
        })
    }

    /// Decodes the header of a datagram, encrypted or not, without authenticating it.
    pub(crate) fn peek(datagram: &[u8]) -> Option<Self> {
        Self::read(datagram.first_chunk()?).ok()
    }

    fn bytes(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0] = VERSION;
        bytes[1] = CIPHER_NONE;
        bytes[8..16].copy_from_slice(&self.cluster.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.sender.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.incarnation.epoch.to_le_bytes());
        bytes[32..36].copy_from_slice(&self.incarnation.counter.to_le_bytes());
        bytes[36..44].copy_from_slice(&self.boot.to_le_bytes());
        bytes[44..52].copy_from_slice(&self.receiver.0.to_le_bytes());
        bytes[52..60].copy_from_slice(&self.sequence.to_le_bytes());
        bytes
    }
}

/// The start of the header, which all datagrams of one incarnation share, with its checksum.
///
/// Encoding and checksumming the prefix only once saves a third of the CPU time of a small datagram.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct HeaderPrefix {
    bytes: [[u8; 4]; PREFIX_BYTES / 4],
    /// The checksum of the first [`CHECKSUMMED_BYTES`].
    checksum: u32,
}

const PREFIX_BYTES: usize = HEADER_BYTES - 16;
/// The number of prefix bytes whose checksum is cached. The CRC processes aligned 8-byte words, so this is a
/// multiple of 8 to keep the remaining bytes aligned.
const CHECKSUMMED_BYTES: usize = PREFIX_BYTES / 8 * 8;

impl HeaderPrefix {
    pub(crate) fn new(cluster: u64, sender: NodeId, incarnation: Incarnation, boot: u64) -> Self {
        let header = Header { cluster, sender, incarnation, boot, receiver: NodeId::NOBODY, sequence: 0 };
        let header = header.bytes();
        let mut bytes = [[0; 4]; PREFIX_BYTES / 4];
        bytes.as_flattened_mut().copy_from_slice(&header[..PREFIX_BYTES]);
        Self { bytes, checksum: checksum::checksum(&header[..CHECKSUMMED_BYTES]) }
    }

    /// Appends the header of a datagram to `out`.
    pub(crate) fn begin(&self, receiver: NodeId, sequence: u64, out: &mut Vec<u8>) {
        let mut header = [0; HEADER_BYTES];
        header[..PREFIX_BYTES].copy_from_slice(self.bytes.as_flattened());
        header[PREFIX_BYTES..][..8].copy_from_slice(&receiver.0.to_le_bytes());
        header[PREFIX_BYTES + 8..].copy_from_slice(&sequence.to_le_bytes());
        out.put(&header);
    }

    /// Returns the cached checksum, to pass to [`finish`].
    pub(crate) const fn checksum(&self) -> u32 {
        self.checksum
    }
}

/// Writes the checksum into the last four bytes of an unencrypted datagram. `prefix_checksum` comes from the
/// datagram's [`HeaderPrefix`].
pub(crate) fn finish(datagram: &mut [u8], prefix_checksum: u32) {
    let end = datagram.len() - CRC_BYTES;
    let checksum = checksum::extend(prefix_checksum, &datagram[CHECKSUMMED_BYTES..end]);
    datagram[end..].copy_from_slice(&checksum.to_le_bytes());
}

/// Writes the checksum like [`finish`], without a cached prefix checksum.
pub(crate) fn write_checksum(datagram: &mut [u8]) {
    let end = datagram.len() - CRC_BYTES;
    let checksum = checksum::checksum(&datagram[..end]);
    datagram[end..].copy_from_slice(&checksum.to_le_bytes());
}

/// Builds an unencrypted datagram from a header and encoded messages, for tests, fuzzing and tools.
#[must_use]
pub fn compose(header: &Header, messages: &[u8]) -> Vec<u8> {
    let mut out = header.bytes().to_vec();
    out.put(messages);
    let checksum = checksum::checksum(&out);
    out.put_u32(checksum);
    out
}

/// Checks the envelope of a datagram; `cluster` is the tag of the receiver's cluster.
///
/// # Errors
/// Fails if the datagram is corrupt or encrypted, or has a different format version or cluster.
pub fn open(bytes: &[u8], cluster: u64) -> Result<Datagram<'_>, DecodeError> {
    check_envelope(bytes, Some(cluster))
}

/// Checks the envelope of a datagram of any cluster.
///
/// # Errors
/// Fails if the datagram is corrupt or encrypted, or has a different format version.
pub(crate) fn open_any(bytes: &[u8]) -> Result<Datagram<'_>, DecodeError> {
    check_envelope(bytes, None)
}

#[inline]
fn check_envelope(bytes: &[u8], cluster: Option<u64>) -> Result<Datagram<'_>, DecodeError> {
    let (head, _) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or(DecodeError::Truncated)?;
    let [version, cipher, ..] = *head;
    if version != VERSION {
        return Err(DecodeError::Version(version));
    }

    let header = Header::read(head)?;
    if cluster.is_some_and(|cluster| header.cluster != cluster) {
        return Err(DecodeError::OtherCluster);
    }
    if cipher != CIPHER_NONE {
        return Err(DecodeError::Sealed);
    }

    let (covered, checksum) = bytes.split_last_chunk::<CRC_BYTES>().ok_or(DecodeError::Truncated)?;
    if checksum::checksum(covered) != u32::from_le_bytes(*checksum) {
        return Err(DecodeError::Checksum);
    }
    datagram(header, covered)
}

/// Parses a datagram that was already authenticated and decrypted. Its checksum field is ignored.
pub(crate) fn open_decrypted(bytes: &[u8]) -> Result<Datagram<'_>, DecodeError> {
    let header = Header::read(bytes.first_chunk().ok_or(DecodeError::Truncated)?)?;
    let (covered, _) = bytes.split_last_chunk::<CRC_BYTES>().ok_or(DecodeError::Truncated)?;
    datagram(header, covered)
}

#[inline]
fn datagram(header: Header, covered: &[u8]) -> Result<Datagram<'_>, DecodeError> {
    let body = covered.get(HEADER_BYTES..).ok_or(DecodeError::Truncated)?;
    if header.sender == NodeId::NOBODY {
        return Err(DecodeError::Invalid("sender"));
    }
    Ok(Datagram { header, messages: Messages { reader: Reader::new(body) } })
}

/// The messages of a datagram, in order. The first undecodable message yields an error and ends the
/// iteration.
#[derive(Clone, Copy, Debug)]
pub struct Messages<'a> {
    reader: Reader<'a>,
}

impl<'a> Messages<'a> {
    /// An empty list, for a datagram that is still encrypted.
    pub(super) const NONE: Self = Self { reader: Reader::new(&[]) };

    /// If the next message is an Alive, returns its unvalidated record and the messages that follow.
    #[inline]
    pub(crate) fn next_record(&self) -> Option<(&'a [u8], Self)> {
        let mut reader = self.reader;
        let (tag, body) = reader.message().ok()?;
        (Kind::Alive.tag() == Some(tag)).then_some((body, Self { reader }))
    }

    /// Iterates over the unvalidated records of all Alive messages.
    #[inline]
    pub(crate) fn records(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut reader = self.reader;
        let messages = core::iter::from_fn(move || reader.message().ok());
        messages.filter(|(tag, _)| Kind::Alive.tag() == Some(*tag)).map(|(_, body)| body)
    }

    /// Returns the next message like `next`, but keeps the lock summary of an election message.
    #[inline]
    pub fn next_whole(&mut self) -> Option<Result<Message<'a>, DecodeError>> {
        let mut reader = self.reader;
        let message = self.next()?;
        let Ok(message @ Message::Election(_)) = message else { return Some(message) };
        Some(reader.message().map(|(_, body)| message.with_trailer(body)))
    }

    /// Returns the ping or ack if it is the only message, which is the usual case in steady state.
    #[inline]
    pub(crate) fn lone_probe(&self) -> Option<LoneProbe> {
        let mut reader = self.reader;
        LoneProbe::read(reader.rest())
    }
}

impl<'a> Iterator for Messages<'a> {
    type Item = Result<Message<'a>, DecodeError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.remaining() == 0 {
            return None;
        }

        let message = self.reader.message().and_then(|(tag, body)| Message::decode(tag, body));
        if message.is_err() {
            self.reader.rest();
        }
        Some(message)
    }
}
