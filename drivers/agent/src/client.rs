//! Client commands, which send requests to a running agent.

mod backup;
pub(crate) mod connection;
pub(crate) mod follow;
mod force;
mod foreign_exports;
pub(crate) mod join;
pub(crate) mod kv;
pub(crate) mod lock;
pub(crate) mod query;
mod quota;
pub(crate) mod registers;
pub(crate) mod run;
mod schedules;
pub(crate) mod text;
pub(crate) mod writes;
