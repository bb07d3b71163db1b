//! Utilities that all other modules use: formatting, names, paths, errors and child processes.

pub(crate) mod bytes;
#[cfg(unix)]
pub(crate) mod command;
pub(crate) mod duration;
pub(crate) mod failure;
#[cfg(unix)]
pub(crate) mod format;
pub(crate) mod input;
#[cfg(unix)]
pub(crate) mod interface;
pub(crate) mod label;
pub(crate) mod output;
#[cfg(unix)]
pub(crate) mod paths;
#[cfg(unix)]
pub(crate) mod process;
pub(crate) mod register;
pub(crate) mod roster;
pub(crate) mod table;
#[cfg(unix)]
pub(crate) mod voters;
