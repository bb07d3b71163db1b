//! Display names of members, and redaction of encryption keys in messages.

pub(crate) use bruit::core::text::{abridged, escaped_lines, quoted};
pub(crate) use bruit::internal::text::{harmless, node_label};

/// The label of a member: its name, or its id if it has no name.
pub(crate) fn label(name: &str, id: &str) -> String {
    if name.is_empty() { id.to_owned() } else { harmless(name) }
}

/// Formats a number of keys, such as "1 key".
pub(crate) fn key_count(keys: usize) -> String {
    format!("{keys} {}", if keys == 1 { "key" } else { "keys" })
}

/// Redacts all encryption keys in a message. Errors quote their input, and users sometimes pass a key where a
/// path is expected.
pub(crate) fn redact_keys(text: &str) -> String {
    let is_base64 = |ch: char| ch.is_ascii_alphanumeric() || "+/=".contains(ch);
    let mut redacted = String::with_capacity(text.len());
    let mut rest = text;

    while !rest.is_empty() {
        let (word, tail) = rest.split_at(rest.find(|ch| !is_base64(ch)).unwrap_or(rest.len()));
        let is_key =
            word.len() == 44 && word.ends_with('=') && word.parse::<bruit::settings::Keyring>().is_ok();
        redacted.push_str(if is_key { "(a key)" } else { word });

        let separator_len = tail.find(is_base64).unwrap_or(tail.len());
        redacted.push_str(&tail[..separator_len]);
        rest = &tail[separator_len..];
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encryption_keys_are_redacted() {
        let key = bruit::settings::new_key().expect("a key").reveal();
        let text = format!("cannot read {key}: no such file; 1 | \"{key}\"\u{e9}");
        assert_eq!(redact_keys(&text), "cannot read (a key): no such file; 1 | \"(a key)\"\u{e9}");
        assert_eq!(redact_keys("a word, é and 10.0.0.1:7946"), "a word, é and 10.0.0.1:7946");
    }

    #[test]
    fn label_is_the_id_only_if_the_member_has_no_name() {
        assert_eq!(label("", "n1"), "n1");
        assert_eq!(label("e\nvil", "n1"), "e\\nvil");
    }
}
