//! Encrypts and authenticates datagrams with the cluster's keys (rules F2 and F3).
//!
//! The rest of the core sees only plaintext. An inbound datagram is decrypted before any other processing,
//! and outbound datagrams are encrypted as the last step of a call. A node that has never had a key has no
//! [`Seal`], and skips this module.
//!
//! Files: [`datagram`] (the format), [`key_selection`] (key selection), [`rotation`] (new keys), [`replay`]
//! (replay detection), [`notice_limit`] (the rate limit for notices).

mod datagram;
mod key_selection;
mod notice_limit;
mod replay;
mod rotation;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;
use core::time::Duration;

use serde::Serialize;

use super::outbox::{Entry, Outbox, UnfinishedDatagram};
use crate::api::keyring::{KeyChange, KeyEntry, Keyring, Rotation};
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::key_id::KeyId;
use crate::base::time::Time;
use crate::wire::{self, DecodeError, KeyIds, NewKey, Protection};

pub(crate) use key_selection::Receiver;
use notice_limit::NoticeLimiter;
use replay::{ReplayFilter, Seen};
use rotation::Rotations;
pub(crate) use rotation::{has_key_or_successor, keys_to_retire, missing_key};

/// This node's encryption state: its keys, replay filter and key rotations.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Seal {
    keyring: Keyring,
    replay_filter: ReplayFilter,
    rotations: Rotations,
    notice_limiter: NoticeLimiter,
    /// The received datagram that the node is currently handling.
    #[serde(skip)]
    inbound: Option<InboundDatagram>,
    /// A buffer that is reused for each opened datagram.
    #[serde(skip)]
    buffer: Vec<u8>,
}

/// The sender and key of an inbound datagram, which determine how a response is encrypted.
#[derive(Clone, Copy, Debug)]
struct InboundDatagram {
    sender: NodeId,
    boot: u64,
    key: KeyId,
    /// Whether the datagram was encrypted for this process and is not a replay.
    is_fresh_for_this_process: bool,
    /// Whether the node relays the datagram to another process with the sender's id, whose keys may differ.
    is_relayed: bool,
}

/// An accepted inbound datagram.
#[derive(Debug)]
pub(crate) enum Opened {
    /// The datagram arrived unencrypted, so the caller uses the original bytes.
    Unencrypted,
    /// The datagram was decrypted into `bytes`. Return the buffer with [`Seal::reuse`].
    Decrypted { bytes: Vec<u8>, freshness: Freshness },
}

/// Whether an authenticated datagram is fresh or may be a replay (rule F5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The datagram is meant for this process and has not arrived before.
    Fresh,
    /// The datagram has arrived before, or was encrypted for an earlier process of this member. The
    /// incarnation in its header is erased, so that the node handles only the requests in the datagram.
    Stale,
}

impl Seal {
    /// Creates the encryption state. `secret` is the hash key for the replay filter's maps.
    pub(crate) fn new(keyring: Keyring, secret: u64, now: Time) -> Self {
        let replay_filter = ReplayFilter::new(secret);
        let mut rotations = Rotations::default();
        rotations.reset(now);
        Self {
            keyring,
            replay_filter,
            rotations,
            notice_limiter: NoticeLimiter::default(),
            inbound: None,
            buffer: Vec::new(),
        }
    }

    pub(crate) const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn replace(&mut self, keyring: Keyring, now: Time) {
        self.keyring = keyring;
        self.rotations.reset(now);
    }

    /// Returns whether it is time to check which members are missing a new key.
    pub(crate) fn is_rotation_check_due(&self, now: Time) -> bool {
        self.rotations.is_due(&self.keyring, now)
    }

    /// Records the result of a rotation check: the keys to retire, and whether all members have the new keys.
    pub(crate) fn finish_rotation_check(
        &mut self,
        retired: Vec<KeyId>,
        all_have_new_keys: bool,
        interval: Duration,
        now: Time,
    ) {
        self.rotations.set_retired(retired);
        self.rotations.schedule_check(all_have_new_keys, interval, now);
    }

    /// Returns the time since the new key of a rotation was generated.
    pub(crate) fn age(&self, rotation: &Rotation, now: Time) -> Duration {
        self.rotations.age(&self.keyring, rotation, now)
    }

    /// Handles a new key from another member. The key is ignored unless its datagram is fresh and was
    /// encrypted for this process.
    pub(crate) fn on_new_key(&mut self, new: &NewKey<'_>) {
        if self.inbound.is_some_and(|inbound| inbound.is_fresh_for_this_process) {
            self.rotations.on_new_key(&self.keyring, new);
        }
    }

    /// Returns whether the key file still needs this change.
    pub(crate) fn awaits_key_change(&self, change: &KeyChange) -> bool {
        self.rotations.changes().any(|pending| pending == *change)
    }

    /// Requests the pending changes to the key file, if they are new or their repetition is due.
    pub(crate) fn request_key_changes(&mut self, now: Time, out: &mut Outbox) {
        if self.rotations.start_request(now) {
            for change in self.rotations.changes() {
                out.change_keys(change);
            }
        }
    }

    /// Returns the key that this node uses for a member that accepts the keys `accepted`.
    pub(crate) fn shared_key(&self, accepted: &KeyIds) -> Option<KeyId> {
        let local = self.keyring.entries();
        key_selection::first_shared(local, accepted).map(|index| local[index].id())
    }

    /// Restores the keys of a deserialised node, because serialisation keeps only the key ids.
    pub(crate) fn restore_keys(&mut self, keys: &Keyring) -> Result<(), KeyId> {
        self.keyring.restore_keys(keys)
    }

    /// Authenticates and decrypts a datagram, or accepts it unencrypted if the keyring allows that. `boot` is
    /// this process's boot number.
    ///
    /// The caller must not use the datagram's content before this succeeds (rule F2).
    pub(crate) fn open(&mut self, bytes: &[u8], boot: u64, now: Time) -> Result<Opened, DecodeError> {
        let key = match wire::protection(bytes)? {
            Protection::Checksum if self.keyring.accepts_unencrypted() => KeyId::UNSEALED,
            Protection::Checksum => return Err(DecodeError::Unsealed),
            Protection::Seal(id) => id,
        };

        let mut is_fresh_for_this_process = false;
        let opened = if key == KeyId::UNSEALED {
            Opened::Unencrypted
        } else {
            let secret = self.keyring.key(key).ok_or(DecodeError::UnknownKey(key))?;
            let sealed_for = datagram::open(secret, bytes, &mut self.buffer)?;

            let freshness = self.check_freshness(bytes, key, sealed_for == boot, now)?;
            is_fresh_for_this_process = freshness == Freshness::Fresh && sealed_for == boot;
            if freshness == Freshness::Stale && !wire::mark_stale(&mut self.buffer) {
                return Err(DecodeError::Repeated);
            }
            Opened::Decrypted { bytes: core::mem::take(&mut self.buffer), freshness }
        };

        let (sender, boot) = wire::sender(bytes);
        self.inbound =
            Some(InboundDatagram { sender, boot, key, is_fresh_for_this_process, is_relayed: false });
        Ok(opened)
    }

    /// Determines whether an authenticated datagram is fresh. `is_fresh_for_this_process` is true if the
    /// datagram was encrypted for this process.
    fn check_freshness(
        &mut self,
        bytes: &[u8],
        key: KeyId,
        is_fresh_for_this_process: bool,
        now: Time,
    ) -> Result<Freshness, DecodeError> {
        let (receiver, sequence) = wire::receiver_and_sequence(bytes);
        let is_addressed_here = is_fresh_for_this_process || receiver == NodeId::NOBODY;
        if !is_addressed_here {
            return Ok(Freshness::Stale);
        }

        match self.replay_filter.observe(
            wire::sender(bytes),
            (wire::sender_incarnation(bytes), sequence),
            (key, datagram::tag_prefix(bytes)),
            now,
        ) {
            Seen::Never => Ok(Freshness::Fresh),
            Seen::Before => Ok(Freshness::Stale),
            Seen::WithOtherKey => Err(DecodeError::Repeated),
        }
    }

    /// Evicts the replay state of processes that are not members, if the replay filter is full.
    pub(crate) fn evict_non_members(&mut self, is_member: impl Fn(NodeId, u64) -> bool) {
        if self.replay_filter.is_full() {
            self.replay_filter.evict_non_members(is_member);
        }
    }

    /// Takes back the buffer of a decrypted datagram, to avoid an allocation for the next datagram.
    pub(crate) fn reuse(&mut self, buffer: Vec<u8>) {
        self.buffer = buffer;
    }

    /// Returns the notice for a rejected datagram, if the error is a key mismatch and the rate limit allows a
    /// notice.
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
        self.notice_limiter.admit_rejection_notice(sender, key, now).then_some(notice)
    }

    /// Makes the datagrams for the current sender's id use all keys, because they go to a duplicate process.
    pub(crate) const fn relay_to_duplicate(&mut self) {
        if let Some(inbound) = &mut self.inbound {
            inbound.is_relayed = true;
        }
    }

    /// Returns the indexes of the keyring entries to use for a datagram, and the receiver's boot number.
    fn select_keys(
        &mut self,
        to: NodeId,
        find_receiver: &impl Fn(NodeId) -> Receiver,
        notify: &mut impl FnMut(Notice<'static>),
    ) -> (Range<usize>, u64) {
        let local = self.keyring.entries();

        // A response uses the key of its request (rule F3).
        if let Some(inbound) = self.inbound.filter(|inbound| inbound.sender == to)
            && let Some(index) = local.iter().position(|key_entry| key_entry.id() == inbound.key)
        {
            let keys = if inbound.is_relayed { 0..local.len() } else { index..index + 1 };
            return (keys, inbound.boot);
        }

        let receiver = find_receiver(to);
        if let Some(accepted) = receiver.accepted_keys {
            let is_shared = key_selection::first_shared(local, &accepted).is_some();
            if !is_shared && receiver.is_live {
                self.notice_limiter.make_room_for_mismatch(|id| find_receiver(id).is_live);
            }
            if self.notice_limiter.admit_mismatch_notice(to, accepted, is_shared) {
                notify(Notice::NoSharedKey { id: to, keys: accepted });
            }
        }

        (key_selection::select(local, &receiver), receiver.boot)
    }

    /// Encrypts a finished datagram that is sent separately from the outbox. Returns one copy per keyring
    /// entry, because the receiver's keys are unknown.
    pub(crate) fn seal_standalone(&self, datagram: &[u8]) -> Vec<Vec<u8>> {
        let plain = 0..datagram.len() - wire::CRC_BYTES;
        let sealed = |key_entry: &KeyEntry| match key_entry {
            KeyEntry::Unsealed => Some(datagram.to_vec()),
            KeyEntry::Locked(_) => None,
            KeyEntry::Key(key) => {
                let mut bytes = datagram.to_vec();
                let sealed = datagram::seal(key, &mut bytes, plain.clone(), 0);
                Some(bytes.split_off(sealed.start))
            }
        };
        self.keyring.entries().iter().filter_map(sealed).collect()
    }
}

impl Outbox {
    /// Finishes the datagrams of this call like [`finish`](Self::finish), and encrypts them. `find_receiver`
    /// returns a receiver's boot number and keys.
    pub(crate) fn seal(&mut self, seal: &mut Seal, find_receiver: impl Fn(NodeId) -> Receiver) {
        let Self { entries, arena, sent, unfinished, .. } = self;

        // Work from the back, so that removing or adding actions keeps the remaining indexes valid.
        for UnfinishedDatagram { entry, receiver, prefix_checksum, .. } in unfinished.drain(..).rev() {
            let Entry::Send { to, bytes } = &entries[entry] else { continue };
            let to = *to;
            let bytes = bytes.clone();
            if bytes.len() == wire::HEADER_BYTES + wire::CRC_BYTES {
                entries.remove(entry);
                continue;
            }

            let (selected, boot) =
                seal.select_keys(receiver, &find_receiver, &mut |notice| entries.push(Entry::Notify(notice)));
            let carries_key = wire::carries_key(&arena[bytes.clone()]);
            let plain = bytes.clone();

            let copies = seal.keyring.entries()[selected].iter().filter_map(|key_entry| {
                let bytes = match key_entry {
                    KeyEntry::Locked(_) => return None,
                    // A key must never be sent unencrypted.
                    KeyEntry::Unsealed if carries_key => return None,
                    KeyEntry::Unsealed => {
                        wire::finish(&mut arena[bytes.clone()], prefix_checksum);
                        bytes.clone()
                    }
                    KeyEntry::Key(key) => {
                        datagram::seal(key, arena, bytes.start..bytes.end - wire::CRC_BYTES, boot)
                    }
                };
                sent.datagrams += 1;
                sent.bytes += bytes.len() as u64;
                Some(Entry::Send { to, bytes })
            });
            drop(entries.splice(entry..=entry, copies));

            // The arena outlives this call, so erase the plaintext copy of the key.
            if carries_key {
                arena[plain].fill(0);
            }
        }

        seal.inbound = None;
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
        datagram::to_unencrypted(&mut plain);
        Ok(plain)
    }

    /// Encrypts a datagram with the first key, for the receiver process with boot number `boot`. If the
    /// keyring has no key, the datagram is returned unchanged.
    #[doc(alias = "encrypt")]
    #[must_use]
    pub fn seal(&self, datagram: &[u8], boot: u64) -> Vec<u8> {
        let mut bytes = datagram.to_vec();
        let key = self
            .entries()
            .iter()
            .find_map(|key_entry| if let KeyEntry::Key(key) = key_entry { Some(key) } else { None });
        let Some(key) = key else { return bytes };

        let sealed = datagram::seal(key, &mut bytes, 0..datagram.len() - wire::CRC_BYTES, boot);
        bytes.split_off(sealed.start)
    }
}
