//! Plain types and utilities that the other modules share.

pub mod clock;
pub(crate) mod flaw;
pub(crate) mod oneshot;
pub(crate) mod path;
pub(crate) mod seed;
pub mod text;
pub(crate) mod trouble;
pub(crate) mod waiters;
