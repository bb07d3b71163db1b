//! A member's encryption keys, and whether the member also accepts unencrypted datagrams.
//!
//! Debug output and serialisation contain only key ids, never keys (rule F7). The [`link`](crate::transport::link)
//! module encrypts the datagrams.
//!
//! Files: [`cipher`] (AES-256-GCM-SIV), [`key`] (one key), [`ring`] (a member's keys), [`rotation`] (key
//! rotations), [`key_file`] (the key file format), [`serialize`] (serialisation as key ids), [`base64`],
//! [`utc`], [`error`].

mod base64;
mod cipher;
mod error;
mod key;
mod key_file;
mod ring;
mod rotation;
mod serialize;
mod utc;

pub use error::KeyringError;
pub use key::Key;
pub use ring::Keyring;
pub use rotation::{KeyChange, Rotation};

pub(crate) use cipher::TAG_BYTES;
pub(crate) use ring::KeyEntry;
