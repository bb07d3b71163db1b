//! The link between a node and the network: how datagrams come in, and how they go out.
//!
//! On the way in the link checks the frame of a datagram: length, version, cluster, checksum and receiver (rules A3 and
//! A5). Membership then decides how far the sender is believed. On the way out the link begins every datagram with the
//! header of this process and gives it a number. Files: [`outbox`] (the actions of a call, and one arena for their
//! bytes), [`writer`] (datagrams being written), [`shares`] (the part of a datagram that each machine may fill), [`seal`] (the encryption
//! of a node that has keys).

mod outbox;
mod seal;
mod shares;
mod writer;

pub use outbox::Outbox;
pub(crate) use seal::{Age, Opened, Receiver, Seal, ended, has_it_or_later, lacks};
pub(crate) use shares::{Packed, Shares};
pub(crate) use writer::{DatagramFiller, DatagramWriter};

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::action::Action;
use crate::api::keyring::Keyring;
use crate::api::stats::Stats;
use crate::base::id::{Incarnation, NodeId};
use crate::base::time::Time;
use crate::error::{DecodeError, Misbehavior};
use crate::wire::{self, Datagram, HeaderPrefix, Message};

/// The header with which this process begins its datagrams, and the number of its latest datagram.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Link {
    cluster: u64,
    id: NodeId,
    boot: u64,
    prefix: HeaderPrefix,
    sequence: u64,
    /// The greatest length of a datagram.
    mtu: u16,
    /// Present while this node has keys.
    pub(crate) seal: Option<Box<Seal>>,
}

impl Link {
    pub(crate) fn new(cluster: u64, id: NodeId, incarnation: Incarnation, boot: u64, mtu: u16) -> Self {
        let prefix = HeaderPrefix::new(cluster, id, incarnation, boot);
        Self { cluster, id, boot, prefix, sequence: 0, mtu, seal: None }
    }

    /// Returns the boot number of this process.
    pub(crate) const fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns the tag of this node's cluster.
    pub(crate) const fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Takes the keys from now on. A node that never had any needs no seal. One that had remembers what it has read: its keys may
    /// return.
    pub(crate) fn set_keyring(&mut self, keyring: Keyring, now: Time) {
        match &mut self.seal {
            Some(seal) => seal.replace(keyring, now),
            None if !keyring.has_keys() => {}
            None => self.seal = Some(Box::new(Seal::new(keyring, self.boot, now))),
        }
    }

    /// Takes the key that a member passes on.
    #[cold]
    pub(crate) fn take_key(&mut self, new: &wire::NewKey<'_>) {
        if let Some(seal) = &mut self.seal {
            seal.take_key(new);
        }
    }

    /// Makes every datagram from now on carry this incarnation of the node.
    pub(crate) fn set_incarnation(&mut self, incarnation: Incarnation) {
        self.prefix = HeaderPrefix::new(self.cluster, self.id, incarnation, self.boot);
    }

    /// Makes every datagram from now on carry this boot number.
    pub(crate) fn set_boot(&mut self, boot: u64) {
        self.boot = boot;
    }

    /// Opens a received datagram. Returns `None`, and counts the reason, if nothing in it is to be used.
    pub(crate) fn open<'a>(&self, bytes: &'a [u8], stats: &mut Stats) -> Option<Datagram<'a>> {
        let datagram = match self.unsealed(bytes, wire::open(bytes, self.cluster)) {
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
        // A datagram sent under this node's id reveals a duplicate process, regardless of its receiver.
        if ![NodeId::NOBODY, self.id].contains(&header.receiver) && header.sender != self.id {
            stats.dropped_wrong_receiver += 1;
            return None;
        }
        Some(datagram)
    }

    /// Opens a datagram of another cluster that [`open`](Self::open) has refused.
    #[cold]
    pub(crate) fn open_foreign<'a>(&self, bytes: &'a [u8]) -> Option<Datagram<'a>> {
        let opened = self.unsealed(bytes, wire::open_any(bytes));
        opened.ok().filter(|datagram| datagram.header.cluster != self.cluster)
    }

    /// What was opened, also if it came sealed: the seal has decrypted it and checked its tag. A sealed datagram never comes here as it was
    /// sent.
    fn unsealed<'a>(
        &self,
        bytes: &'a [u8],
        opened: Result<Datagram<'a>, DecodeError>,
    ) -> Result<Datagram<'a>, DecodeError> {
        if self.seal.is_some() && matches!(opened, Err(DecodeError::Sealed)) {
            wire::unsealed(bytes)
        } else {
            opened
        }
    }

    /// The bytes of a datagram with one message that does not leave with the others.
    #[cold]
    pub(crate) fn datagram_apart(&mut self, to: SocketAddr, message: &Message<'_>) -> Vec<u8> {
        let mut out = Outbox::new();
        let mut datagram = self.datagram(to, NodeId::NOBODY, &mut out);
        datagram.push(message);
        datagram.send_alone();
        out.finish();
        let Some(Action::Send { bytes, .. }) = out.iter().next() else { unreachable!("it was just written") };
        bytes.into_owned()
    }

    /// Begins a datagram to the address `to`, for the member `receiver`.
    pub(crate) fn datagram<'a>(
        &mut self,
        to: SocketAddr,
        receiver: NodeId,
        out: &'a mut Outbox,
    ) -> DatagramWriter<'a> {
        self.sequence += 1;
        out.datagram(to, receiver, &self.prefix, self.sequence, self.mtu)
    }
}
