//! The keys of a group: what a member can read, and whether it reads unencrypted datagrams, too. Nothing here prints or serialises a
//! key: an id takes its place (rule F7). How datagrams are sealed is in [`link`](crate::link).
//!
//! Files: [`cipher`] (the one cipher), [`key`] (one key), [`ring`] (those of a member), [`rotation`] (which key replaces which), [`text`]
//! (the key file), [`serial`] (ids in place of keys), [`base64`], [`utc`], [`error`].

mod base64;
mod cipher;
mod error;
mod key;
mod ring;
mod rotation;
mod serial;
mod text;
mod utc;

pub use error::KeyringError;
pub use key::Key;
pub use ring::Keyring;
pub use rotation::{KeyChange, Rotation};

pub(crate) use cipher::TAG_BYTES;
pub(crate) use ring::Line;
