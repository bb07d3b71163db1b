//! Selects the source of the agent's encryption keys. A variable that is set must provide keys, so that an
//! agent with a missing secret never runs unencrypted.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use bruit_driver::Keys;
use bruit_driver::core::Keyring;

use crate::base::failure::Failure;

/// The environment variable with the path of the key file.
pub(crate) const FILE_VARIABLE: &str = "BRUIT_KEYRING";

/// The environment variable with the keys themselves.
pub(crate) const TEXT_VARIABLE: &str = "BRUIT_KEYRING_TEXT";

/// Returns the configured keys, and the name of their source for messages.
pub(crate) fn configured_keys(option: Option<&PathBuf>) -> Result<Option<(Keys, String)>, Failure> {
    select_source(option.cloned(), std::env::var_os(FILE_VARIABLE), std::env::var_os(TEXT_VARIABLE))
        .map_err(Failure::Usage)
}

/// Rejects an encryption key that was passed where the path of a key file is expected.
pub(crate) fn reject_key_as_path(path: &Path) -> Result<(), String> {
    let is_key = path.to_str().is_some_and(|text| text.parse::<Keyring>().is_ok());
    if is_key {
        return Err(format!(
            "expected the path of a key file, but found a key; use {TEXT_VARIABLE} to pass keys directly"
        ));
    }
    Ok(())
}

pub(crate) fn select_source(
    option: Option<PathBuf>,
    file: Option<OsString>,
    text: Option<OsString>,
) -> Result<Option<(Keys, String)>, String> {
    let from = if option.is_some() { "--keyring" } else { FILE_VARIABLE };
    match (option.or(file.map(PathBuf::from)), text) {
        (Some(_), Some(_)) => Err(format!("{from} and {TEXT_VARIABLE} are both set; remove one")),
        (Some(path), None) if path.as_os_str().is_empty() => {
            Err(format!("{from} is empty; set it to a key file, or omit it to run without encryption"))
        }
        (Some(path), None) => {
            reject_key_as_path(&path)?;
            Ok(Some((Keys::File(path.clone()), path.display().to_string())))
        }
        (None, Some(text)) => {
            let text = text.into_string().map_err(|_| format!("{TEXT_VARIABLE} is not valid UTF-8"))?;
            let keyring = text.parse().map_err(|error| format!("{TEXT_VARIABLE}: {error}"))?;
            Ok(Some((Keys::Given(keyring), TEXT_VARIABLE.to_owned())))
        }
        (None, None) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use bruit_driver::new_key;

    use super::*;

    fn selected(
        option: Option<&str>,
        file: Option<&str>,
        text: Option<&str>,
    ) -> Result<Option<String>, String> {
        let selected =
            select_source(option.map(PathBuf::from), file.map(OsString::from), text.map(OsString::from));
        selected.map(|keys| keys.map(|(_, from)| from))
    }

    #[test]
    fn key_passed_as_a_path_is_rejected_without_being_printed() {
        let key = new_key().expect("a key").reveal();
        let error = selected(None, Some(&key), None).expect_err("refused");
        assert!(error.contains(TEXT_VARIABLE) && !error.contains(&key), "{error}");
    }

    #[test]
    fn empty_or_conflicting_key_sources_are_rejected() {
        let key = new_key().expect("a key").reveal();
        assert_eq!(selected(None, None, None), Ok(None));
        assert_eq!(selected(Some("a"), Some("b"), None), Ok(Some("a".to_owned())), "the option wins");
        assert_eq!(selected(None, None, Some(&key)), Ok(Some(TEXT_VARIABLE.to_owned())));

        let refused = |option, file, text| selected(option, file, text).expect_err("refused");
        assert!(refused(None, Some(""), None).starts_with("BRUIT_KEYRING is empty"));
        assert!(refused(None, None, Some("")).contains("there is no key"));
        assert!(refused(Some("a"), None, Some(&key)).contains("both set"));
        assert!(!refused(None, None, Some(&key[1..])).contains(&key[1..9]));
    }
}
