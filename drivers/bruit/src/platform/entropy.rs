//! Random bytes from the operating system, for new keys and for the seed of a boot.
//!
//! The seed is not configurable (rule F1): a repeated seed would repeat the random number that distinguishes
//! two boots of a member.

use bruit_core::Key;

use crate::error::StartError;

/// Generates the random seed of a boot.
pub(crate) fn seed() -> Result<[u8; 32], StartError> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| StartError::Randomness(error.to_string()))?;
    Ok(seed)
}

/// Generates an encryption key from the operating system's random source.
///
/// # Errors
///
/// Fails if the random source fails, or if the application was built without encryption.
pub fn new_key() -> Result<Key, StartError> {
    // Retry once, because one key in four billion has the invalid id 0.
    Key::new(seed()?).or_else(|_| Ok(Key::new(seed()?)?))
}
