//! Runs, which are ranges of broadcast ids. Ids are encoded as (origin, epoch, first, last), because a node
//! usually refers to consecutive broadcasts from one origin.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::codec::{Put, Reader};
use super::error::DecodeError;
use crate::base::id::{MessageId, NodeId};

/// Consecutive broadcasts of one origin and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Run {
    /// The member that submitted the broadcasts.
    pub origin: NodeId,
    /// The origin's epoch when it submitted the broadcasts.
    pub epoch: u64,
    /// The number of the first broadcast, at least 1.
    pub first: u64,
    /// The number of the last broadcast, not below `first`.
    pub last: u64,
}

impl Run {
    /// Returns the run that contains a single broadcast.
    #[must_use]
    pub const fn one(id: MessageId) -> Self {
        Self { origin: id.origin, epoch: id.epoch, first: id.seq, last: id.seq }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let run =
            Self { origin: reader.id()?, epoch: reader.u64()?, first: reader.u64()?, last: reader.u64()? };
        let is_valid = run.first >= 1 && run.first <= run.last && run.last < SEQ_END;
        if is_valid { Ok(run) } else { Err(DecodeError::Invalid("run")) }
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.origin, self.epoch, self.first)?;
        if self.last > self.first { write!(f, "-{}", self.last) } else { Ok(()) }
    }
}

/// The exclusive upper bound for the sequence numbers of broadcasts.
pub(crate) const SEQ_END: u64 = 1 << 63;

/// A validated list of encoded runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Runs<'a> {
    pub(super) bytes: &'a [u8],
}

impl<'a> Runs<'a> {
    /// Wraps the runs that [`put_run`] has written to `bytes`.
    pub(crate) const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Iterates over the runs in wire order.
    pub fn iter(self) -> impl Iterator<Item = Run> + 'a {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || Run::read(&mut reader).ok())
    }

    pub(super) fn read(mut reader: Reader<'a>) -> Result<Self, DecodeError> {
        let mut lookahead = reader;
        while lookahead.remaining() > 0 {
            Run::read(&mut lookahead)?;
        }
        Ok(Self { bytes: reader.rest() })
    }
}

/// Appends one run (a range of consecutive message ids).
pub(crate) fn put_run(out: &mut Vec<u8>, run: Run) {
    out.put_id(run.origin);
    out.put_u64(run.epoch);
    out.put_u64(run.first);
    out.put_u64(run.last);
}

pub(super) fn read_message_id(reader: &mut Reader<'_>) -> Result<MessageId, DecodeError> {
    let [origin, epoch, seq] = reader.u64s()?;
    check_seq(seq)?;
    Ok(MessageId { origin: NodeId(origin), epoch, seq })
}

pub(super) const fn check_seq(seq: u64) -> Result<(), DecodeError> {
    if seq == 0 || seq >= SEQ_END { Err(DecodeError::Invalid("message id")) } else { Ok(()) }
}

pub(super) fn put_message_id(out: &mut Vec<u8>, id: MessageId) {
    out.put_u64s([id.origin.0, id.epoch, id.seq]);
}
