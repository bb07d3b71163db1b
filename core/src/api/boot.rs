//! The values that a node starts with ([`Boot`]), and the phase of its life cycle ([`Phase`]). Plain data.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::config::{Config, check_length};
use crate::api::error::ConfigError;
use crate::base::id::{Incarnation, NodeId, Slot, is_multicast_or_broadcast};
use crate::base::limits::{META_BYTES_MAX, NAME_BYTES_MAX, TAGS_BYTES_MAX, WALL_CLOCK_END, ZONE_BYTES_MAX};
use crate::base::tags::{self, TagError};

/// The number of random bits in the offset that is added to each initial epoch (rule A1).
pub(crate) const EPOCH_RANDOM_BITS: u32 = 20;

/// The exclusive upper bound for `Boot::epoch`. It leaves room for the random offset and for later epochs.
const BOOT_EPOCH_END: u64 = Incarnation::EPOCH_END - (1 << 32);
/// Members accept every epoch below this bound, whatever their wall clocks show. Read as nanoseconds since
/// 1970, the bound lies in the year 2043.
pub(crate) const PLAUSIBLE_EPOCH_END: u64 = WALL_CLOCK_END;

/// Members accept every election round and register ballot below this bound. Rounds start at epochs, so the bound
/// lies far above every epoch that a wall clock can cause, including the stored epochs just above
/// [`PLAUSIBLE_EPOCH_END`] (rule A3).
pub(crate) const PLAUSIBLE_ROUND_END: u64 = PLAUSIBLE_EPOCH_END / 2 * 3;

/// Returns a reading of the wall clock, unless it is too far ahead to be true. Epochs, rounds and KV stamps never
/// fall, so one such reading would otherwise affect them permanently (rule A3).
pub(crate) fn plausible_clock(nanos: u64) -> Option<u64> {
    (nanos < WALL_CLOCK_END).then_some(nanos)
}

/// The inputs for one process start (a *boot*): member identity, epoch, random seed and restored state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Boot {
    /// The member id. It must be non-zero and unique in the cluster: if two running processes share an id,
    /// one of them stops (rule A2).
    pub id: NodeId,
    /// A human-readable name, at most 64 bytes.
    pub name: String,
    /// The address to advertise. An unspecified address (`0.0.0.0`, `[::]`) is replaced by the address that a
    /// member observes during the join (rule A6).
    pub addr: SocketAddr,
    /// The failure zone, such as a rack or a data centre, at most 32 bytes. Empty for none.
    pub zone: String,
    /// Opaque application metadata that is visible to all members, at most 512 bytes. Change it later with
    /// [`Command::SetMeta`](crate::Command::SetMeta).
    pub meta: Vec<u8>,
    /// Tags that are visible to all members, such as `role=db`. See [`Tags`](crate::Tags) for the limits.
    /// Change them later with [`Command::SetTags`](crate::Command::SetTags).
    pub tags: BTreeMap<String, String>,
    /// A lower bound for the epoch, a number that increases with each start of a member. The value must be
    /// below 2⁶³ − 2³². Drivers pass the wall clock in nanoseconds. The node ignores a value from
    /// [`WALL_CLOCK_END`] on, and takes any other as the reading at its first event.
    ///
    /// The node picks an epoch that exceeds both this value and the stored epoch by a random amount. The
    /// epoch also exceeds every epoch that the node's seeds know for this id (rules A1 and A2a).
    ///
    /// The value also sets the node's wall clock, which
    /// [`Command::SetWallClock`](crate::Command::SetWallClock) corrects for KV writes. If it is a constant,
    /// concurrent KV writes are not ordered by time. Fencing tokens can then also repeat after a restart,
    /// unless the node has a disk.
    pub epoch: u64,
    /// The seed for the node's random number generator. It must come from the operating system and must never
    /// be reused (rule F1). Simulations derive it from their own seed.
    pub seed: [u8; 32],
    /// Whether this member refuses to be a voter if it has no [disk](Self::restore). It then cannot be given a
    /// vote, and a vote that it already has counts as down.
    ///
    /// Default `false`: a voter without a disk counts as wiped at each start. The drivers set it.
    pub votes_only_with_disk: bool,
    /// Whether the driver sends each datagram that exceeds [`Config::mtu`](crate::Config::mtu) whole or not at all. The
    /// node then probes for larger datagrams on the paths that carry many requests (rule J12).
    ///
    /// Default `false`: no datagram exceeds the setting. The drivers set it for a UDP socket on Linux.
    pub forbids_fragmentation: bool,
    /// The last contents of the slots that were ever written, or `None` if the node has no disk.
    pub(crate) restored: Option<Vec<(Slot, Vec<u8>)>>,
}

impl Boot {
    /// Creates a boot with no zone, metadata, tags or restored state.
    #[must_use]
    pub fn new(id: NodeId, name: impl Into<String>, addr: SocketAddr, epoch: u64, seed: [u8; 32]) -> Self {
        Self {
            id,
            name: name.into(),
            addr,
            zone: String::new(),
            meta: Vec::new(),
            tags: BTreeMap::new(),
            epoch,
            seed,
            votes_only_with_disk: false,
            forbids_fragmentation: false,
            restored: None,
        }
    }

    /// Loads persisted state. `read` must return the last bytes stored in a slot, or `None` if the slot was
    /// never written.
    ///
    /// Calling this also tells the node that it has a disk, which must store every slot. The node then keeps its
    /// votes and its copy of the [registers](crate::registers) there, and waits for those writes to be confirmed.
    ///
    /// Pass exactly the bytes of [`Action::Store`](crate::Action::Store). The node cannot detect that they
    /// are damaged, so use this method only with storage that has its own checksums, such as a database. For
    /// files or flash memory, use [`restore_file`](Self::restore_file).
    pub fn restore(&mut self, mut read: impl FnMut(Slot) -> Option<Vec<u8>>) {
        self.restored = Some(Slot::ALL.iter().filter_map(|&slot| Some((slot, read(slot)?))).collect());
    }

    /// Returns the restored content of a slot, or `None` if the slot was never written or the node has no disk.
    #[must_use]
    pub fn slot(&self, wanted: Slot) -> Option<&[u8]> {
        self.restored.iter().flatten().find(|(slot, _)| *slot == wanted).map(|(_, bytes)| &**bytes)
    }

    /// Replaces the content of one slot. The node then has a disk, even if the content is `None`.
    pub(crate) fn set_slot(&mut self, slot: Slot, content: Option<Vec<u8>>) {
        let restored = self.restored.get_or_insert_default();
        restored.retain(|(other, _)| *other != slot);
        restored.extend(content.map(|content| (slot, content)));
    }

    pub(crate) const fn has_disk(&self) -> bool {
        self.restored.is_some()
    }

    /// Gives the node a disk with these slots.
    #[cfg(test)]
    pub(crate) fn with_slots(self, slots: impl IntoIterator<Item = (Slot, Vec<u8>)>) -> Self {
        Self { restored: Some(slots.into_iter().collect()), ..self }
    }

    /// Returns the likely mistakes of the event loop. They are no errors, because a test may intend them.
    pub(crate) fn mistakes(&self, config: &Config) -> Vec<BootMistake> {
        // The start of 2020, in nanoseconds since 1970.
        const RECENT: u64 = 1_577_836_800_000_000_000;
        let is_recent =
            |nanos_per_unit| (RECENT..WALL_CLOCK_END).contains(&self.epoch.saturating_mul(nanos_per_unit));

        let mut mistakes = Vec::new();
        if [1_000, 1_000_000, 1_000_000_000].into_iter().any(is_recent) {
            mistakes.push(BootMistake::EpochUnit);
        }
        if config.election.durable && !self.has_disk() {
            mistakes.push(BootMistake::NothingRestored);
        }
        mistakes
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        if self.id == NodeId::NOBODY {
            return Err(ConfigError::NobodyId);
        }

        check_length("boot.name", self.name.len(), 0, NAME_BYTES_MAX)?;
        check_length("boot.zone", self.zone.len(), 0, ZONE_BYTES_MAX)?;
        check_length("boot.meta", self.meta.len(), 0, META_BYTES_MAX)?;
        match tags::encode(&self.tags) {
            Ok(_) => {}
            Err(TagError::Invalid { key }) => return Err(ConfigError::InvalidTag { key }),
            Err(TagError::TooLong { len }) => check_length("boot.tags", len, 0, TAGS_BYTES_MAX)?,
        }

        // Reject port 0: other members would not respond to the advertised port, so a join would never
        // complete.
        if self.addr.port() == 0 && !self.addr.ip().is_unspecified() {
            let field = "the port of boot.addr";
            let max = u16::MAX.into();
            return Err(ConfigError::OutOfRange { field, value: 0, min: 1, max });
        }
        if is_multicast_or_broadcast(self.addr.ip()) {
            return Err(ConfigError::GroupAddress(self.addr));
        }

        if self.epoch >= BOOT_EPOCH_END {
            let value = self.epoch;
            let max = BOOT_EPOCH_END - 1;
            return Err(ConfigError::OutOfRange { field: "boot.epoch", value, min: 0, max });
        }
        Ok(())
    }

    /// Returns the initial epoch: a random offset above both `self.epoch` and the stored epoch.
    ///
    /// The offset gives two boots different epochs, even if the wall clock was set back and no epoch is
    /// stored (rule A1). The result is at least 1, because epoch 0 marks a process that has not claimed its
    /// id yet.
    pub(crate) fn epoch(&self, random: u64) -> Result<u64, ConfigError> {
        let random = random & ((1 << EPOCH_RANDOM_BITS) - 1);

        let clock = plausible_clock(self.epoch).unwrap_or(0).max(1);
        let Some(bytes) = self.slot(Slot::Epoch) else { return Ok(clock + random) };

        let invalid = ConfigError::Restored { slot: Slot::Epoch };
        let stored = u64::from_le_bytes(bytes.try_into().map_err(|_| invalid.clone())?);
        if stored >= BOOT_EPOCH_END - 1 { Err(invalid) } else { Ok(clock.max(stored + 1) + random) }
    }
}

/// A likely mistake in a [`Boot`], which [`Notice::BootMistake`](crate::Notice::BootMistake) reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BootMistake {
    /// The epoch looks like the wall clock in seconds, milliseconds or microseconds.
    EpochUnit,
    /// `election.durable` is set, but neither [`Boot::restore`] nor [`Boot::restore_file`] was called.
    NothingRestored,
}

impl fmt::Display for BootMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::EpochUnit => {
                "wrong wall clock: it reads as 1970, so this member's KV writes lose every conflict; set the \
                 clock, and pass `Boot::epoch` in nanoseconds"
            }
            Self::NothingRestored => {
                "nothing restored: election.durable is set, but votes and registers are lost at each restart; \
                 call `Boot::restore_file` for every slot, even at the first start"
            }
        })
    }
}

/// The lifecycle phase of a node.
///
/// ```text
/// Idle ──Join──► Waiting ──the id is free──► Running ──Leave──► Leaving ──acknowledged, or timed out──► Left
///                 ▲   └───the id stays in use───► Ended ◄──removed, or duplicate id─┘ (from Running)      │
///                 └──────────────────────────────Join─────────────────────────────────────────────────────┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Phase {
    /// The node is new and sends nothing. [`Command::Join`](crate::Command::Join) starts it.
    Idle,
    /// The node is checking that no other process uses its id, and publishes nothing yet (rule A2a).
    Waiting,
    /// The node is running.
    Running,
    /// The node has announced its leave and is waiting for acknowledgements.
    Leaving,
    /// The node has left. [`Command::Join`](crate::Command::Join) starts it again.
    Left,
    /// The node has stopped permanently, because an operator removed it or another process uses its id.
    Ended,
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule A1: an epoch is never reused.
    #[test]
    fn initial_epoch_exceeds_stored_epoch_for_any_random_offset() {
        let mut boot = Boot::new(NodeId(1), "n1", SocketAddr::from(([10, 0, 0, 1], 7)), 5, [1; 32]);
        let stored = (1_u64 << EPOCH_RANDOM_BITS) + 77;
        boot.set_slot(Slot::Epoch, Some(stored.to_le_bytes().to_vec()));

        assert_eq!(boot.epoch(0), Ok(stored + 1));
        assert_eq!(boot.epoch(u64::MAX), Ok(stored + (1 << EPOCH_RANDOM_BITS)));

        boot.epoch = stored * 9;
        assert_eq!(boot.epoch(0), Ok(stored * 9), "the clock is ahead");
    }

    // Rule A1: an epoch is never reused.
    #[test]
    fn boots_at_the_same_wall_clock_time_get_different_epochs() {
        let mut boot = Boot::new(NodeId(1), "n1", SocketAddr::from(([10, 0, 0, 1], 7)), 0, [1; 32]);
        assert_eq!(boot.epoch(0), Ok(1), "epoch 0 is reserved");
        assert_ne!(boot.epoch(1), boot.epoch(2), "nothing is stored");

        boot.set_slot(Slot::Epoch, Some(77_u64.to_le_bytes().to_vec()));
        boot.epoch = 5_000;
        assert_ne!(boot.epoch(1), boot.epoch(2), "the clock is ahead of the stored epoch");
    }
}
