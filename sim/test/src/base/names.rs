//! Process indices and their syntax in scenarios and plans: `"n5"` for one process, and `"n1..n16, n20"` for
//! a group. Ranges are inclusive.

pub use bruit_core::app::Index;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

/// The highest process number that the parser accepts in a group such as `n1..n16`. Without this limit, a
/// typo in a range could exhaust memory.
const GROUP_MAX: u32 = 1 << 20;

/// Parses a group such as `n1..n16, n20`. An empty string is an empty group.
#[doc(hidden)]
pub fn parse_group(text: &str) -> Option<Vec<Index>> {
    let mut group = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once("..").unwrap_or((part, part));
        let first = Index::parse(first)?;
        let last = Index::parse(last)?;
        if last.0 >= GROUP_MAX {
            return None;
        }
        group.extend((first.0..=last.0).map(Index));
    }
    Some(group)
}

/// Formats a group, and abbreviates consecutive indices as ranges.
#[doc(hidden)]
pub fn print_group(group: &[Index]) -> String {
    let mut parts = Vec::new();
    let mut rest = group;
    while let [first, ..] = rest {
        let run = (first.0..).zip(rest).take_while(|(number, index)| *number == index.0).count();
        let last = rest[run - 1];
        parts.push(if run > 1 { format!("{first}..{last}") } else { first.to_string() });
        rest = &rest[run..];
    }
    parts.join(", ")
}

fn parse_group_or_error<E: Error>(text: &str) -> Result<Vec<Index>, E> {
    let message = format!(
        "`{text}` is not a group; use processes and ranges such as `n1..n16, n20`, up to n{GROUP_MAX}"
    );
    parse_group(text).ok_or_else(|| E::custom(message))
}

/// Serializes a group as one string.
#[doc(hidden)]
pub mod group {
    use super::{Deserialize, Deserializer, Index, Serializer, parse_group_or_error, print_group};

    pub fn serialize<S: Serializer>(group: &[Index], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&print_group(group))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Index>, D::Error> {
        parse_group_or_error(&String::deserialize(deserializer)?)
    }
}

/// Deserializes members from a string such as `n1..n16, n20`, or from a list of names. Saved plans use the
/// list.
pub(crate) fn set_or_list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Index>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected members, such as \"n2..n4, n7\" or [\"n2\", \"n7\"]")]
    enum Members {
        Set(String),
        List(Vec<Index>),
    }

    match Members::deserialize(deserializer)? {
        Members::Set(text) => parse_group_or_error(&text),
        Members::List(members) => Ok(members),
    }
}

/// Serializes several groups as a list of strings.
#[doc(hidden)]
pub mod groups {
    use super::{Deserialize, Deserializer, Index, Serializer, parse_group_or_error, print_group};

    pub fn serialize<S: Serializer>(groups: &[Vec<Index>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(groups.iter().map(|group| print_group(group)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<Index>>, D::Error> {
        Vec::<String>::deserialize(deserializer)?.iter().map(|text| parse_group_or_error(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_group_round_trips_through_text() {
        for text in ["n1", "n1..n3", "n1..n3, n7", ""] {
            assert_eq!(parse_group(text).map(|group| print_group(&group)).as_deref(), Some(text));
        }
        for text in ["n0", "x", "n1..", "n1..n99999999", "1"] {
            assert_eq!(parse_group(text), None, "{text}");
        }
        assert_eq!(parse_group("n3..n1"), Some(Vec::new()));
    }
}
