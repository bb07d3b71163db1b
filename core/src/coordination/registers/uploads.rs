//! The lists and the updates of tables that this node offers for [download](super::transfer).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::env::Env;
use super::list::FrozenList;
use super::message::{Blob, Message, Transfer};
use super::transfer::IDLE_TIMEOUT_DIVISOR;
use crate::base::id::NodeId;
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;

/// After a member has opened a transfer, it must wait this long per byte before it may replace the transfer.
/// This limits the CPU time that forged requests can spend on snapshots.
const REOPEN_NANOS_PER_BYTE: u64 = 50;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Content {
    /// Entries or a snapshot, for the receiver's `Open` message with this id.
    Update { id: u64, bytes: Vec<u8> },
    /// `written_before` is the replica's count of written bytes when the list was frozen.
    List { list: FrozenList, written_before: u64 },
}

/// A blob that one member may download.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Upload {
    receiver: NodeId,
    handle: u64,
    content: Content,
    used_at: Time,
}

impl Upload {
    const fn len(&self) -> usize {
        match &self.content {
            Content::Update { bytes, .. } => bytes.len(),
            Content::List { list, .. } => list.len(),
        }
    }

    const fn is_update(&self) -> bool {
        matches!(self.content, Content::Update { .. })
    }

    const fn blob(&self) -> Blob {
        Blob::Remote { handle: self.handle, len: self.len() }
    }

    fn part(&self, index: usize) -> Option<Vec<u8>> {
        let offset = index.checked_mul(FRAGMENT_BYTES).filter(|offset| *offset < self.len())?;
        Some(match &self.content {
            Content::Update { bytes, .. } => bytes[offset..bytes.len().min(offset + FRAGMENT_BYTES)].to_vec(),
            Content::List { list, .. } => list.encode_part(offset, FRAGMENT_BYTES),
        })
    }
}

/// The offered blobs, oldest first: at most one update for each member, and lists.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Uploads(Vec<Upload>);

impl Uploads {
    /// Offers a list, unless its receiver's other lists fill that member's room.
    pub(super) fn offer_list(
        &mut self,
        receiver: NodeId,
        list: FrozenList,
        written_before: u64,
        env: &mut Env<'_>,
    ) -> Option<Blob> {
        let others = self.0.iter().filter(|upload| upload.receiver == receiver && !upload.is_update());
        let bytes: usize = others.map(|upload| upload.len().max(env.limits.long_list_bytes)).sum();
        let has_room = bytes < env.limits.upload_bytes / 2;
        has_room.then(|| self.offer(receiver, Content::List { list, written_before }, env))
    }

    /// Offers the table update that `encode` produces, in response to an `Open` message.
    pub(super) fn on_open(
        &mut self,
        from: NodeId,
        id: u64,
        encode: impl FnOnce() -> Vec<u8>,
        env: &mut Env<'_>,
    ) {
        if let Some(index) = self.0.iter().position(|upload| upload.receiver == from && upload.is_update()) {
            let upload = &self.0[index];
            if matches!(upload.content, Content::Update { id: known, .. } if known == id) {
                return env.send(from, Message::Transfer(Transfer::Opened { id, blob: upload.blob() }));
            }
            if env.now < upload.used_at + Duration::from_nanos(upload.len() as u64 * REOPEN_NANOS_PER_BYTE) {
                return;
            }
            self.0.remove(index);
        }

        let updates = self.0.iter().filter(|upload| upload.is_update());
        if updates.map(Upload::len).sum::<usize>() >= env.limits.upload_bytes {
            return;
        }

        let bytes = encode();
        let blob = if bytes.len() <= FRAGMENT_BYTES || from == env.me {
            Blob::Inline(bytes)
        } else {
            self.offer(from, Content::Update { id, bytes }, env)
        };
        env.send(from, Message::Transfer(Transfer::Opened { id, blob }));
    }

    fn offer(&mut self, receiver: NodeId, content: Content, env: &mut Env<'_>) -> Blob {
        self.0.push_mut(Upload { receiver, handle: env.rng.next_u64(), content, used_at: env.now }).blob()
    }

    /// Sends the requested parts of a blob, or ends the transfer if the blob is gone.
    pub(super) fn on_fetch(
        &mut self,
        from: NodeId,
        handle: u64,
        tag: u32,
        parts: &[usize],
        env: &mut Env<'_>,
    ) {
        let Some(upload) =
            self.0.iter_mut().find(|upload| (upload.receiver, upload.handle) == (from, handle))
        else {
            return env.send(from, Message::Transfer(Transfer::Close { handle }));
        };

        upload.used_at = env.now;
        for &index in parts {
            if let Some(bytes) = upload.part(index) {
                env.send_bulk(from, Message::Transfer(Transfer::Part { handle, index, bytes }));
            }
        }
        env.send_bulk(from, Message::Transfer(Transfer::Echo { handle, tag }));
    }

    pub(super) fn on_close(&mut self, handle: u64) {
        self.0.retain(|upload| upload.handle != handle);
    }

    /// Drops the idle blobs, and the oldest lists while they may keep too many replaced rows alive. `written` is the
    /// replica's count of written bytes.
    pub(super) fn expire(&mut self, written: u64, env: &mut Env<'_>) {
        self.0
            .retain(|upload| !env.poll_deadline(upload.used_at + env.request_timeout / IDLE_TIMEOUT_DIVISOR));

        // The lists share their rows, so together they keep no more than one table and the writes since the oldest.
        let mut pinned = 0;
        let oldest_excess = self.0.iter().rposition(|upload| {
            let Content::List { list, written_before } = &upload.content else { return false };
            pinned += list.pinned_bytes();
            pinned > env.limits.pinned_bytes && written - written_before > env.limits.pinned_bytes as u64
        });
        if let Some(index) = oldest_excess {
            self.0.extract_if(..=index, |upload| !upload.is_update()).for_each(drop);
        }
    }
}
