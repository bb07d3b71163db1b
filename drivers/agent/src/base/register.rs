//! A register as JSON. Backups of archived registers need it on every platform.

use bruit::data::Register;
use serde::{Deserialize, Serialize};

use super::bytes::Bytes;

/// A register, for display and for backups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RegisterView {
    pub(crate) key: String,
    pub(crate) value: Bytes,
    pub(crate) version: String,
}

impl RegisterView {
    pub(crate) fn new(key: String, register: &Register) -> Self {
        Self { key, value: Bytes::of(&register.value), version: register.version.to_string() }
    }
}
