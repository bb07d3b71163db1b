//! Key derivation for `bruit keygen --passphrase`. Agents accept only keys, not passphrases.

use std::io::{IsTerminal, Read, stdin};

use argon2::{Algorithm, Argon2, Params, Version};
use bruit::settings::Key;
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::base::failure::Failure;

/// The minimum length of a passphrase. Short ones are unsafe, because an attacker who has recorded a datagram
/// can guess passphrases offline.
const CHARS_MIN: usize = 16;
/// The length at which a piped passphrase is truncated. It must not change, because long passphrases would
/// then derive different keys.
const PIPED_BYTES_MAX: u16 = 4_096;
/// The Argon2 cost of each guess: 64 MiB and three passes.
const ARGON2_MEMORY_KIB: u32 = 64 * 1_024;
const ARGON2_PASSES: u32 = 3;

/// Reads a passphrase. On a terminal, prompts twice without echo; otherwise reads the first line of input.
pub(crate) fn read() -> Result<Zeroizing<String>, Failure> {
    let failed = |error: std::io::Error| Failure::Refused(format!("cannot read the passphrase: {error}"));
    if !stdin().is_terminal() {
        let mut text = Zeroizing::new(String::with_capacity(PIPED_BYTES_MAX.into()));
        stdin().take(PIPED_BYTES_MAX.into()).read_to_string(&mut text).map_err(failed)?;

        let mut next = Zeroizing::new(*b"\n");
        if !text.contains('\n')
            && stdin().read(&mut *next).map_err(failed)? > 0
            && !b"\r\n".contains(&next[0])
        {
            eprintln!(
                "bruit: passphrase truncated: only its first {PIPED_BYTES_MAX} bytes determine the key"
            );
        }
        return Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()));
    }

    let read = |prompt| rpassword::prompt_password(prompt).map(Zeroizing::new).map_err(failed);
    let phrase = read("Passphrase: ")?;
    if read("Repeat passphrase: ")? == phrase {
        Ok(phrase)
    } else {
        Err(Failure::Usage("the passphrases do not match".to_owned()))
    }
}

/// Derives a key from a passphrase and a cluster name. Unless `as_typed` is set, the passphrase is normalised
/// to Unicode NFC, because systems encode accented letters differently.
pub(crate) fn key(phrase: &str, as_typed: bool, cluster: &str) -> Result<Key, Failure> {
    let mut composed = Zeroizing::new(String::with_capacity(phrase.len() * 3));
    if as_typed {
        composed.push_str(phrase);
    } else {
        composed.extend(phrase.nfc());
    }
    let phrase = &*composed;

    let chars = phrase.chars().count();
    if chars < CHARS_MIN {
        return Err(Failure::Usage(format!(
            "passphrase too short: {chars} characters, minimum {CHARS_MIN}; use five random words, for \
             example"
        )));
    }

    let refused = |error: argon2::Error| Failure::Refused(format!("cannot generate the key: {error}"));
    let params = Params::new(ARGON2_MEMORY_KIB, ARGON2_PASSES, 1, None).map_err(refused)?;
    // The prefix makes the salt at least 8 bytes long, as Argon2 requires, even for a short cluster name.
    let salt = format!("bruit key of {cluster}");
    let mut bytes = Zeroizing::new([0; 32]);
    let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon.hash_password_into(phrase.as_bytes(), salt.as_bytes(), &mut *bytes).map_err(refused)?;
    Key::new(*bytes).map_err(Failure::refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "long"]
    fn derived_key_depends_only_on_cluster_and_normalised_passphrase() {
        let id = |phrase: &str, cluster| key(phrase, false, cluster).expect("a key").id().to_string();
        let phrase = "correct horse battery staple";
        assert_eq!(id(phrase, "shop"), id(phrase, "shop"));
        assert_ne!(id(phrase, "shop"), id(phrase, "demo"));

        let [composed, decomposed] = ["sch\u{f6}ne neue welt 1932", "scho\u{308}ne neue welt 1932"];
        assert_eq!(id(composed, "shop"), id(decomposed, "shop"));
        let typed = key(decomposed, true, "shop").expect("a key").id().to_string();
        assert_ne!(typed, id(composed, "shop"));
        std::assert_matches!(key("short", false, "shop"), Err(Failure::Usage(_)));
    }
}
