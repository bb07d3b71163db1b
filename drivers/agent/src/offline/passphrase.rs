//! Keys from words that people remember, for `bruit keygen --passphrase`. Agents know only keys.

use std::io::{IsTerminal, Read, stdin};

use argon2::{Algorithm, Argon2, Params, Version};
use bruit_udp::Key;
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::base::failure::Failure;

/// The minimum number of characters. An attacker who has recorded a datagram can guess passphrases offline.
const CHARS_MIN: usize = 16;
/// The bytes of a piped passphrase that count. Changing the limit would change existing keys.
const PIPED_BYTES_MAX: u16 = 4_096;
/// What a try costs: 64 MiB and three passes.
const MEMORY_KIB: u32 = 64 * 1_024;
const PASSES: u32 = 3;

/// Reads a passphrase: from a terminal twice and without showing it, otherwise the first line.
pub(crate) fn ask() -> Result<Zeroizing<String>, Failure> {
    let failed = |error: std::io::Error| Failure::Refused(format!("cannot read the passphrase: {error}"));
    if !stdin().is_terminal() {
        let mut text = Zeroizing::new(String::with_capacity(PIPED_BYTES_MAX.into()));
        stdin().take(PIPED_BYTES_MAX.into()).read_to_string(&mut text).map_err(failed)?;

        let mut next = Zeroizing::new([b'\n']);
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
    let words = read("Passphrase: ")?;
    if read("Repeat passphrase: ")? == words {
        Ok(words)
    } else {
        Err(Failure::Usage("the passphrases do not match".to_owned()))
    }
}

/// The key that follows from a passphrase in a cluster of this name. Systems write a letter with a mark in two ways, which look the same: unless
/// they are taken as typed, both give one key.
pub(crate) fn key(words: &str, as_typed: bool, cluster: &str) -> Result<Key, Failure> {
    let mut composed = Zeroizing::new(String::with_capacity(words.len() * 3));
    if as_typed {
        composed.push_str(words);
    } else {
        composed.extend(words.nfc());
    }
    let words = &*composed;
    let chars = words.chars().count();
    if chars < CHARS_MIN {
        return Err(Failure::Usage(format!(
            "passphrase too short: {chars} characters, minimum {CHARS_MIN}; use five random words, for \
             example"
        )));
    }
    let refused = |error: argon2::Error| Failure::Refused(format!("cannot generate the key: {error}"));
    let params = Params::new(MEMORY_KIB, PASSES, 1, None).map_err(refused)?;
    // A salt has at least 8 bytes, and a name may be shorter.
    let salt = format!("bruit key of {cluster}");
    let mut bytes = Zeroizing::new([0; 32]);
    let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon.hash_password_into(words.as_bytes(), salt.as_bytes(), &mut *bytes).map_err(refused)?;
    Key::new(*bytes).map_err(Failure::refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_gives_one_key_in_each_cluster() {
        let id = |words: &str, cluster| key(words, false, cluster).expect("a key").id().to_string();
        let words = "correct horse battery staple";
        assert_eq!(id(words, "shop"), id(words, "shop"));
        assert_ne!(id(words, "shop"), id(words, "demo"));
        let [one, two] = ["sch\u{f6}ne neue welt 1932", "scho\u{308}ne neue welt 1932"];
        assert_eq!(id(one, "shop"), id(two, "shop"));
        let typed = key(two, true, "shop").expect("a key").id().to_string();
        assert_ne!(typed, id(one, "shop"));
        assert!(matches!(key("short", false, "shop"), Err(Failure::Usage(_))));
    }
}
