//! The JSON form of the values that the handles store and send.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ValueError;

/// Encodes a value.
///
/// # Errors
/// The value has no JSON form.
pub(crate) fn to_json(value: &impl Serialize) -> Result<Vec<u8>, ValueError> {
    Ok(serde_json::to_vec(value)?)
}

/// Decodes a value.
///
/// # Errors
/// The bytes are not the JSON form of such a value.
pub(crate) fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ValueError> {
    Ok(serde_json::from_slice(bytes)?)
}

/// The JSON form of a value, and what a reader gets from it.
pub(crate) struct RoundTrip<T> {
    bytes: Vec<u8>,
    pub(crate) decoded: T,
}

impl<T: Serialize + DeserializeOwned> RoundTrip<T> {
    /// Encodes a value, and decodes it again.
    ///
    /// # Errors
    /// The value has no JSON form, or one that nobody could read, as for NaN.
    pub(crate) fn new(value: T) -> Result<Self, ValueError> {
        let bytes = to_json(&value)?;
        Ok(Self { decoded: from_json(&bytes)?, bytes })
    }
}

impl<T> AsRef<[u8]> for RoundTrip<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
