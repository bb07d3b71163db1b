//! The value of a [register](crate::registers). Plain data.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::base::id::Version;

/// The value of a register, with its version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Register {
    /// The value.
    pub value: Vec<u8>,
    /// The version. It increases with each write, and is not reused after a delete.
    pub version: Version,
}

#[cfg(feature = "json")]
impl Register {
    /// Deserialises the value from JSON.
    ///
    /// # Errors
    /// The value is not valid JSON for `T`.
    pub fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.value)
    }
}
