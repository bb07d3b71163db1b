//! A byte slice as a source of choices. Once the slice is exhausted, every choice is zero, which always
//! selects the harmless option.

use core::time::Duration;

use bruit_core::Reply;
use bruit_core::wire::Kind;

#[derive(Clone, Copy, Debug)]
pub(super) struct Choices<'a> {
    rest: &'a [u8],
}

impl<'a> Choices<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.rest.split_first() else { return 0 };
        self.rest = rest;
        *byte
    }

    pub(super) fn next_u64(&mut self) -> u64 {
        u64::from_le_bytes(core::array::from_fn(|_| self.byte()))
    }

    /// Chooses a position in a sequence of `len` items.
    pub(super) fn position(&mut self, len: usize) -> usize {
        usize::from(self.byte()) % len.max(1)
    }

    /// Chooses a length of at most `max`, and returns that many bytes.
    pub(super) fn bytes(&mut self, max: usize) -> &'a [u8] {
        let wanted = usize::from(self.byte()) | usize::from(self.byte()) << 8;
        self.take(wanted % (max + 1))
    }

    /// Returns the next `len` bytes, or all remaining bytes if there are fewer.
    fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len.min(self.rest.len()));
        self.rest = rest;
        taken
    }

    /// Chooses the tag of a message kind, which may be unknown. An input byte that equals a known tag is used
    /// unchanged, so that stored fuzz inputs keep their meaning when a message kind is added.
    pub(super) fn tag(&mut self) -> u8 {
        let byte = self.byte();
        if Kind::ALL.iter().any(|kind| kind.tag() == Some(byte)) {
            return byte;
        }
        Kind::ALL[usize::from(byte) % Kind::ALL.len()].tag().unwrap_or(byte)
    }

    /// Truncates `bytes`, or inserts, fills or overwrites up to 16 bytes.
    pub(super) fn patch(&mut self, bytes: &mut Vec<u8>) {
        let operation = self.byte() % 8;
        let len = 1 + self.position(16);
        let at = usize::from(u16::from_le_bytes([self.byte(), self.byte()])) % (bytes.len() + 1);
        let end = bytes.len().min(at + len);

        match operation {
            0 => bytes.truncate(at),
            1 => drop(bytes.splice(at..at, self.take(len).iter().copied())),
            2 => bytes[at..end].fill(0xff),
            3 => bytes[at..end].fill(0),
            _ => {
                for (byte, new) in bytes[at..].iter_mut().zip(self.take(len)) {
                    *byte = *new;
                }
            }
        }
    }

    /// Chooses a query reply from at most `max` input bytes. An error reply can exceed `max`, because invalid
    /// UTF-8 in its text becomes replacement characters.
    pub(super) fn reply(&mut self, max: usize) -> Reply {
        match self.byte() {
            0..200 => Reply::Payload(self.bytes(max).to_vec()),
            200..230 => Reply::Failed(String::from_utf8_lossy(self.bytes(max)).into_owned()),
            230.. => Reply::Nothing,
        }
    }

    /// Chooses a time step: zero, or up to a quarter of a second, ten seconds, or four minutes.
    pub(super) fn step(&mut self) -> Duration {
        let scale = self.byte() % 4;
        let count = u64::from(self.byte());
        match scale {
            0 => Duration::ZERO,
            1 => Duration::from_millis(count),
            2 => Duration::from_millis(count * 40),
            _ => Duration::from_secs(count),
        }
    }
}
