//! Selects the source of the agent's encryption keys.

use std::env::var_os;
use std::path::PathBuf;

use bruit::internal::Keys;
pub(crate) use bruit::internal::options::reject_key_as_path;
use bruit::internal::options::{FILE_VARIABLE, TEXT_VARIABLE, select_keys};

use crate::base::failure::Failure;

/// Returns the configured keys, and the name of their source for messages.
pub(crate) fn configured_keys(option: Option<&PathBuf>) -> Result<Option<(Keys, String)>, Failure> {
    select_keys(option.cloned(), var_os(FILE_VARIABLE), var_os(TEXT_VARIABLE)).map_err(Failure::Usage)
}
