//! The messages of the broadcast: one carries or offers broadcasts, one answers that, one states what a member has, and one
//! asks for what is missing.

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

/// Carries a broadcast, or a fragment of a long one, or offers it. The receiver delivers what is new to it, answers an offer
/// of what it lacks, and does the errand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// The id of the broadcast.
    pub id: MessageId,
    /// The number of nodes that have sent the broadcast on its way, the sender included.
    pub hops: u8,
    /// The part of the receiver in spreading the broadcast.
    pub errand: ForwardTask,
    /// The broadcast itself, or a part of it.
    pub content: Content<'a>,
}

/// The part of a receiver in spreading a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardTask {
    /// None: the receiver has asked for the broadcast, or its origin sends it to all.
    Keep {
        /// How many milliseconds ago the broadcast was sent first.
        age: u32,
    },
    /// To bring the broadcast to all members on an arc of the ring, and to answer with an [`PublishAck`].
    Relay {
        /// The number that the answer repeats.
        tag: u32,
        /// The arc.
        arc: RingArc,
    },
    /// To answer with an [`PublishAck`] if the broadcast is new, and then to push it to a few random members.
    Push {
        /// The number that the answer repeats.
        tag: u32,
    },
    /// To send the broadcast to all members, together with others.
    Collect,
}

/// An arc of the ring on which the members lie: all positions from `first` to `last`.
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

    /// The arc with one position.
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
    /// Nothing: the sender has the broadcast, and sends it if the receiver wants it.
    Offer,
    /// The whole broadcast.
    Whole(Item<'a>),
    /// One fragment of a broadcast that is longer than [`FRAGMENT_BYTES`](crate::base::limits::FRAGMENT_BYTES).
    Piece(Fragment<'a>),
}

/// Answers one or more [`Publish`], each by the number that it carried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishAck<'a> {
    bytes: &'a [u8],
}

/// How far the receiver of a [`Publish`] is with its errand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The sender lacks the broadcast, or these fragments of it: one bit for each, the lowest for the first one.
    Want {
        /// The fragments that are missing. All bits are set if none has come.
        pieces: u128,
    },
    /// The sender has the broadcast, and brings it to the others of its arc.
    Held,
    /// The sender has the broadcast, and hands it to its application once its disk has written that it was received.
    Waits,
    /// The members of the arc have the broadcast.
    Done(AckCount),
    /// The sender has the broadcast, and brings it to nobody else.
    Declined,
    /// The sender cannot take the broadcast now.
    Full,
}

/// The members that have a broadcast: how many, and a sum of hashes of their ids that tells who they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckCount {
    /// The number of members that have it.
    pub count: u32,
    /// The wrapping sum of the hashes of their ids.
    pub sum: u64,
    /// Members that did not answer; the first eight of them.
    pub missing: Vec<NodeId>,
}

/// States what the sender has of the broadcasts of some origins. The receiver asks for what it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct States<'a> {
    /// Why the sender states it.
    pub purpose: Purpose,
    bytes: &'a [u8],
}

/// The reason for which a member states what it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The receiver may ask for what it lacks.
    Tell,
    /// The receiver is to send what the sender lacks.
    Ask,
    /// It answers a [`Request`] with this [`Request::age`]: the sender cannot send what it does not list.
    Answer(u32),
}

/// What a member has of the broadcasts of one origin in one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The member that has sent the broadcasts.
    pub origin: NodeId,
    /// The epoch in which the origin has sent them.
    pub epoch: u64,
    /// In an answer: the broadcasts up to this number were known for longer than [`Request::age`] when the request arrived;
    /// 0 if none were.
    pub before: u64,
    /// The lowest number that the sender holds, or 0 if it holds none.
    pub low: u64,
    /// The highest number that the sender knows to exist, at least 1.
    pub top: u64,
    /// For how many milliseconds the sender has known that number.
    pub idle: u32,
    /// The state says nothing about numbers below this one. It is above 0 only in an answer that could not list all gaps.
    pub from: u64,
    /// Whether the list of gaps is not complete. It then says nothing about numbers behind the last gap.
    pub more: bool,
    /// The ranges below `top` that the sender does not hold, in ascending order. In a state that asks: those that it lacks.
    pub gaps: SmallVec<[(u64, u64); 4]>,
}

/// Asks for broadcasts. The receiver sends those that it holds, and for the others [`States`] to [`Purpose::Answer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// For how many milliseconds the sender has been a member.
    pub age: u32,
    /// Whether the sender also wants broadcasts that were sent before.
    pub history: bool,
    /// The fragments that the sender lacks of the only broadcast in `runs`: one bit for each. All bits are set if it wants
    /// whole broadcasts.
    pub pieces: u128,
    /// The broadcasts that the sender asks for.
    pub runs: Runs<'a>,
}

impl<'a> Body<'a> for Publish<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let id = read_message_id(&mut body)?;
        let [hops, code] = body.array()?;
        let errand = match code & 3 {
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
        Ok(Self { id, hops, errand, content })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_message_id(out, self.id);
        let content = match self.content {
            Content::Offer => 0,
            Content::Whole(_) => 1,
            Content::Piece(_) => 2,
        };
        let errand = match self.errand {
            ForwardTask::Keep { .. } => 0,
            ForwardTask::Relay { .. } => 1,
            ForwardTask::Push { .. } => 2,
            ForwardTask::Collect => 3,
        };
        out.put(&[self.hops, errand | content << 2]);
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
            Content::Piece(piece) => piece.encode(out),
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errand = match self.errand {
            ForwardTask::Keep { .. } => "",
            ForwardTask::Relay { .. } => " to relay",
            ForwardTask::Push { .. } => " to push",
            ForwardTask::Collect => " to collect",
        };
        let id = Payload::from(self.id);
        match self.content {
            Content::Offer => write!(f, "offer {id}{errand}"),
            Content::Whole(_) => write!(f, "{name} {id} hop {}{errand}", self.hops),
            Content::Piece(piece) => {
                write!(f, "{name} {id} {}/{}{errand}", piece.index + 1, piece.count)
            }
        }
    }
}

fn read_arc(reader: &mut Reader<'_>) -> Result<RingArc, DecodeError> {
    let [first, last] = reader.u64s()?;
    if first <= last { Ok(RingArc { first, last }) } else { Err(DecodeError::Invalid("arc")) }
}

impl AckCount {
    /// A member alone, by the hash of its id.
    pub(crate) fn one(hash: u64) -> Self {
        Self { count: 1, sum: hash, missing: Vec::new() }
    }

    /// A member that did not answer.
    pub(crate) fn missing(id: NodeId) -> Self {
        Self { count: 0, sum: 0, missing: Vec::from([id]) }
    }

    /// The others than this member.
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

const WANT: u8 = 0;
const WANT_PIECES: u8 = 1;
const HELD: u8 = 2;
const DONE_ALONE: u8 = 3;
const DONE: u8 = 4;
const DECLINED: u8 = 5;
const FULL: u8 = 6;
const WAITS: u8 = 7;

impl Progress {
    /// Passes over one that [`read`](Self::read) can read, without making it: each answer is checked before any is used.
    fn skip(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        let len = match reader.u8()? {
            WANT | HELD | DONE_ALONE | DECLINED | FULL | WAITS => 0,
            WANT_PIECES => 16,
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
            WANT_PIECES => Self::Want { pieces: reader.u128()? },
            HELD => Self::Held,
            DONE_ALONE => Self::Done(AckCount::one(sender)),
            DONE => {
                let (count, sum, missing) = (reader.u32()?, reader.u64()?, reader.u8()?);
                if usize::from(missing) > MISSING_MAX {
                    return Err(DecodeError::Invalid("progress"));
                }
                let missing = (0..missing).map(|_| reader.id()).collect::<Result<_, _>>()?;
                Self::Done(AckCount { count, sum, missing })
            }
            DECLINED => Self::Declined,
            FULL => Self::Full,
            WAITS => Self::Waits,
            _ => return Err(DecodeError::Invalid("progress")),
        })
    }
}

/// Appends one progress; `own` is the hash of the sender's id.
pub(crate) fn put_progress(out: &mut Vec<u8>, tag: u32, progress: &Progress, own: u64) {
    out.put_u32(tag);
    match progress {
        Progress::Want { pieces: u128::MAX } => out.put_u8(WANT),
        Progress::Want { pieces } => {
            out.put_u8(WANT_PIECES);
            out.put_u128(*pieces);
        }
        Progress::Held => out.put_u8(HELD),
        Progress::Done(tally) if *tally == AckCount::one(own) => out.put_u8(DONE_ALONE),
        Progress::Done(AckCount { count, sum, missing }) => {
            out.put_u8(DONE);
            out.put_u32(*count);
            out.put_u64(*sum);
            out.put_u8(u8::try_from(missing.len()).expect("eight at most"));
            missing.iter().for_each(|id| out.put_id(*id));
        }
        Progress::Declined => out.put_u8(DECLINED),
        Progress::Full => out.put_u8(FULL),
        Progress::Waits => out.put_u8(WAITS),
    }
}

impl<'a> PublishAck<'a> {
    /// The list that [`put_progress`] has written to `bytes`.
    pub(crate) const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// The progress of each errand, with the number that its [`Publish`] carried; `sender` is the hash of the sender's id.
    pub fn iter(self, sender: u64) -> impl Iterator<Item = (u32, Progress)> + 'a {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(move || Some((reader.u32().ok()?, Progress::read(&mut reader, sender).ok()?)))
    }
}

impl<'a> Body<'a> for PublishAck<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let mut check = body;
        while check.remaining() > 0 {
            check.u32()?;
            Progress::skip(&mut check)?;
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
            Progress::Done(tally) => write!(f, " done {}", tally.count),
            Progress::Declined => f.write_str(" declined"),
            Progress::Full => f.write_str(" full"),
            Progress::Waits => f.write_str(" waits"),
        })
    }
}

/// The flags in the count of a state's gaps: there are more, and the state begins above 0.
const MORE: u8 = 0x80;
const FROM: u8 = 0x40;

impl State {
    /// What a member says of an epoch of which it has heard nothing but that it exists.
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
        let (origin, epoch) = (reader.id()?, reader.u64()?);
        let (before, low, top) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let (idle, count) = (reader.u32()?, reader.u8()?);
        let from = if count & FROM == 0 { 0 } else { reader.u64()? };
        let is_from = count & FROM == 0 || (1..=top).contains(&from);
        let (more, count) = (count & MORE != 0, count & !(MORE | FROM));
        let whole = is_from && low <= top && before <= top && (1..SEQ_END).contains(&top);
        if !whole || usize::from(count) > STATE_GAPS_MAX {
            return Err(DecodeError::Invalid("state"));
        }
        let mut gaps = SmallVec::new();
        let mut after = from.max(1);
        for _ in 0..count {
            let (first, last) = (reader.u64()?, reader.u64()?);
            if first < after || last < first || last > top {
                return Err(DecodeError::Invalid("state"));
            }
            after = last + 1;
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
        out.put_u8(count | if self.more { MORE } else { 0 } | if self.from > 0 { FROM } else { 0 });
        if self.from > 0 {
            out.put_u64(self.from);
        }
        for (first, last) in &self.gaps {
            out.put_u64(*first);
            out.put_u64(*last);
        }
    }

    /// Whether the sender holds this number, as far as the state says.
    pub(crate) fn holds(&self, seq: u64) -> bool {
        let listed = |(first, last): &(u64, u64)| (*first..=*last).contains(&seq);
        self.low > 0 && self.low.max(self.from) <= seq && seq <= self.known() && !self.gaps.iter().any(listed)
    }

    /// The highest number about which the state says whether the sender holds it.
    pub(crate) fn known(&self) -> u64 {
        if self.more { self.gaps.last().map_or(0, |(_, last)| *last) } else { self.top }
    }
}

impl<'a> States<'a> {
    /// The states that [`State::put`] has written to `bytes`.
    pub(crate) const fn of(purpose: Purpose, bytes: &'a [u8]) -> Self {
        Self { purpose, bytes }
    }

    /// The states, in the order in which they were written.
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
        let mut check = body;
        while check.remaining() > 0 {
            State::read(&mut check)?;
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
        self.iter().try_for_each(|state| write!(f, " {}:{}:{}", state.origin, state.epoch, state.top))?;
        match self.purpose {
            Purpose::Tell => Ok(()),
            Purpose::Ask => f.write_str(" (asks)"),
            Purpose::Answer(_) => f.write_str(" (answers)"),
        }
    }
}

const HISTORY: u8 = 1;
const PIECES: u8 = 2;

impl<'a> Body<'a> for Request<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let (age, flags) = (body.u32()?, body.u8()?);
        let pieces = if flags & PIECES == 0 { u128::MAX } else { body.u128()? };
        let runs = Runs::read(body)?;
        if pieces != u128::MAX && !runs.iter().map(|run| run.first == run.last).eq([true]) {
            return Err(DecodeError::Invalid("request"));
        }
        Ok(Self { age, history: flags & HISTORY != 0, pieces, runs })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let pieces = self.pieces != u128::MAX;
        out.put_u32(self.age);
        out.put_u8(if self.history { HISTORY } else { 0 } | if pieces { PIECES } else { 0 });
        if pieces {
            out.put_u128(self.pieces);
        }
        out.put(self.runs.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(name)?;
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
        fn an_answer_is_passed_over_if_it_can_be_read(
            code in 0..10_u8, missing in 0..10_u8, mut bytes in prop::collection::vec(any::<u8>(), 0..90)
        ) {
            bytes.insert(0, code);
            if let Some(count) = bytes.get_mut(1 + 4 + 8) {
                *count = missing;
            }
            let (mut passed, mut read) = (Reader::new(&bytes), Reader::new(&bytes));
            let is_read = Progress::read(&mut read, 0).is_ok();
            prop_assert_eq!(Progress::skip(&mut passed).is_ok(), is_read);
            prop_assert!(!is_read || passed.remaining() == read.remaining());
        }
    }
}
