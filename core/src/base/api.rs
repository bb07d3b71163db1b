//! The inputs and outputs of a node, as plain data that several subsystems share.

pub(crate) mod action;
pub(crate) mod admin;
pub(crate) mod boot;
pub(crate) mod command;
pub(crate) mod discovery;
pub(crate) mod estimate;
pub(crate) mod event;
pub(crate) mod expect;
pub(crate) mod keyring;
pub(crate) mod life;
pub(crate) mod register;
pub(crate) mod register_use;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod roster;
pub(crate) mod roster_ref;
pub(crate) mod route;
pub(crate) mod shard_set;
pub(crate) mod stats;
pub(crate) mod voters;
