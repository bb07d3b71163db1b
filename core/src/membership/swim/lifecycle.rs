//! The local member's lifecycle: joining, publishing its record, and leaving.
//!
//! Files: [`local`] (the local record and incarnation), [`join_targets`] (the addresses to join through),
//! [`own_seeds`], [`discovery`] (address lookups), [`join`], [`multicast`] (joining without an address),
//! [`hints`] (members remembered across restarts), [`first_contact`], [`heal`] (partition healing) and
//! [`leave`].

pub(super) mod discovery;
mod first_contact;
pub(super) mod heal;
pub(super) mod hints;
mod join;
pub(super) mod join_targets;
pub(super) mod leave;
pub(super) mod local;
pub(super) mod multicast;
mod own_seeds;
