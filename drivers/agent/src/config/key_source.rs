//! Selects the source of the agent's encryption keys. A variable that is set must provide keys, so that an
//! agent with a missing secret never runs unencrypted.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use bruit_driver::Keys;
use bruit_driver::core::Keyring;

use crate::base::failure::Failure;

/// The variables of the environment that give an agent its keys.
pub(crate) const FILE: &str = "BRUIT_KEYRING";

pub(crate) const TEXT: &str = "BRUIT_KEYRING_TEXT";

/// The keys that the agent is given, and the place that they come from, as people know it.
pub(crate) fn given(option: Option<&PathBuf>) -> Result<Option<(Keys, String)>, Failure> {
    choose(option.cloned(), std::env::var_os(FILE), std::env::var_os(TEXT)).map_err(Failure::Usage)
}

/// Refuses a key in the place of the file that has it.
pub(crate) fn must_be_a_path(path: &Path) -> Result<(), String> {
    let is_key = path.to_str().is_some_and(|text| text.parse::<Keyring>().is_ok());
    if is_key {
        return Err(format!(
            "expected the path of a key file, but found a key; use {TEXT} to pass keys directly"
        ));
    }
    Ok(())
}

pub(crate) fn choose(
    option: Option<PathBuf>,
    file: Option<OsString>,
    text: Option<OsString>,
) -> Result<Option<(Keys, String)>, String> {
    let from = if option.is_some() { "--keyring" } else { FILE };
    match (option.or(file.map(PathBuf::from)), text) {
        (Some(_), Some(_)) => Err(format!("{from} and {TEXT} are both set; remove one")),
        (Some(path), None) if path.as_os_str().is_empty() => {
            Err(format!("{from} is empty; set it to a key file, or omit it to run without encryption"))
        }
        (Some(path), None) => {
            must_be_a_path(&path)?;
            Ok(Some((Keys::File(path.clone()), path.display().to_string())))
        }
        (None, Some(text)) => {
            let text = text.into_string().map_err(|_| format!("{TEXT} is not valid UTF-8"))?;
            let keyring = text.parse().map_err(|error| format!("{TEXT}: {error}"))?;
            Ok(Some((Keys::Given(keyring), TEXT.to_owned())))
        }
        (None, None) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use bruit_driver::new_key;

    use super::*;

    fn chosen(
        option: Option<&str>,
        file: Option<&str>,
        text: Option<&str>,
    ) -> Result<Option<String>, String> {
        let chosen = choose(option.map(PathBuf::from), file.map(OsString::from), text.map(OsString::from));
        chosen.map(|keys| keys.map(|(_, from)| from))
    }

    #[test]
    fn a_key_in_the_place_of_its_file_is_refused_and_not_shown() {
        let key = new_key().expect("a key").reveal();
        let error = chosen(None, Some(&key), None).expect_err("refused");
        assert!(error.contains(TEXT) && !error.contains(&key), "{error}");
    }

    #[test]
    fn an_agent_whose_keys_are_missing_does_not_run_without_encryption() {
        let key = new_key().expect("a key").reveal();
        assert_eq!(chosen(None, None, None), Ok(None));
        assert_eq!(chosen(Some("a"), Some("b"), None), Ok(Some("a".to_owned())), "the option wins");
        assert_eq!(chosen(None, None, Some(&key)), Ok(Some(TEXT.to_owned())));
        let refused = |option, file, text| chosen(option, file, text).expect_err("refused");
        assert!(refused(None, Some(""), None).starts_with("BRUIT_KEYRING is empty"));
        assert!(refused(None, None, Some("")).contains("there is no key"));
        assert!(refused(Some("a"), None, Some(&key)).contains("both set"));
        assert!(!refused(None, None, Some(&key[1..])).contains(&key[1..9]));
    }
}
