//! The broadcast messages: [`Publish`] and [`PublishAck`] for dissemination, and [`States`] and [`Request`]
//! for repair.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::fragment::Fragment;
use super::item::Item;
use super::payload::Payload;
use super::run::{Run, Runs, SEQ_END, put_message_id, read_message_id};
use super::sizes::STATE_GAPS_MAX;
use crate::base::id::{MessageId, NodeId};
use crate::base::limits::MISSING_MAX;

/// Carries a broadcast, a fragment or an offer. The receiver delivers a new broadcast, requests an offered
/// broadcast that it is missing, and performs the forward task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// The id of the broadcast.
    pub id: MessageId,
    /// The number of nodes that have sent this copy, including the sender.
    pub hops: u8,
    /// The receiver's forward task.
    pub errand: ForwardTask,
    /// The broadcast, a fragment or an offer.
    pub content: Content<'a>,
}

/// The receiver's role in spreading a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardTask {
    /// Do not forward the broadcast: the receiver requested it, or the origin sends it to all members.
    Keep {
        /// The milliseconds since the broadcast was first sent.
        age: u32,
    },
    /// Relay the broadcast to all members in an arc of the ring, and respond with a [`PublishAck`].
    Relay {
        /// The number that the ack echoes.
        tag: u32,
        /// The arc that the receiver must cover.
        arc: RingArc,
    },
    /// If the broadcast is new, respond with a [`PublishAck`] and push the broadcast to a few random members.
    Push {
        /// The number that the ack echoes.
        tag: u32,
    },
    /// Send the broadcast to all members, as part of a batch.
    Collect,
}

/// A range of the member ring: all positions from `first` to `last`, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RingArc {
    /// The first position.
    pub first: u64,
    /// The last position, not below `first`.
    pub last: u64,
}

impl RingArc {
    /// The whole ring.
    pub const RING: Self = Self { first: 0, last: u64::MAX };

    /// Returns the arc that contains only `position`.
    pub(crate) const fn at(position: u64) -> Self {
        Self { first: position, last: position }
    }

    pub(crate) const fn contains(self, position: u64) -> bool {
        self.first <= position && position <= self.last
    }
}

/// The content of a [`Publish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// No content. The sender has the broadcast, and sends it on request.
    Offer,
    /// The whole broadcast.
    Whole(Item<'a>),
    /// One fragment of a broadcast that is longer than
    /// [`FRAGMENT_BYTES`](crate::base::limits::FRAGMENT_BYTES).
    Piece(Fragment<'a>),
}

/// Acknowledges one or more [`Publish`] messages, each identified by its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishAck<'a> {
    bytes: &'a [u8],
}

/// The progress of a forward task, as reported by the sender of a [`PublishAck`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The sender is missing the broadcast, or some of its fragments.
    Want {
        /// A bitmap of the missing fragments, where bit 0 is the first. All bits are set if no fragment has
        /// arrived.
        pieces: u128,
    },
    /// The sender has the broadcast, and is relaying it to the rest of the arc.
    Held,
    /// The sender has the broadcast, and will deliver it once its seen set is durable.
    Waits,
    /// The members of the arc have the broadcast.
    Done(AckCount),
    /// The sender has the broadcast, but declines to relay it.
    Declined,
    /// The sender cannot accept the broadcast now.
    Full,
}

/// A summary of the members that have a broadcast: their number, and a sum of hashes that identifies the set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckCount {
    /// The number of members that have the broadcast.
    pub count: u32,
    /// The wrapping sum of the hashes of their ids.
    pub sum: u64,
    /// The first eight members that did not respond.
    pub missing: Vec<NodeId>,
}

/// Summarises the broadcasts that the sender has from some origins, so that the receiver can request missing
/// broadcasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct States<'a> {
    /// The reason for the message.
    pub purpose: Purpose,
    bytes: &'a [u8],
}

/// The reason why a member sends [`States`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// An announcement. The receiver may request the broadcasts that it is missing.
    Tell,
    /// A pull. The receiver should send the broadcasts that the sender is missing.
    Ask,
    /// A response to the [`Request`] with this [`Request::age`]. The sender cannot supply unlisted
    /// broadcasts.
    Answer(u32),
}

/// A member's summary of the broadcasts that it has from one origin and epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The member that submitted the broadcasts.
    pub origin: NodeId,
    /// The origin's epoch when it submitted the broadcasts.
    pub epoch: u64,
    /// In a response, the highest sequence number that had been known for longer than [`Request::age`] when
    /// the request arrived, or 0.
    pub before: u64,
    /// The lowest sequence number that the sender has, or 0 if it has none.
    pub low: u64,
    /// The highest sequence number that the sender knows to exist, at least 1.
    pub top: u64,
    /// The milliseconds for which the sender has known `top`.
    pub idle: u32,
    /// The lowest sequence number that the state covers. It is 0 except in a response that could not list all
    /// gaps.
    pub from: u64,
    /// Whether the list of gaps is truncated. The state then does not cover numbers after the last gap.
    pub more: bool,
    /// The ranges below `top` that the sender cannot supply, in ascending order. With [`Purpose::Ask`], the
    /// ranges that the sender has not received.
    pub gaps: SmallVec<(u64, u64), 4>,
}

/// Requests broadcasts. The receiver sends the broadcasts that it has, and reports the rest in [`States`]
/// with [`Purpose::Answer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The milliseconds since the sender joined.
    pub age: u32,
    /// Whether the sender also requests broadcasts from before its join.
    pub history: bool,
    /// Whether the sender is leaving, and requests only a receipt for the first run (rule C20).
    pub is_offer: bool,
    /// A bitmap of the missing fragments of the only broadcast in `runs`. All bits are set to request whole
    /// broadcasts.
    pub pieces: u128,
    /// The requested broadcasts.
    pub runs: Runs<'a>,
}

impl<'a> Body<'a> for Publish<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let id = read_message_id(&mut body)?;
        let [hops, code] = body.array()?;

        // Bits 0 and 1 of `code` say how to forward the broadcast. Bits 2 and 3 give the kind of content.
        let task = match code & 3 {
            0 => ForwardTask::Keep { age: body.u32()? },
            1 => ForwardTask::Relay { tag: body.u32()?, arc: read_arc(&mut body)? },
            2 => ForwardTask::Push { tag: body.u32()? },
            _ => ForwardTask::Collect,
        };
        let content = match code >> 2 & 3 {
            0 => Content::Offer,
            1 => Content::Whole(Item::read(body.rest())?),
            2 => Content::Piece(Fragment::decode(&mut body)?),
            _ => return Err(DecodeError::Invalid("content")),
        };

        Ok(Self { id, hops, errand: task, content })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_message_id(out, self.id);

        let content = match self.content {
            Content::Offer => 0,
            Content::Whole(_) => 1,
            Content::Piece(_) => 2,
        };
        let task = match self.errand {
            ForwardTask::Keep { .. } => 0,
            ForwardTask::Relay { .. } => 1,
            ForwardTask::Push { .. } => 2,
            ForwardTask::Collect => 3,
        };
        out.put(&[self.hops, task | content << 2]);

        match self.errand {
            ForwardTask::Keep { age } => out.put_u32(age),
            ForwardTask::Relay { tag, arc } => {
                out.put_u32(tag);
                out.put_u64s([arc.first, arc.last]);
            }
            ForwardTask::Push { tag } => out.put_u32(tag),
            ForwardTask::Collect => {}
        }

        match self.content {
            Content::Offer => {}
            Content::Whole(item) => out.put(item.bytes()),
            Content::Piece(fragment) => fragment.encode(out),
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = match self.errand {
            ForwardTask::Keep { .. } => "",
            ForwardTask::Relay { .. } => " to relay",
            ForwardTask::Push { .. } => " to push",
            ForwardTask::Collect => " to collect",
        };

        let id = Payload::from(self.id);
        match self.content {
            Content::Offer => write!(f, "offer {id}{task}"),
            Content::Whole(_) => write!(f, "{name} {id} hop {}{task}", self.hops),
            Content::Piece(fragment) => {
                write!(f, "{name} {id} {}/{}{task}", fragment.index + 1, fragment.count)
            }
        }
    }
}

fn read_arc(reader: &mut Reader<'_>) -> Result<RingArc, DecodeError> {
    let [first, last] = reader.u64s()?;
    if first <= last { Ok(RingArc { first, last }) } else { Err(DecodeError::Invalid("arc")) }
}

impl AckCount {
    /// Returns an `AckCount` for one member that has the broadcast. `hash` is the hash of the member's id.
    pub(crate) fn one(hash: u64) -> Self {
        Self { count: 1, sum: hash, missing: Vec::new() }
    }

    /// Returns an `AckCount` for one member that did not respond.
    pub(crate) fn missing(id: NodeId) -> Self {
        Self { count: 0, sum: 0, missing: Vec::from([id]) }
    }

    /// Subtracts one member, given the hash of its id.
    pub(crate) fn without(self, hash: u64) -> Self {
        Self { count: self.count.saturating_sub(1), sum: self.sum.wrapping_sub(hash), ..self }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.sum = self.sum.wrapping_add(other.sum);
        let room = MISSING_MAX - self.missing.len();
        self.missing.extend(other.missing.iter().copied().take(room));
    }
}

// The wire codes of `Progress`.
const WANT: u8 = 0;
const WANT_FRAGMENTS: u8 = 1;
const RELAYING: u8 = 2;
const DONE_SENDER_ONLY: u8 = 3;
const DONE: u8 = 4;
const DECLINED: u8 = 5;
const FULL: u8 = 6;
const AWAITING_DISK: u8 = 7;

impl Progress {
    /// Validates and skips one entry without allocating, so that a whole ack can be validated before it is
    /// used. Accepts the same input as [`read`](Self::read).
    fn skip(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let len = match reader.u8()? {
            WANT | RELAYING | DONE_SENDER_ONLY | DECLINED | FULL | AWAITING_DISK => 0,
            WANT_FRAGMENTS => 16,
            DONE => {
                reader.bytes(4 + 8)?;
                let missing = usize::from(reader.u8()?);
                if missing > MISSING_MAX {
                    return Err(DecodeError::Invalid("progress"));
                }
                8 * missing
            }
            _ => return Err(DecodeError::Invalid("progress")),
        };

        reader.bytes(len).map(drop)
    }

    fn read(reader: &mut Reader<'_>, sender: u64) -> Result<Self, DecodeError> {
        Ok(match reader.u8()? {
            WANT => Self::Want { pieces: u128::MAX },
            WANT_FRAGMENTS => Self::Want { pieces: reader.u128()? },
            RELAYING => Self::Held,
            DONE_SENDER_ONLY => Self::Done(AckCount::one(sender)),
            DONE => {
                let count = reader.u32()?;
                let sum = reader.u64()?;
                let missing = reader.u8()?;
                if usize::from(missing) > MISSING_MAX {
                    return Err(DecodeError::Invalid("progress"));
                }
                let missing = (0..missing).map(|_| reader.id()).collect::<Result<_, _>>()?;
                Self::Done(AckCount { count, sum, missing })
            }
            DECLINED => Self::Declined,
            FULL => Self::Full,
            AWAITING_DISK => Self::Waits,
            _ => return Err(DecodeError::Invalid("progress")),
        })
    }
}

/// Appends one entry of a [`PublishAck`]. `local_hash` is the hash of this node's id.
pub(crate) fn put_progress(out: &mut Vec<u8>, tag: u32, progress: &Progress, local_hash: u64) {
    out.put_u32(tag);

    match progress {
        Progress::Want { pieces: u128::MAX } => out.put_u8(WANT),
        Progress::Want { pieces } => {
            out.put_u8(WANT_FRAGMENTS);
            out.put_u128(*pieces);
        }
        Progress::Held => out.put_u8(RELAYING),
        Progress::Done(ack_count) if *ack_count == AckCount::one(local_hash) => out.put_u8(DONE_SENDER_ONLY),
        Progress::Done(AckCount { count, sum, missing }) => {
            out.put_u8(DONE);
            out.put_u32(*count);
            out.put_u64(*sum);
            out.put_u8(u8::try_from(missing.len()).expect("the list is limited to `MISSING_MAX`"));
            for id in missing {
                out.put_id(*id);
            }
        }
        Progress::Declined => out.put_u8(DECLINED),
        Progress::Full => out.put_u8(FULL),
        Progress::Waits => out.put_u8(AWAITING_DISK),
    }
}

impl<'a> PublishAck<'a> {
    /// Wraps the entries that [`put_progress`] has written to `bytes`.
    pub(crate) const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Iterates over the tag and progress of each forward task. `sender` is the hash of the sender's id.
    pub fn iter(self, sender: u64) -> impl Iterator<Item = (u32, Progress)> + 'a {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || Some((reader.u32().ok()?, Progress::read(&mut reader, sender).ok()?)))
    }
}

impl<'a> Body<'a> for PublishAck<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let mut lookahead = body;
        while lookahead.remaining() > 0 {
            lookahead.u32()?;
            Progress::skip(&mut lookahead)?;
        }
        Ok(Self { bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name)?;
        self.iter(0).try_for_each(|(_, progress)| match progress {
            Progress::Want { .. } => f.write_str(" want"),
            Progress::Held => f.write_str(" held"),
            Progress::Done(ack_count) => write!(f, " done {}", ack_count.count),
            Progress::Declined => f.write_str(" declined"),
            Progress::Full => f.write_str(" full"),
            Progress::Waits => f.write_str(" waits"),
        })
    }
}

/// The flag that marks a `State`'s list of gaps as truncated. It shares a byte with the number of gaps.
const HAS_MORE_GAPS: u8 = 0x80;
/// The flag that marks a `State`'s `from` field as present. It shares a byte with the number of gaps.
const HAS_FROM: u8 = 0x40;

impl State {
    /// Returns a `State` which says that this node knows of no broadcast that `origin` sent in `epoch`.
    pub(crate) fn unknown(origin: NodeId, epoch: u64) -> Self {
        Self {
            origin,
            epoch,
            before: 0,
            low: 0,
            top: 1,
            idle: 0,
            from: 0,
            more: false,
            gaps: SmallVec::new(),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let origin = reader.id()?;
        let epoch = reader.u64()?;
        let before = reader.u64()?;
        let low = reader.u64()?;
        let top = reader.u64()?;
        let idle = reader.u32()?;
        let count = reader.u8()?;
        let from = if count & HAS_FROM == 0 { 0 } else { reader.u64()? };

        let is_from_valid = count & HAS_FROM == 0 || (1..=top).contains(&from);
        let more = count & HAS_MORE_GAPS != 0;
        let count = count & !(HAS_MORE_GAPS | HAS_FROM);
        let is_valid = is_from_valid && low <= top && before <= top && (1..SEQ_END).contains(&top);
        if !is_valid || usize::from(count) > STATE_GAPS_MAX {
            return Err(DecodeError::Invalid("state"));
        }

        // Gaps must be ascending and must not overlap.
        let mut gaps = SmallVec::new();
        let mut first_min = from.max(1);
        for _ in 0..count {
            let first = reader.u64()?;
            let last = reader.u64()?;
            if first < first_min || last < first || last > top {
                return Err(DecodeError::Invalid("state"));
            }
            first_min = last + 1;
            gaps.push((first, last));
        }

        Ok(Self { origin, epoch, before, low, top, idle, from, more, gaps })
    }

    /// Appends the state.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.put_id(self.origin);
        out.put_u64(self.epoch);
        out.put_u64(self.before);
        out.put_u64(self.low);
        out.put_u64(self.top);
        out.put_u32(self.idle);

        let count = u8::try_from(self.gaps.len()).expect("gaps are bounded");
        out.put_u8(
            count | if self.more { HAS_MORE_GAPS } else { 0 } | if self.from > 0 { HAS_FROM } else { 0 },
        );
        if self.from > 0 {
            out.put_u64(self.from);
        }

        for (first, last) in &self.gaps {
            out.put_u64(*first);
            out.put_u64(*last);
        }
    }

    /// Returns whether the state shows that its sender has the broadcast `seq`.
    pub(crate) fn holds(&self, seq: u64) -> bool {
        let contains_seq = |(first, last): &(u64, u64)| (*first..=*last).contains(&seq);
        self.low > 0
            && self.low.max(self.from) <= seq
            && seq <= self.highest_covered()
            && !self.gaps.iter().any(contains_seq)
    }

    /// Returns the highest sequence number that this `State` describes. If its list of gaps is truncated,
    /// that is the end of the last listed gap.
    pub(crate) fn highest_covered(&self) -> u64 {
        if self.more { self.gaps.last().map_or(0, |(_, last)| *last) } else { self.top }
    }
}

impl<'a> States<'a> {
    /// Wraps the states that [`State::put`] has written to `bytes`.
    pub(crate) const fn of(purpose: Purpose, bytes: &'a [u8]) -> Self {
        Self { purpose, bytes }
    }

    /// Iterates over the states in wire order.
    pub fn iter(self) -> impl Iterator<Item = State> + 'a {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || State::read(&mut reader).ok())
    }
}

impl<'a> Body<'a> for States<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let purpose = match body.u8()? {
            0 => Purpose::Tell,
            1 => Purpose::Ask,
            2 => Purpose::Answer(body.u32()?),
            _ => return Err(DecodeError::Invalid("purpose")),
        };

        let mut lookahead = body;
        while lookahead.remaining() > 0 {
            State::read(&mut lookahead)?;
        }
        Ok(Self { purpose, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self.purpose {
            Purpose::Tell => out.put_u8(0),
            Purpose::Ask => out.put_u8(1),
            Purpose::Answer(age) => {
                out.put_u8(2);
                out.put_u32(age);
            }
        }
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name)?;
        for state in self.iter() {
            write!(f, " {}:{}:{}", state.origin, state.epoch, state.top)?;
        }
        match self.purpose {
            Purpose::Tell => Ok(()),
            Purpose::Ask => f.write_str(" (asks)"),
            Purpose::Answer(_) => f.write_str(" (answers)"),
        }
    }
}

// The flags of a `Request`.
const WANTS_HISTORY: u8 = 1;
const HAS_FRAGMENT_BITMAP: u8 = 2;
const IS_OFFER: u8 = 4;

impl<'a> Body<'a> for Request<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let age = body.u32()?;
        let flags = body.u8()?;
        let pieces = if flags & HAS_FRAGMENT_BITMAP == 0 { u128::MAX } else { body.u128()? };
        let runs = Runs::read(body)?;

        // A fragment bitmap is valid only in a request for exactly one broadcast.
        if pieces != u128::MAX && !runs.iter().map(|run| run.first == run.last).eq([true]) {
            return Err(DecodeError::Invalid("request"));
        }
        Ok(Self { age, history: flags & WANTS_HISTORY != 0, is_offer: flags & IS_OFFER != 0, pieces, runs })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let pieces = self.pieces != u128::MAX;
        out.put_u32(self.age);
        out.put_u8(
            if self.history { WANTS_HISTORY } else { 0 }
                | if pieces { HAS_FRAGMENT_BITMAP } else { 0 }
                | if self.is_offer { IS_OFFER } else { 0 },
        );
        if pieces {
            out.put_u128(self.pieces);
        }
        out.put(self.runs.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name)?;
        if self.is_offer {
            f.write_str(" a receipt for")?;
        }
        if self.pieces != u128::MAX {
            write!(f, " {} fragments of", self.pieces.count_ones())?;
        }
        self.runs.iter().try_for_each(|run: Run| write!(f, " {run}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ack_entry_validator_accepts_the_same_bytes_as_the_decoder(
            code in 0..10_u8, missing in 0..10_u8, mut bytes in prop::collection::vec(any::<u8>(), 0..90)
        ) {
            bytes.insert(0, code);
            if let Some(count) = bytes.get_mut(1 + 4 + 8) {
                *count = missing;
            }

            let mut skipped = Reader::new(&bytes);
            let mut read = Reader::new(&bytes);
            let is_decodable = Progress::read(&mut read, 0).is_ok();
            prop_assert_eq!(Progress::skip(&mut skipped).is_ok(), is_decodable);
            prop_assert!(!is_decodable || skipped.remaining() == read.remaining());
        }
    }
}
