//! The link between a node and the network: the inbound and outbound paths of datagrams.
//!
//! For an inbound datagram, the link checks the length, version, cluster, checksum and receiver (rules A3 and
//! A5). Membership then determines the sender's trust level. For an outbound datagram, the link writes the
//! header and assigns a sequence number.
//!
//! Files: [`outbox`] (the actions of a call, and an arena for their bytes), [`writer`] (datagram assembly),
//! [`shares`] (each subsystem's share of a datagram), [`seal`] (encryption).

mod outbox;
mod seal;
mod shares;
mod writer;

pub use outbox::Outbox;
pub(crate) use seal::{Freshness, Opened, Receiver, Seal, has_key_or_successor, keys_to_retire, missing_key};
pub(crate) use shares::{Packed, Shares};
pub(crate) use writer::{DatagramFiller, DatagramWriter};

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::Serialize;

use crate::api::action::Action;
use crate::api::error::{DecodeError, Misbehavior};
use crate::api::keyring::Keyring;
use crate::api::stats::Stats;
use crate::base::id::{Incarnation, NodeId};
use crate::base::time::Time;
use crate::transport::uplink::Uplink;
use crate::wire::{self, Datagram, HeaderPrefix, Message};

/// The header fields, latest sequence number and encryption state for this process's datagrams.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Link {
    cluster: u64,
    id: NodeId,
    boot: u64,
    prefix: HeaderPrefix,
    sequence: u64,
    /// The maximum length of a datagram.
    mtu: u16,
    /// The encryption state, or `None` if this node has never had a key.
    pub(crate) seal: Option<Box<Seal>>,
    pub(crate) uplink: Uplink,
    /// Whether the driver drops a datagram above `mtu` that its path cannot carry whole (rule J12).
    pub(crate) forbids_fragmentation: bool,
}

impl Link {
    pub(crate) fn new(cluster: u64, id: NodeId, incarnation: Incarnation, boot: u64, mtu: u16) -> Self {
        let prefix = HeaderPrefix::new(cluster, id, incarnation, boot);
        Self {
            cluster,
            id,
            boot,
            prefix,
            sequence: 0,
            mtu,
            seal: None,
            uplink: Uplink::new(),
            forbids_fragmentation: false,
        }
    }

    /// Returns the boot number of this process.
    pub(crate) const fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns the tag of this node's cluster.
    pub(crate) const fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Replaces the keyring. If all keys are removed, the replay filter is kept, because the keys may be
    /// added again.
    pub(crate) fn set_keyring(&mut self, keyring: Keyring, now: Time) {
        match &mut self.seal {
            Some(seal) => seal.replace(keyring, now),
            None if !keyring.has_keys() => {}
            None => self.seal = Some(Box::new(Seal::new(keyring, self.boot, now))),
        }
    }

    /// Handles a new encryption key from another member.
    #[cold]
    pub(crate) fn on_new_key(&mut self, new: &wire::NewKey<'_>) {
        if let Some(seal) = &mut self.seal {
            seal.on_new_key(new);
        }
    }

    /// Sets the incarnation in the header of all later datagrams.
    pub(crate) fn set_incarnation(&mut self, incarnation: Incarnation) {
        self.prefix = HeaderPrefix::new(self.cluster, self.id, incarnation, self.boot);
    }

    /// Sets the boot number. Headers contain it after the next call to `set_incarnation`.
    pub(crate) fn set_boot(&mut self, boot: u64) {
        self.boot = boot;
    }

    /// Validates a received datagram. If the datagram must be dropped, counts the reason and returns `None`.
    pub(crate) fn open<'a>(&self, bytes: &'a [u8], stats: &mut Stats) -> Option<Datagram<'a>> {
        let datagram = match self.reopen_if_decrypted(bytes, wire::open(bytes, self.cluster)) {
            Ok(datagram) => datagram,
            Err(error) => {
                stats.count_undecodable(error);
                return None;
            }
        };

        let header = &datagram.header;
        if !header.incarnation.is_sane() {
            stats.count_misbehavior(Misbehavior::Incarnation);
            return None;
        }

        // Accept a datagram sent under this node's id even if it is addressed to another member, because it
        // reveals a duplicate process.
        if ![NodeId::NOBODY, self.id].contains(&header.receiver) && header.sender != self.id {
            stats.dropped_wrong_receiver += 1;
            return None;
        }
        Some(datagram)
    }

    /// Parses a datagram that [`open`](Self::open) has rejected because it belongs to another cluster.
    #[cold]
    pub(crate) fn parse_from_other_cluster<'a>(&self, bytes: &'a [u8]) -> Option<Datagram<'a>> {
        let opened = self.reopen_if_decrypted(bytes, wire::open_any(bytes));
        opened.ok().filter(|datagram| datagram.header.cluster != self.cluster)
    }

    /// Parses `bytes` again, without a checksum, if the first attempt (`opened`) failed because the header is
    /// marked as encrypted. Otherwise returns `opened` unchanged.
    ///
    /// This is safe because a node with a [`Seal`] authenticates and decrypts each such datagram first.
    fn reopen_if_decrypted<'a>(
        &self,
        bytes: &'a [u8],
        opened: Result<Datagram<'a>, DecodeError>,
    ) -> Result<Datagram<'a>, DecodeError> {
        if self.seal.is_some() && matches!(opened, Err(DecodeError::Sealed)) {
            wire::open_decrypted(bytes)
        } else {
            opened
        }
    }

    /// Encodes a datagram with one message, which the caller sends separately from the outbox.
    #[cold]
    pub(crate) fn standalone_datagram(&mut self, to: SocketAddr, message: &Message<'_>) -> Vec<u8> {
        let mut out = Outbox::new();
        let mut datagram = self.datagram(to, NodeId::NOBODY, &mut out);
        datagram.push(message);
        datagram.send_alone();
        out.finish();

        let Some(Action::Send { bytes, .. }) = out.iter().next() else {
            unreachable!("the outbox contains the datagram")
        };
        bytes.into_owned()
    }

    /// Begins a datagram to the address `to`, for the member `receiver`.
    pub(crate) fn datagram<'a>(
        &mut self,
        to: SocketAddr,
        receiver: NodeId,
        out: &'a mut Outbox,
    ) -> DatagramWriter<'a> {
        self.datagram_within(self.mtu, to, receiver, out)
    }

    /// Begins a datagram for a path whose MTU differs from the setting.
    pub(crate) fn datagram_within<'a>(
        &mut self,
        mtu: u16,
        to: SocketAddr,
        receiver: NodeId,
        out: &'a mut Outbox,
    ) -> DatagramWriter<'a> {
        self.sequence += 1;
        out.datagram(to, receiver, &self.prefix, self.sequence, mtu)
    }
}
