//! The inputs, outputs, settings and errors of a node, as plain data that several subsystems share.

pub(crate) mod action;
pub(crate) mod admin;
pub(crate) mod boot;
pub(crate) mod command;
pub(crate) mod config;
pub(crate) mod discovery;
pub(crate) mod error;
pub(crate) mod estimate;
pub(crate) mod event;
pub(crate) mod expect;
pub(crate) mod generation;
pub(crate) mod keyring;
pub(crate) mod member;
pub(crate) mod readiness;
pub(crate) mod register;
pub(crate) mod register_use;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod roster;
pub(crate) mod roster_ref;
pub(crate) mod route;
pub(crate) mod shard_set;
pub mod state_file;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod voters;
