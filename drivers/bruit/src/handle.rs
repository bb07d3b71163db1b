//! The runtime-independent parts of the handles, and the state that they share with the event loop.

#[macro_use]
pub(crate) mod admin;
pub(crate) mod json_values;
pub(crate) mod lock;
#[macro_use]
pub(crate) mod methods;
pub(crate) mod registers;
pub(crate) mod request;
#[macro_use]
mod schedule;
pub(crate) mod shards;
pub(crate) mod shared;
#[macro_use]
pub(crate) mod singleton;
pub(crate) mod stats;
pub(crate) mod tasks;
pub(crate) mod turn;
pub(crate) mod update;
pub(crate) mod voters;
