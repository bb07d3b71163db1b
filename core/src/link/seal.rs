//! The seal: datagrams are encrypted and authenticated under the keys of the group (rules F2 and F3).
//!
//! All other files of the core see unsealed datagrams only. On the way in, a sealed one is opened before anything else looks at it,
//! and becomes the datagram that an unsealed group would have received. On the way out, the finished datagrams of a call are sealed
//! last. A node without keys has no [`Seal`], and never comes here.
//!
//! Files: [`datagram`] (the format), [`choice`] (key selection), [`rotation`] (new keys), [`replay`] (replay
//! detection), [`notice_limit`] (the rate limit for notices).

mod choice;
mod datagram;
mod notice_limit;
mod replay;
mod rotation;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::outbox::{Entry, Outbox, Unfinished};
use crate::api::action::Notice;
use crate::api::keyring::{KeyChange, Keyring, Line, Rotation};
use crate::base::id::NodeId;
use crate::base::key_id::KeyId;
use crate::base::time::Time;
use crate::wire::{self, DecodeError, KeyIds, NewKey, Protection};

pub(crate) use choice::Receiver;
use notice_limit::NoticeLimiter;
use replay::{ReplayFilter, Seen};
use rotation::Rotations;
pub(crate) use rotation::{ended, has_it_or_later, lacks};

/// The keys of this node, and what it needs to use them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Seal {
    keyring: Keyring,
    history: ReplayFilter,
    rotations: Rotations,
    told: NoticeLimiter,
    /// The datagram that this call handles.
    #[serde(skip)]
    question: Option<Question>,
    /// A buffer that is reused for each opened datagram.
    #[serde(skip)]
    buffer: Vec<u8>,
}

/// The sender of the datagram that is being answered, and the key that it has used.
#[derive(Clone, Copy, Debug)]
struct Question {
    sender: NodeId,
    boot: u64,
    key: KeyId,
    /// Whether it was sealed for this process, and comes for the first time.
    is_for_process: bool,
}

/// A datagram that may be read.
#[derive(Debug)]
pub(crate) enum Opened {
    /// It came unsealed, and is read as it is.
    AsItCame,
    /// It was sealed. The bytes are what would have come unsealed; [`Seal::reuse`] takes them back.
    Plain { bytes: Vec<u8>, age: Age },
}

/// Whether a datagram may say anything (rule F5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    /// It comes for the first time, and is for this process.
    New,
    /// It has come before, or was sealed for a former process of this node. It may only ask, and names no incarnation.
    Old,
}

impl Seal {
    /// `secret` keys its look-ups.
    pub(crate) fn new(keyring: Keyring, secret: u64, now: Time) -> Self {
        let (history, mut rotations) = (ReplayFilter::new(secret), Rotations::default());
        rotations.begin(now);
        Self {
            keyring,
            history,
            rotations,
            told: NoticeLimiter::default(),
            question: None,
            buffer: Vec::new(),
        }
    }

    pub(crate) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn replace(&mut self, keyring: Keyring, now: Time) {
        self.keyring = keyring;
        self.rotations.begin(now);
    }

    /// Whether this node is to look which members lack a new key.
    pub(crate) fn must_look(&self, now: Time) -> bool {
        self.rotations.is_due(&self.keyring, now)
    }

    /// Notes what a look has shown: the keys that end, and whether all members have the new ones.
    pub(crate) fn has_looked(&mut self, ended: Vec<KeyId>, all_have: bool, interval: Duration, now: Time) {
        self.rotations.end(ended);
        self.rotations.look_again(all_have, interval, now);
    }

    /// How long ago a key was made that replaces others.
    pub(crate) fn age(&self, rotation: &Rotation, now: Time) -> Duration {
        self.rotations.age(&self.keyring, rotation, now)
    }

    /// Takes the key that a member passes on, if it came as it must.
    pub(crate) fn take_key(&mut self, new: &NewKey<'_>) {
        if self.question.is_some_and(|question| question.is_for_process) {
            self.rotations.take(&self.keyring, new);
        }
    }

    /// What the key file must still get.
    pub(crate) fn key_changes(&self) -> impl Iterator<Item = KeyChange> {
        self.rotations.changes()
    }

    /// The key that this node uses with a member that reads these.
    pub(crate) fn key_with(&self, reads: &KeyIds) -> Option<KeyId> {
        let own = self.keyring.lines();
        choice::shared(own, reads).map(|place| own[place].id())
    }

    /// Gives the keys to a node that was serialised without them.
    pub(crate) fn unlock(&mut self, keys: &Keyring) -> Result<(), KeyId> {
        self.keyring.unlock(keys)
    }

    /// Opens a datagram, unless this node must not read it. Nothing may look at its content before. `boot` is
    /// this process's boot number.
    pub(crate) fn open(&mut self, bytes: &[u8], boot: u64, now: Time) -> Result<Opened, DecodeError> {
        let key = match wire::protection(bytes)? {
            Protection::Checksum if self.keyring.reads_unsealed() => KeyId::UNSEALED,
            Protection::Checksum => return Err(DecodeError::Unsealed),
            Protection::Seal(id) => id,
        };
        let mut is_for_process = false;
        let opened = if key == KeyId::UNSEALED {
            Opened::AsItCame
        } else {
            let secret = self.keyring.key(key).ok_or(DecodeError::UnknownKey(key))?;
            let sealed_for = datagram::open(secret, bytes, &mut self.buffer)?;
            let age = self.judge(bytes, key, sealed_for == boot, now)?;
            is_for_process = age == Age::New && sealed_for == boot;
            if age == Age::Old && !wire::outdate(&mut self.buffer) {
                return Err(DecodeError::Repeated);
            }
            Opened::Plain { bytes: core::mem::take(&mut self.buffer), age }
        };
        let (sender, boot) = wire::sender(bytes);
        self.question = Some(Question { sender, boot, key, is_for_process });
        Ok(opened)
    }

    /// Classifies the age of an authenticated datagram. `is_for_process` is true if it was sealed for this
    /// process.
    fn judge(
        &mut self,
        bytes: &[u8],
        key: KeyId,
        is_for_process: bool,
        now: Time,
    ) -> Result<Age, DecodeError> {
        let (receiver, number) = wire::way(bytes);
        let is_meant = is_for_process || receiver == NodeId::NOBODY;
        if !is_meant {
            return Ok(Age::Old);
        }
        match self.history.take(wire::sender(bytes), number, (key, datagram::tag(bytes)), now) {
            Seen::Never => Ok(Age::New),
            Seen::Before => Ok(Age::Old),
            Seen::Otherwise => Err(DecodeError::Repeated),
        }
    }

    /// Forgets the numbers of processes that are not those of members, if there are many.
    pub(crate) fn forget(&mut self, is_member: impl Fn(NodeId, u64) -> bool) {
        if self.history.is_full() {
            self.history.forget(is_member);
        }
    }

    pub(crate) fn reuse(&mut self, buffer: Vec<u8>) {
        self.buffer = buffer;
    }

    /// What the application is told of a datagram that cannot be read.
    pub(crate) fn on_refused(
        &mut self,
        from: SocketAddr,
        bytes: &[u8],
        error: DecodeError,
        now: Time,
    ) -> Option<Notice<'static>> {
        let key = match error {
            DecodeError::UnknownKey(key) => key,
            DecodeError::Unsealed => KeyId::UNSEALED,
            DecodeError::Truncated
            | DecodeError::Version(_)
            | DecodeError::OtherCluster
            | DecodeError::Checksum
            | DecodeError::Sealed
            | DecodeError::Forged
            | DecodeError::Repeated
            | DecodeError::Invalid(_) => return None,
        };
        let (sender, _) = wire::sender(bytes);
        let notice = match key {
            KeyId::UNSEALED => Notice::Unsealed { from, sender },
            key => Notice::UnknownKey { from, sender, key },
        };
        self.told.may_tell_of(sender, key, now).then_some(notice)
    }

    /// The lines of the key file under which a datagram leaves, and the boot number of the receiver's process.
    fn lines(
        &mut self,
        to: NodeId,
        find: &impl Fn(NodeId) -> Receiver,
        notices: &mut impl FnMut(Notice<'static>),
    ) -> (Range<usize>, u64) {
        let own = self.keyring.lines();
        // An answer uses the key of its question.
        if let Some(question) = self.question.filter(|question| question.sender == to)
            && let Some(place) = own.iter().position(|line| line.id() == question.key)
        {
            return (place..place + 1, question.boot);
        }
        let receiver = find(to);
        if let Some(reads) = receiver.reads {
            let is_shared = choice::shared(own, &reads).is_some();
            if self.told.is_news(to, reads, is_shared) {
                notices(Notice::NoSharedKey { id: to, keys: reads });
            }
        }
        (choice::lines(own, &receiver), receiver.boot)
    }

    /// Seals a finished datagram that does not leave with the others. There are several if the receiver's keys are not known.
    pub(crate) fn seal_apart(&self, datagram: &[u8]) -> Vec<Vec<u8>> {
        let plain = 0..datagram.len() - wire::CRC_BYTES;
        let sealed = |line: &Line| match line {
            Line::Unsealed => Some(datagram.to_vec()),
            Line::Locked(_) => None,
            Line::Key(key) => {
                let mut bytes = datagram.to_vec();
                let sealed = datagram::seal(key, &mut bytes, plain.clone(), 0);
                Some(bytes.split_off(sealed.start))
            }
        };
        self.keyring.lines().iter().filter_map(sealed).collect()
    }
}

impl Outbox {
    /// Ends the datagrams of this call, as [`finish`](Self::finish) does for a node without keys. `find` tells what is known of a
    /// receiver.
    pub(crate) fn seal(&mut self, seal: &mut Seal, find: impl Fn(NodeId) -> Receiver) {
        let Self { entries, arena, sent, unfinished } = self;
        for Unfinished { entry, receiver, prefix, .. } in unfinished.drain(..).rev() {
            let Entry::Send { to, bytes } = &entries[entry] else { continue };
            let (to, bytes) = (*to, bytes.clone());
            if bytes.len() == wire::HEADER_BYTES + wire::CRC_BYTES {
                entries.remove(entry);
                continue;
            }
            let (lines, boot) =
                seal.lines(receiver, &find, &mut |notice| entries.push(Entry::Notify(notice)));
            let has_key = wire::has_key(&arena[bytes.clone()]);
            let plain = bytes.clone();
            let copies = seal.keyring.lines()[lines].iter().filter_map(|line| {
                let bytes = match line {
                    Line::Locked(_) => return None,
                    // A key never leaves unencrypted.
                    Line::Unsealed if has_key => return None,
                    Line::Unsealed => {
                        wire::finish(&mut arena[bytes.clone()], prefix);
                        bytes.clone()
                    }
                    Line::Key(key) => {
                        datagram::seal(key, arena, bytes.start..bytes.end - wire::CRC_BYTES, boot)
                    }
                };
                sent.datagrams += 1;
                sent.bytes += bytes.len() as u64;
                Some(Entry::Send { to, bytes })
            });
            drop(entries.splice(entry..=entry, copies));
            if has_key {
                arena[plain].fill(0);
            }
        }
        seal.question = None;
    }
}

/// Encryption of raw datagrams, for tools and tests.
impl Keyring {
    /// Decrypts a datagram and returns its unencrypted form. An unencrypted datagram is returned unchanged.
    ///
    /// # Errors
    /// Fails if the key is not in this keyring, or if authentication fails.
    #[doc(alias = "decrypt")]
    pub fn open(&self, datagram: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let Protection::Seal(id) = wire::protection(datagram)? else { return Ok(datagram.to_vec()) };
        let mut plain = Vec::new();
        datagram::open(self.key(id).ok_or(DecodeError::UnknownKey(id))?, datagram, &mut plain)?;
        datagram::unseal(&mut plain);
        Ok(plain)
    }

    /// Encrypts a datagram with the first key, for the receiver process with boot number `boot`. If the
    /// keyring has no key, the datagram is returned unchanged.
    #[doc(alias = "encrypt")]
    #[must_use]
    pub fn seal(&self, datagram: &[u8], boot: u64) -> Vec<u8> {
        let mut bytes = datagram.to_vec();
        let key =
            self.lines().iter().find_map(|line| if let Line::Key(key) = line { Some(key) } else { None });
        let Some(key) = key else { return bytes };
        let sealed = datagram::seal(key, &mut bytes, 0..datagram.len() - wire::CRC_BYTES, boot);
        bytes.split_off(sealed.start)
    }
}
