//! The data layer: eventually consistent messages and state. It needs no majority.

#[doc(alias = "anti-entropy")]
pub mod broadcast;
mod change_log;
#[doc(alias("eventually consistent", "last write wins", "anti-entropy", "TTL"))]
pub mod kv;
pub(crate) mod query;
mod source_trials;
pub(crate) mod startup;
#[doc(alias("member map", "eventually consistent"))]
pub mod store;
