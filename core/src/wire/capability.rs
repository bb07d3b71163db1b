//! Capability flags: the bits of a record that announce features which older releases do not have.
//!
//! To add a capability, append it to the list below with the next free bit of the flags byte. Every node
//! then advertises it, and `Peers::supports` reports it for other members.

use serde::{Deserialize, Serialize};

/// Defines [`Capability`] and [`Capabilities::ALL`] from one list, so that they cannot diverge.
macro_rules! capabilities {
    ($($(#[$doc:meta])* $name:ident = $bit:literal,)*) => {
        /// An optional feature of a member. The value is its bit in the record's flags byte.
        #[derive(Clone, Copy, Debug)]
        #[repr(u8)]
        pub(crate) enum Capability {
            $($(#[$doc])* $name = $bit,)*
        }

        impl Capabilities {
            /// The capabilities of this release.
            pub(crate) const ALL: Self = Self($($bit)|*);
        }
    };
}

capabilities! {
    /// The member has a KV store (rule D13).
    Kv = 4,
    /// The member includes its recently changed keys when anti-entropy compares KV stores (rule D12).
    RecentKvKeys = 8,
    /// The member responds to direct queries (rule C15).
    DirectQuery = 16,
    /// The member supports registers (rule I11).
    Registers = 32,
    /// The member has a copy of the registers. A member without a copy does not advertise this flag.
    RegisterTable = 64,
}

impl Capability {
    /// The member responds to queries. Release 0.1.1 added queries and the KV store, so one flag covers both.
    pub(crate) const QUERY: Self = Self::Kv;

    /// The member takes a new boot number when it rejoins. Release 0.1.3 added this and the registers.
    pub(crate) const NEW_BOOT_AT_REJOIN: Self = Self::Registers;
}

/// A set of capabilities, as bits of the flags byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capabilities(pub(super) u8);

impl Capabilities {
    /// The flags that a node advertises from its start.
    pub(crate) const INITIAL: Self = Self(Self::ALL.0 & !(Capability::RegisterTable as u8));

    pub(crate) const fn insert(&mut self, capability: Capability) {
        self.0 |= capability as u8;
    }

    /// Removes the capability `first` and all newer capabilities, to emulate an older release.
    pub(crate) const fn remove_since(&mut self, first: Capability) {
        self.0 &= first as u8 - 1;
    }
}
