//! The frames of the channel that carries requests and their results (rule J1).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::PIECE_HEADER_BYTES;
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX};

/// The numbers of all pieces that a sender may still transmit are less than this far above its floor.
pub(crate) const PIECE_WINDOW: u64 = 4_096;
/// No process reaches this number, and sums of lower ones cannot overflow.
const PIECE_NUMBER_MAX: u64 = u64::MAX / 2;
/// A word of an acknowledgement has one bit for each piece.
pub(crate) const PIECES_PER_WORD: u64 = u64::BITS as u64;

/// Pieces of messages for one process, and the acknowledgement of that process's pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelFrame<'a> {
    /// The boot number of the sending process.
    pub sender_boot: u64,
    /// The boot number of the receiving process. Any other process ignores the frame.
    pub receiver_boot: u64,
    /// The sender will never again transmit a piece with a lower number.
    pub floor: u64,
    /// The sender needs none of the receiver's pieces with a lower number.
    pub received_below: u64,
    /// A congestion marker that the receiver must echo, or 0.
    pub marker: u32,
    /// The echoed markers.
    pub echoes: &'a [[u8; 4]],
    /// One bit for each received piece, starting at `received_below` rounded down to a multiple of 64. It
    /// is complete in a frame with echoes, and empty otherwise.
    pub received: &'a [[u8; 8]],
    /// The encoded pieces.
    pub pieces: &'a [u8],
}

/// A short message, or one fragment of a long one. The fragments of a message have consecutive numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece<'a> {
    pub(crate) number: u64,
    pub(crate) index: u8,
    pub(crate) count: u8,
    /// The time until the message's deadline.
    pub(crate) millis_left: u32,
    pub(crate) bytes: &'a [u8],
}

impl<'a> Piece<'a> {
    pub(crate) const fn encoded_len(&self) -> usize {
        PIECE_HEADER_BYTES + self.bytes.len()
    }

    pub(crate) fn encode(&self, floor: u64, out: &mut Vec<u8>) {
        out.put_u16(u16::try_from(self.number - floor).expect("a piece is within the window"));
        out.put(&[self.index, self.count]);
        out.put_u32(self.millis_left);
        out.put_u16(u16::try_from(self.bytes.len()).expect("a piece is at most one fragment"));
        out.put(self.bytes);
    }

    fn decode(reader: &mut Reader<'a>, floor: u64) -> Result<Self, DecodeError> {
        let offset = u64::from(reader.u16()?);
        let [index, count] = reader.array()?;
        let millis_left = reader.u32()?;
        let len = usize::from(reader.u16()?);
        let piece = Self { number: floor + offset, index, count, millis_left, bytes: reader.bytes(len)? };

        let is_last = index.checked_add(1) == Some(count);
        let has_valid_len = len == FRAGMENT_BYTES || is_last && (1..FRAGMENT_BYTES).contains(&len);
        let has_valid_position = offset < PIECE_WINDOW
            && index < count
            && usize::from(count) <= FRAGMENTS_MAX
            && u64::from(index) <= piece.number;
        if has_valid_len && has_valid_position { Ok(piece) } else { Err(DecodeError::Invalid("piece")) }
    }
}

impl<'a> ChannelFrame<'a> {
    /// Iterates over the pieces, up to the first that is invalid. A decoded frame has no such piece.
    pub(crate) fn decoded_pieces(self) -> impl Iterator<Item = Piece<'a>> {
        let mut reader = Reader::new(self.pieces);
        core::iter::from_fn(move || Piece::decode(&mut reader, self.floor).ok())
    }

    /// Returns whether the frame acknowledges a piece of its receiver.
    pub(crate) fn acknowledges(&self, number: u64) -> bool {
        if number < self.received_below {
            return true;
        }
        let index = usize::try_from(number / PIECES_PER_WORD - self.received_below / PIECES_PER_WORD)
            .unwrap_or(usize::MAX);
        self.received
            .get(index)
            .is_some_and(|word| u64::from_le_bytes(*word) >> (number % PIECES_PER_WORD) & 1 == 1)
    }
}

impl<'a> Body<'a> for ChannelFrame<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let [sender_boot, receiver_boot, floor, received_below] = body.u64s()?;
        if floor.max(received_below) > PIECE_NUMBER_MAX {
            return Err(DecodeError::Invalid("piece number"));
        }

        let marker = body.u32()?;
        let [echo_count, word_count] = body.array()?;
        let (echoes, _) = body.bytes(size_of::<u32>() * usize::from(echo_count))?.as_chunks();
        let (received, _) = body.bytes(size_of::<u64>() * usize::from(word_count))?.as_chunks();

        let pieces = body.rest();
        let mut reader = Reader::new(pieces);
        while reader.remaining() > 0 {
            Piece::decode(&mut reader, floor)?;
        }
        Ok(Self { sender_boot, receiver_boot, floor, received_below, marker, echoes, received, pieces })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let count = |len: usize| u8::try_from(len).expect("a channel limits its echoes and its window");

        out.put_u64s([self.sender_boot, self.receiver_boot, self.floor, self.received_below]);
        out.put_u32(self.marker);
        out.put(&[count(self.echoes.len()), count(self.received.len())]);
        out.put(self.echoes.as_flattened());
        out.put(self.received.as_flattened());
        out.put(self.pieces);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} has <{}", self.received_below)?;
        for piece in self.decoded_pieces() {
            write!(f, " piece {}", piece.number)?;
        }
        if self.marker != 0 {
            write!(f, " marker {}", self.marker)?;
        }
        self.echoes.iter().try_for_each(|echo| write!(f, " echo {}", u32::from_le_bytes(*echo)))
    }
}

/// Zeros that fill a probe of a path's MTU (rule J12). The receiver ignores them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Padding {
    /// The number of bytes.
    pub len: usize,
}

impl Body<'_> for Padding {
    fn decode(body: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { len: body.remaining() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.resize(out.len() + self.len, 0);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} of {} bytes", self.len)
    }
}
