//! Parses and edits key files.
//!
//! Each line contains a key with an optional `replaces` clause, or the word `unsealed`. `#` starts a comment.
//! Commas also separate entries, which suits environment variables. Errors report the line number, but never
//! the line's content.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use core::str::FromStr;

use super::base64::{self, KEY_CHARS};
use super::error::KeyringError;
use super::key::Key;
use super::ring::{KeyEntry, Keyring};
use super::rotation::{KeyChange, Rotation};
use crate::base::key_id::KeyId;

impl FromStr for Keyring {
    type Err = KeyringError;

    fn from_str(text: &str) -> Result<Self, KeyringError> {
        let mut entries = Vec::<KeyEntry>::new();
        let mut rotations = Vec::new();

        for (i, line) in text.lines().enumerate() {
            let content = line.split('#').next().unwrap_or_default();
            for entry in content.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
                let (entry, rotation) = parse_entry(entry, i + 1)?;
                if entries.contains(&entry) {
                    continue;
                }

                rotations.extend(rotation.map(|rotation| (entry.id(), rotation)));
                if entries.len() == Self::LINES_MAX {
                    return Err(KeyringError::TooMany { line: i + 1 });
                }
                entries.push(entry);
            }
        }

        if entries.is_empty() { Err(KeyringError::Empty) } else { Ok(Self::from_entries(entries, rotations)) }
    }
}

fn parse_entry(entry: &str, line: usize) -> Result<(KeyEntry, Option<Rotation>), KeyringError> {
    if entry == "unsealed" {
        return Ok((KeyEntry::Unsealed, None));
    }

    let (key, clause) = entry.split_once(char::is_whitespace).unwrap_or((entry, ""));
    if key.chars().count() != KEY_CHARS {
        return Err(KeyringError::Length { line, chars: entry.chars().count() });
    }
    let bytes = base64::decode(key).ok_or(KeyringError::NotBase64 { line })?;

    let rotation = match clause {
        "" => None,
        clause => Some(Rotation::parse(clause).ok_or(KeyringError::NotReplaced { line })?),
    };
    Ok((KeyEntry::Key(Key::new(bytes)?), rotation))
}

impl KeyChange {
    /// Applies this change to the contents of a key file, and preserves all other lines. `now` is in seconds
    /// since 1970.
    #[must_use]
    pub fn apply_to(&self, file: &str, now: u64) -> String {
        // Reserve the full size, because a reallocation would leave a copy of the keys in freed memory.
        let mut text = String::with_capacity(file.len() + 256);

        match self {
            Self::Add { key, replaces, age } => {
                let rotation = Rotation { replaces: *replaces, since: now.saturating_sub(age.as_secs()) };
                text.push_str(&key.reveal());
                // Writing to a `String` cannot fail.
                let _ = writeln!(text, "  {rotation}");
                text.push_str(file.trim_start_matches('\u{feff}'));
            }
            Self::End(retired) => {
                for line in file.split_inclusive('\n') {
                    append_without_key(*retired, line, &mut text);
                }
            }
        }
        text
    }
}

/// Appends `line` to `text` without the retired key. If no other entry remains, the whole line is dropped,
/// including its comment.
fn append_without_key(retired: KeyId, line: &str, text: &mut String) {
    let (content, comment) = line.split_at(line.find(['#', '\n']).unwrap_or(line.len()));
    let is_retired = |entry: &&str| parse_entry(entry.trim(), 1).is_ok_and(|(line, _)| line.id() == retired);
    if !content.split(',').any(|entry| is_retired(&entry)) {
        return text.push_str(line);
    }

    let mut remaining =
        content.split(',').filter(|entry| !is_retired(entry) && !entry.trim().is_empty()).peekable();
    if remaining.peek().is_none() {
        return;
    }

    for (index, entry) in remaining.enumerate() {
        text.push_str(if index == 0 { "" } else { "," });
        text.push_str(entry);
    }
    text.push_str(comment);
}

#[cfg(test)]
#[cfg(feature = "seal")]
mod tests {
    use core::time::Duration;
    use std::string::{String, ToString};
    use std::vec::Vec;

    use super::*;
    use crate::wire::KeyIds;

    fn key(byte: u8) -> Key {
        Key::new([byte; 32]).expect("the key is valid")
    }

    fn error(text: &str) -> String {
        text.parse::<Keyring>().expect_err("the key file is invalid").to_string()
    }

    #[test]
    fn key_file_accepts_comments_commas_crlf_and_duplicates() {
        let one = key(1);
        let two = key(2);
        let ids = [one.id(), two.id(), KeyId::UNSEALED];
        let one = one.reveal();
        let two = two.reveal();

        for text in [
            format!("{one}\n{two}\nunsealed\n"),
            format!("{one},{two},unsealed"),
            format!("# ours\r\n\r\n  {one}  # new\r\n{two}\r\nunsealed"),
            format!("{one}\n{two}\n{one}\nunsealed\n{one}\n"),
        ] {
            let keyring: Keyring = text.parse().expect("the keyring is valid");
            assert!(
                keyring.ids().eq(ids) && keyring.accepts_unencrypted() && keyring.has_keys(),
                "{keyring:?}"
            );
        }
    }

    #[test]
    fn editing_a_key_file_preserves_unrelated_lines() {
        let [one, two, new] = [1, 2, 3].map(key);
        let [text_one, text_two] = [&one, &two].map(Key::reveal);
        let file = format!("# ours\n{text_one} # old\n{text_two}, unsealed # both\n");
        let replaces = KeyIds::new([one.id()]);
        let age = Duration::from_secs(60);

        let added = KeyChange::Add { key: new.clone(), replaces, age }.apply_to(&file, 1_772_649_060);
        let first = format!("{}  replaces {} since 2026-03-04T18:30:00Z\n", new.reveal(), one.id());
        assert_eq!(added, first + &file);

        let keyring: Keyring = added.parse().expect("the keyring is valid");
        assert!(keyring.rotations().eq([(new.id(), Rotation { replaces, since: 1_772_649_000 })]));

        let retired = KeyChange::End(one.id()).apply_to(&file, 0);
        assert_eq!(retired, format!("# ours\n{text_two}, unsealed # both\n"));
        assert_eq!(KeyChange::End(two.id()).apply_to(&retired, 0), "# ours\n unsealed # both\n");
        assert_eq!(KeyChange::End(new.id()).apply_to(&file, 0), file);
    }

    #[test]
    fn parse_error_reports_line_number_without_key_material() {
        let text = key(1).reveal();
        assert_eq!(
            error(&format!("# ours\n{}", &text[1..])),
            "line 2: a key has 44 characters of base64, this one has 43"
        );
        assert_eq!(
            error(&format!("{text} of the shop")),
            "line 1: only `replaces ID since 2026-03-04T18:30:00Z` may follow a key; start comments with #"
        );

        let wrong = text.replace('=', "!");
        assert_eq!(error(&wrong), "line 1: the key is not valid base64");

        let six: Vec<String> = (1..7).map(|byte| key(byte).reveal()).collect();
        assert_eq!(
            error(&six.join("\n")),
            "line 6: a key file may have at most 5 entries; delete an old key"
        );

        assert!(error("# nothing\n").starts_with("there is no key"));
    }
}
