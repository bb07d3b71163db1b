//! An encryption key. `Debug` prints only the key id, and only [`Key::reveal`] formats the secret.

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use super::base64;
use super::cipher::{Cipher, NONCE_BYTES, TAG_BYTES};
use super::error::KeyringError;
use crate::base::key_id::KeyId;

/// An encryption key of 32 random bytes. Anyone who has the key can do everything that a member can.
///
/// Clones share one allocation, which is zeroed when the last clone is dropped.
#[derive(Clone)]
pub struct Key(Arc<Secret>);

struct Secret {
    id: KeyId,
    bytes: [u8; 32],
    cipher: Cipher,
}

impl Key {
    /// Creates a key from 32 bytes, which must come from the operating system's random number generator.
    ///
    /// # Errors
    /// Fails if the crate was built without the `seal` feature, or if the key's id is 0 (one key in four
    /// billion).
    pub fn new(bytes: [u8; 32]) -> Result<Self, KeyringError> {
        let cipher = Cipher::new(&bytes).ok_or(KeyringError::NoCipher)?;
        let [a, b, c, d, ..] = cipher.seal([0; NONCE_BYTES], b"bruit key id", &mut []);
        let id = KeyId(u32::from_le_bytes([a, b, c, d]));
        let secret = Secret { id, bytes, cipher };
        if id == KeyId::UNSEALED { Err(KeyringError::NoId) } else { Ok(Self(Arc::new(secret))) }
    }

    /// Returns the id of the key.
    #[must_use]
    pub fn id(&self) -> KeyId {
        self.0.id
    }

    /// Returns the secret key in key-file format: 44 base64 characters.
    #[must_use]
    pub fn reveal(&self) -> String {
        base64::encode(&self.0.bytes)
    }

    /// Returns the secret bytes, which only the `NewKey` message needs.
    pub(crate) fn secret(&self) -> &[u8; 32] {
        &self.0.bytes
    }

    pub(crate) fn seal(
        &self,
        nonce: [u8; NONCE_BYTES],
        header: &[u8],
        message: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        self.0.cipher.seal(nonce, header, message)
    }

    pub(crate) fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        header: &[u8],
        message: &mut [u8],
        tag: [u8; TAG_BYTES],
    ) -> bool {
        self.0.cipher.open(nonce, header, message, tag)
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        #[cfg(feature = "seal")]
        zeroize::Zeroize::zeroize(&mut self.bytes);
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.0.bytes == other.0.bytes
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}
