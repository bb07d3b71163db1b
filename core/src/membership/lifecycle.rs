//! The presence of this node among the others: how it comes, what it says of itself, and how it goes.
//!
//! Files: [`local`] (the local record and incarnation), [`contacts`] (the addresses to join through), [`join`],
//! [`multicast`] (joining without an address), [`hints`] (members remembered across restarts),
//! [`first_contact`], [`heal`] (finding those again who were lost) and [`leave`].

pub(super) mod contacts;
pub(super) mod discovery;
mod first_contact;
pub(super) mod heal;
pub(super) mod hints;
mod join;
pub(super) mod leave;
pub(super) mod local;
pub(super) mod multicast;
