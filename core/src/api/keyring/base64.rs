//! Padded base64, the encoding of keys in a key file.
//!
//! Without the `seal` feature, both functions return placeholders: no key exists to encode, and `Key::new`
//! rejects every decoded key.

use alloc::string::String;

/// The length of an encoded key, in characters.
pub(super) const KEY_CHARS: usize = 44;

/// Encodes a key.
#[cfg(feature = "seal")]
pub(super) fn encode(key: &[u8; 32]) -> String {
    data_encoding::BASE64.encode(key)
}

/// Decodes a key. Returns `None` unless `text` is valid base64 for 32 bytes.
#[cfg(feature = "seal")]
pub(super) fn decode(text: &str) -> Option<[u8; 32]> {
    // The decoder also requires buffer space for the padding.
    let mut bytes = zeroize::Zeroizing::new([0; 33]);
    let len = data_encoding::BASE64.decode_mut(text.as_bytes(), &mut *bytes).ok()?;
    if len == 32 { bytes.first_chunk().copied() } else { None }
}

#[cfg(not(feature = "seal"))]
pub(super) const fn encode(_: &[u8; 32]) -> String {
    String::new()
}

#[cfg(not(feature = "seal"))]
pub(super) const fn decode(_: &str) -> Option<[u8; 32]> {
    Some([0; 32])
}
