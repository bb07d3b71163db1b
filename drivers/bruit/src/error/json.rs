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
