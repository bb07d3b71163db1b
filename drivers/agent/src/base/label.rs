//! Names and other texts of members in lines for people.

pub(crate) use bruit_driver::text::harmless;
pub(crate) use bruit_udp::core::text::{abridged, escaped_lines, quoted};
use bruit_udp::core::{Node, NodeId};

/// The label of a member: its name, or its id if it has no name.
pub(crate) fn label(name: &str, id: &str) -> String {
    if name.is_empty() { id.to_owned() } else { harmless(name) }
}

/// The label of a member, with the name that `node` knows.
pub(crate) fn node_label(node: &Node, id: NodeId) -> String {
    let name = node.member(id).map(|member| member.name.into_owned()).unwrap_or_default();
    label(&name, &id.to_string())
}

/// A text in which each key of a group is replaced by words: people mix up files and variables, and errors show what was wrong.
pub(crate) fn without_keys(text: &str) -> String {
    let is_of_key = |letter: char| letter.is_ascii_alphanumeric() || "+/=".contains(letter);
    let mut shown = String::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let (word, behind) = rest.split_at(rest.find(|letter| !is_of_key(letter)).unwrap_or(rest.len()));
        let is_key = word.len() == 44 && word.ends_with('=') && word.parse::<bruit_udp::Keyring>().is_ok();
        shown.push_str(if is_key { "(a key)" } else { word });
        let between = behind.find(is_of_key).unwrap_or(behind.len());
        shown.push_str(&behind[..between]);
        rest = &behind[between..];
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_shows_a_key() {
        let key = bruit_udp::new_key().expect("a key").reveal();
        let text = format!("cannot read {key}: no such file; 1 | \"{key}\"\u{e9}");
        assert_eq!(without_keys(&text), "cannot read (a key): no such file; 1 | \"(a key)\"\u{e9}");
        assert_eq!(without_keys("a word, é and 10.0.0.1:7946"), "a word, é and 10.0.0.1:7946");
    }

    #[test]
    fn a_member_without_a_name_has_its_id() {
        assert_eq!(label("", "n1"), "n1");
        assert_eq!(label("e\nvil", "n1"), "e\\nvil");
    }
}
