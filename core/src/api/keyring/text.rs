//! The text of a key file: a key a line, perhaps with the keys that it replaces, and perhaps the line `unsealed`. `#` starts a comment, and a comma does what a new line
//! does, for variables of the environment. An error names the line and never shows it.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use core::str::FromStr;

use super::base64::{self, KEY_CHARS};
use super::error::KeyringError;
use super::key::Key;
use super::ring::{Keyring, Line};
use super::rotation::{KeyChange, Rotation};
use crate::base::key_id::KeyId;

impl FromStr for Keyring {
    type Err = KeyringError;

    fn from_str(text: &str) -> Result<Self, KeyringError> {
        let (mut lines, mut rotations) = (Vec::<Line>::new(), Vec::new());
        for (i, line) in text.lines().enumerate() {
            let content = line.split('#').next().unwrap_or_default();
            for entry in content.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
                let (entry, rotation) = read(entry, i + 1)?;
                if lines.contains(&entry) {
                    continue;
                }
                rotations.extend(rotation.map(|rotation| (entry.id(), rotation)));
                if lines.len() == Self::LINES_MAX {
                    return Err(KeyringError::TooMany { line: i + 1 });
                }
                lines.push(entry);
            }
        }
        if lines.is_empty() { Err(KeyringError::Empty) } else { Ok(Self::from_lines(lines, rotations)) }
    }
}

fn read(entry: &str, line: usize) -> Result<(Line, Option<Rotation>), KeyringError> {
    if entry == "unsealed" {
        return Ok((Line::Unsealed, None));
    }
    let (key, behind) = entry.split_once(char::is_whitespace).unwrap_or((entry, ""));
    if key.chars().count() != KEY_CHARS {
        return Err(KeyringError::Length { line, chars: entry.chars().count() });
    }
    let bytes = base64::decode(key).ok_or(KeyringError::NotBase64 { line })?;
    let rotation = match behind {
        "" => None,
        words => Some(Rotation::read(words).ok_or(KeyringError::NotReplaced { line })?),
    };
    Ok((Line::Key(Key::new(bytes)?), rotation))
}

impl KeyChange {
    /// Applies this change to the contents of a key file, and preserves all other lines. `now` is in seconds
    /// since 1970.
    #[must_use]
    pub fn apply_to(&self, file: &str, now: u64) -> String {
        // With room for all of it no copy is left behind when the text grows.
        let mut text = String::with_capacity(file.len() + 256);
        match self {
            Self::Add { key, replaces, age } => {
                let rotation = Rotation { replaces: *replaces, since: now.saturating_sub(age.as_secs()) };
                text.push_str(&key.reveal());
                // Writing to a text cannot fail.
                let _ = writeln!(text, "  {rotation}");
                text.push_str(file.trim_start_matches('\u{feff}'));
            }
            Self::End(ended) => file.split_inclusive('\n').for_each(|line| end(*ended, line, &mut text)),
        }
        text
    }
}

/// Appends a line without the key that has ended.
fn end(ended: KeyId, line: &str, text: &mut String) {
    let (content, comment) = line.split_at(line.find(['#', '\n']).unwrap_or(line.len()));
    let is_ended = |entry: &&str| read(entry.trim(), 1).is_ok_and(|(line, _)| line.id() == ended);
    if !content.split(',').any(|entry| is_ended(&entry)) {
        return text.push_str(line);
    }
    let mut left = content.split(',').filter(|entry| !is_ended(entry) && !entry.trim().is_empty()).peekable();
    if left.peek().is_none() {
        return;
    }
    for (place, entry) in left.enumerate() {
        text.push_str(if place == 0 { "" } else { "," });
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
        Key::new([byte; 32]).expect("a key")
    }

    fn error(text: &str) -> String {
        text.parse::<Keyring>().expect_err("refused").to_string()
    }

    #[test]
    fn a_key_file_is_read_as_people_write_it() {
        let (one, two) = (key(1), key(2));
        let ids = [one.id(), two.id(), KeyId::UNSEALED];
        let [one, two] = [one.reveal(), two.reveal()];
        for text in [
            format!("{one}\n{two}\nunsealed\n"),
            format!("{one},{two},unsealed"),
            format!("# ours\r\n\r\n  {one}  # new\r\n{two}\r\nunsealed"),
            format!("{one}\n{two}\n{one}\nunsealed\n{one}\n"),
        ] {
            let keyring: Keyring = text.parse().expect("a keyring");
            assert!(keyring.ids().eq(ids) && keyring.reads_unsealed() && keyring.has_keys(), "{keyring:?}");
        }
    }

    #[test]
    fn a_rotation_changes_its_lines_and_no_other() {
        let [one, two, new] = [1, 2, 3].map(key);
        let [text_one, text_two] = [&one, &two].map(Key::reveal);
        let file = format!("# ours\n{text_one} # old\n{text_two}, unsealed # both\n");
        let (replaces, age) = (KeyIds::new([one.id()]), Duration::from_secs(60));
        let added = KeyChange::Add { key: new.clone(), replaces, age }.apply_to(&file, 1_772_649_060);
        let first = format!("{}  replaces {} since 2026-03-04T18:30:00Z\n", new.reveal(), one.id());
        assert_eq!(added, first + &file);
        let keyring: Keyring = added.parse().expect("a keyring");
        assert!(keyring.rotations().eq([(new.id(), Rotation { replaces, since: 1_772_649_000 })]));

        let ended = KeyChange::End(one.id()).apply_to(&file, 0);
        assert_eq!(ended, format!("# ours\n{text_two}, unsealed # both\n"));
        assert_eq!(KeyChange::End(two.id()).apply_to(&ended, 0), "# ours\n unsealed # both\n");
        assert_eq!(KeyChange::End(new.id()).apply_to(&file, 0), file);
    }

    #[test]
    fn an_error_names_the_line_and_shows_nothing_of_it() {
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
