//! Everything that a member keeps on disk: its state directory, its journal and its key file.

pub(crate) mod directory;
pub mod journal;
pub(crate) mod keyring;
mod migrations;
pub mod state;
pub(crate) mod writer;
