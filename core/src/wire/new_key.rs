//! The message that distributes a new encryption key (rule F4).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::key_ids::KeyIds;
use crate::base::key_id::KeyId;

/// Carries a key that replaces older keys. It is sent only in a datagram that is encrypted with a shared key,
/// for one process.
///
/// The receiver asks its driver to add the key to the key file, and advertises the key once the file contains
/// it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct NewKey<'a> {
    /// The key, which is never printed.
    pub secret: &'a [u8; 32],
    /// The seconds since the key was generated.
    pub age: u32,
    /// The replaced keys.
    pub replaces: KeyIds,
}

impl<'a> Body<'a> for NewKey<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let secret = body.bytes(32)?.first_chunk().ok_or(DecodeError::Truncated)?;
        let age = body.u32()?;
        let count = body.u8()?;
        let mut ids = Reader::new(body.bytes(4 * usize::from(count))?);
        let replaces = KeyIds::new(core::iter::from_fn(|| ids.u32().ok().map(KeyId)));
        Ok(Self { secret, age, replaces })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(self.secret);
        out.put_u32(self.age);
        out.put_u8(u8::try_from(self.replaces.iter().count()).unwrap_or_default());
        for id in self.replaces.iter() {
            out.put_u32(id.0);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} for")?;
        self.replaces.iter().try_for_each(|id| write!(f, " {id}"))
    }
}

/// Omits the secret key.
impl fmt::Debug for NewKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.print("NewKey", f)
    }
}
