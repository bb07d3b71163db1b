//! The head of an entry: all that is known of a member but the texts of its record, in one cache line.
//!
//! What reads a field of it is inlined also in builds for tests, which look at heads billions of times.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::membership::rules::{Claim, Visibility};

/// What is known of one member, but for the texts of its record.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[repr(align(64))]
pub(super) struct Head {
    pub(super) id: NodeId,
    pub(super) epoch: u64,
    /// The boot in the record.
    pub(super) boot: u64,
    /// The time at which a live member was last heard. For a tombstone it is the time of the verdict, which may lie before
    /// the origin of time: the age of a tombstone is a wrapping difference (rule B3).
    pub(super) stamp: u64,
    /// The fingerprint for the reconciliation (rule B4), if [`Flags::HAS_LEAF`].
    pub(super) leaf: u64,
    pub(super) counter: u32,
    /// The address in the record, if it is an IPv4 address.
    pub(super) ip: u32,
    /// The place of the record's texts.
    pub(super) text: u32,
    /// The number of the place in the queue of updates; 0 if the member is not queued.
    pub(super) queued: u32,
    pub(super) port: u16,
    pub(super) marks: Flags,
    pub(super) state: MemberState,
    pub(super) visibility: Visibility,
    /// The number of the record's profile among those that members share; 0 if it stands with the texts.
    pub(super) profile: u8,
    /// How often the queued record was sent.
    pub(super) sent: u8,
}

const _: () = assert!(size_of::<Head>() == 64, "an entry is one cache line");

impl Head {
    pub(super) const fn new(id: NodeId, claim: Claim, stamp: u64) -> Self {
        let Claim { incarnation: Incarnation { epoch, counter }, state } = claim;
        let marks = if state.is_live() { Flags::KNOWN } else { Flags::NONE };
        Self {
            id,
            epoch,
            boot: 0,
            stamp,
            leaf: 0,
            counter,
            ip: 0,
            text: 0,
            queued: 0,
            port: 0,
            marks,
            state,
            visibility: Visibility::New,
            profile: 0,
            sent: 0,
        }
    }

    #[inline(always)]
    pub(super) const fn incarnation(&self) -> Incarnation {
        Incarnation { epoch: self.epoch, counter: self.counter }
    }

    #[inline(always)]
    pub(super) const fn has(&self, mark: Flags) -> bool {
        self.marks.0 & mark.0 != 0
    }

    #[inline(always)]
    pub(super) const fn set(&mut self, mark: Flags, on: bool) {
        self.marks.0 = if on { self.marks.0 | mark.0 } else { self.marks.0 & !mark.0 };
    }

    #[inline(always)]
    pub(super) const fn is_live(&self) -> bool {
        self.state.is_live()
    }

    /// Whether the member is alive, and answers where its record says, which is that of the only process at its incarnation.
    #[inline(always)]
    pub(super) const fn is_settled(&self) -> bool {
        let rare = Flags::HAS_PROCESSES.0 | Flags::HAS_REACH.0;
        matches!(self.state, MemberState::Alive) && self.marks.0 & (Flags::RECORD.0 | rare) == Flags::RECORD.0
    }

    /// Whether the entry is a tombstone of an id that was never live here.
    pub(super) const fn is_guard(&self) -> bool {
        !self.is_live() && !self.has(Flags::KNOWN)
    }

    /// Whether the member is Down and its address is known.
    pub(super) const fn is_down(&self) -> bool {
        matches!(self.state, MemberState::Down) && self.has(Flags::RECORD)
    }

    /// Whether the local view shows the member. One that the application has admitted while it was gone is shown when it
    /// returns.
    pub(super) const fn is_shown(&self) -> bool {
        let is_told = self.is_live() || !matches!(self.visibility, Visibility::Admitted);
        self.is_visible() && self.has(Flags::RECORD) && !self.has(Flags::HELD_BACK) && is_told
    }

    /// Whether the application may see the member's data.
    pub(super) const fn is_visible(&self) -> bool {
        !matches!(self.visibility, Visibility::Hidden) && !self.has(Flags::FOREIGN)
    }

    /// Whether the local view shows the member as alive or suspected.
    pub(super) const fn is_counted(&self) -> bool {
        self.is_live() && !matches!(self.visibility, Visibility::Probation) && self.is_shown()
    }
}

/// What is true of an entry beside its state. These combinations are legal, and [`Table::check`](super::Table::check) holds them:
///
/// | | Alive, Suspect | Down | Left |
/// |---|---|---|---|
/// | `ORDERED` | unless `FOREIGN`, or the entry of this node | no | no |
/// | `HELD_BACK` | no | yes or no | yes or no |
/// | `KNOWN` | yes | yes or no | yes or no |
/// | `REMOVED` | no | no | yes or no |
/// | `FOREIGN` | yes or no | yes or no | yes or no |
/// | visibility | any | not `Probation`, and not `Announced` if `HELD_BACK` | as for Down |
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Flags(u16);

impl Flags {
    pub(super) const NONE: Self = Self(0);
    /// The member stands in the probe order.
    pub(super) const ORDERED: Self = Self(1);
    /// The member has been live here, so its verdict is not given up before it is held back (rule B11).
    pub(super) const KNOWN: Self = Self(1 << 1);
    /// The tombstone is older than half of `forget_after`: it is neither hashed nor spread nor shown, and is used only
    /// to answer an Alive that it overrides (rule B3).
    pub(super) const HELD_BACK: Self = Self(1 << 2);
    /// An operator has removed the member (rule A7).
    pub(super) const REMOVED: Self = Self(1 << 3);
    /// The member uses no protocol version of this node: its record is held and relayed, but this node neither probes
    /// nor judges it, nor shows it (rule B5).
    pub(super) const FOREIGN: Self = Self(1 << 4);
    /// There is a record, or the part of it that a tombstone keeps for its address.
    pub(super) const RECORD: Self = Self(1 << 5);
    /// The rank of the record stands with the texts, because it is not that of a process that has found its id unused.
    pub(super) const RANKED: Self = Self(1 << 6);
    /// The address is an IPv6 address, which stands with the texts.
    pub(super) const IPV6: Self = Self(1 << 7);
    /// The header of the process in the record has shown this incarnation.
    pub(super) const HEARD: Self = Self(1 << 8);
    /// [`Processes`] has more of the entry.
    pub(super) const HAS_PROCESSES: Self = Self(1 << 9);
    /// The entry has a leaf in the sums of the reconciliation.
    pub(super) const HAS_LEAF: Self = Self(1 << 10);
    /// The entry has an expiry.
    pub(super) const HAS_EXPIRY: Self = Self(1 << 11);
    /// The member does not simply answer at the address in its record.
    pub(super) const HAS_REACH: Self = Self(1 << 12);
    /// The member has answered a probe from the address in its record.
    pub(super) const ANSWERED: Self = Self(1 << 13);
}

/// The processes that were at the incarnation of an entry. Nearly always the record says it all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Processes {
    /// The incarnation of the record.
    pub(super) record: Incarnation,
    /// The boot of the process whose header has shown the incarnation of the entry; 0 if only others have told of it.
    pub(super) heard: u64,
    /// The boot of another process that has published a record with the number of the held one; 0 if there was none.
    pub(super) other: u64,
}

/// The address in a head; `text` begins with it if it is an IPv6 address.
pub(super) fn addr(head: &Head, text: &[u8]) -> SocketAddr {
    let ip = if head.has(Flags::IPV6) {
        IpAddr::V6(Ipv6Addr::from(*text.first_chunk::<16>().expect("the text begins with the address")))
    } else {
        IpAddr::V4(Ipv4Addr::from_bits(head.ip))
    };
    SocketAddr::new(ip, head.port)
}
