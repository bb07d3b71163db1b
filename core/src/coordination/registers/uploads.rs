//! The lists and the updates of tables that this node offers for [download](super::transfer).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::env::Env;
use super::list::FrozenList;
use super::message::{Blob, Message, Transfer};
use super::transfer::IDLE_TIMEOUT_DIVISOR;
use super::update::Update;
use crate::base::id::NodeId;
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;

/// After a member has opened a transfer, it must wait this long per byte before it may replace the transfer.
/// This limits the CPU time that forged requests can spend on copying entries.
const REOPEN_NANOS_PER_BYTE: u64 = 50;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Content {
    /// The response to the receiver's `Open` message with this id.
    Update {
        id: u64,
        update: Update,
    },
    List(FrozenList),
}

/// A blob that one member may download.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Upload {
    receiver: NodeId,
    handle: u64,
    content: Content,
    /// The replica's count of written bytes when the content was frozen.
    written_before: u64,
    used_at: Time,
}

impl Upload {
    const fn bytes(&self) -> &FrozenList {
        match &self.content {
            Content::Update { update, .. } => update.content(),
            Content::List(list) => list,
        }
    }

    fn len(&self) -> usize {
        self.bytes().len()
    }

    const fn is_update(&self) -> bool {
        matches!(self.content, Content::Update { .. })
    }

    /// Whether the content was copied. Any other shares the table's rows.
    const fn has_entries(&self) -> bool {
        matches!(self.content, Content::Update { update: Update::Entries(_), .. })
    }

    fn blob(&self) -> Blob {
        Blob::Remote { handle: self.handle, len: self.len() }
    }

    fn part(&self, index: usize) -> Option<Vec<u8>> {
        let offset = index.checked_mul(FRAGMENT_BYTES).filter(|offset| *offset < self.len())?;
        Some(self.bytes().encode_part(offset, FRAGMENT_BYTES))
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Uploads {
    /// The offered blobs, oldest first: at most one update for each member, and lists.
    offers: Vec<Upload>,
    /// When a replica has last fetched a part of an update.
    update_fetched_at: Option<Time>,
}

impl Uploads {
    /// Offers a list, unless its receiver's other lists fill that member's room.
    pub(super) fn offer_list(
        &mut self,
        receiver: NodeId,
        list: FrozenList,
        written_before: u64,
        env: &mut Env<'_>,
    ) -> Option<Blob> {
        // A list of the whole table leaves room for the member's watches.
        let room = env.limits.upload_bytes / 2;
        let others = self.offers.iter().filter(|upload| upload.receiver == receiver && !upload.is_update());
        let bytes: usize =
            others.map(|upload| upload.len().max(env.limits.long_list_bytes).min(room / 2)).sum();
        (bytes < room).then(|| self.offer(receiver, Content::List(list), written_before, env))
    }

    /// Offers the result of `update`, in response to an `Open` message.
    pub(super) fn on_open(
        &mut self,
        from: NodeId,
        id: u64,
        update: impl FnOnce() -> Update,
        written_before: u64,
        env: &mut Env<'_>,
    ) {
        if let Some(index) =
            self.offers.iter().position(|upload| upload.receiver == from && upload.is_update())
        {
            let upload = &self.offers[index];
            if matches!(upload.content, Content::Update { id: known, .. } if known == id) {
                return env.send(from, Message::Transfer(Transfer::Opened { id, blob: upload.blob() }));
            }

            let copied = upload.len().min(env.limits.update_bytes);
            if env.now < upload.used_at + Duration::from_nanos(copied as u64 * REOPEN_NANOS_PER_BYTE) {
                return;
            }
            self.offers.remove(index);
        }

        let entries = self.offers.iter().filter(|upload| upload.has_entries());
        if entries.map(Upload::len).sum::<usize>() >= env.limits.upload_bytes {
            return;
        }

        let update = update();
        let blob = if update.content().len() <= FRAGMENT_BYTES || from == env.me {
            Blob::Inline(update.content().encode())
        } else {
            self.offer(from, Content::Update { id, update }, written_before, env)
        };
        env.send(from, Message::Transfer(Transfer::Opened { id, blob }));
    }

    fn offer(&mut self, receiver: NodeId, content: Content, written_before: u64, env: &mut Env<'_>) -> Blob {
        let upload =
            Upload { receiver, handle: env.rng.next_u64(), content, written_before, used_at: env.now };
        self.offers.push_mut(upload).blob()
    }

    /// Returns whether a replica is catching up, or is between two of its downloads.
    pub(super) fn serves_catch_up(&self, env: &Env<'_>) -> bool {
        self.update_fetched_at.is_some_and(|at| env.now < at + env.request_timeout)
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
            self.offers.iter_mut().find(|upload| (upload.receiver, upload.handle) == (from, handle))
        else {
            return env.send(from, Message::Transfer(Transfer::Close { handle }));
        };

        upload.used_at = env.now;
        if upload.is_update() {
            self.update_fetched_at = Some(env.now);
        }
        for &index in parts {
            if let Some(bytes) = upload.part(index) {
                env.send_bulk(from, Message::Transfer(Transfer::Part { handle, index, bytes }));
            }
        }
        env.send_bulk(from, Message::Transfer(Transfer::Echo { handle, tag }));
    }

    pub(super) fn on_close(&mut self, handle: u64) {
        self.offers.retain(|upload| upload.handle != handle);
    }

    /// Drops the idle blobs, and the oldest frozen ones while they may keep too many replaced rows alive. `written` is
    /// the replica's count of written bytes.
    pub(super) fn expire(&mut self, written: u64, env: &mut Env<'_>) {
        self.offers
            .retain(|upload| !env.poll_deadline(upload.used_at + env.request_timeout / IDLE_TIMEOUT_DIVISOR));

        // They share their rows, so together they keep no more than their sizes, nor than the writes since the oldest.
        let mut pinned = 0;
        let mut pinned_max = env.limits.pinned_bytes;
        let oldest_excess = self.offers.iter().rposition(|upload| {
            if upload.has_entries() {
                return false;
            }
            pinned += upload.len();
            pinned_max = pinned_max.max(upload.len());
            pinned > pinned_max && written - upload.written_before > pinned_max as u64
        });
        if let Some(index) = oldest_excess {
            self.offers.extract_if(..=index, |upload| !upload.has_entries()).for_each(drop);
        }
    }
}
