//! Text helpers: decoding of files, parsing and formatting of durations, and escaping of untrusted strings.

use std::any::Any;
use std::time::Duration;

pub(crate) use bruit_core::text::decode_lossy;
pub use bruit_core::text::{decode, duration};
use bruit_core::{Node, NodeId};

/// Escapes control characters, line separators and direction controls, so that a string from another member
/// can neither control the terminal nor forge a line.
#[must_use]
pub fn harmless(text: &str) -> String {
    bruit_core::text::escaped(text)
}

/// Formats a duration compactly, such as `4.2s`, `3m 5s`, `2h 10m` or `4d 3h`.
#[must_use]
pub fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    let tenths = time.subsec_millis() / 100;
    let minutes = seconds / 60;
    let hours = seconds / 3_600;
    let days = seconds / 86_400;

    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}.{tenths}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, ..) => format!("{hours}h {}m", minutes % 60),
        _ => format!("{days}d {}h", hours % 24),
    }
}

/// The number of hexadecimal digits in the hash suffix of a shortened string.
pub const HASH_DIGITS: usize = 8;

/// Shortens a string to at most `max` bytes. A truncated string ends with a hash of the original.
#[must_use]
pub fn shortened(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }

    let mut end = max.saturating_sub(HASH_DIGITS + 1);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}-{}", text[..end].trim_end_matches(['-', '.']), hash(text))
}

/// Returns a short hexadecimal hash of a string.
#[must_use]
pub fn hash(text: &str) -> String {
    let mut digits = format!("{:016x}", NodeId::from_name(text).0);
    digits.truncate(HASH_DIGITS);
    digits
}

/// Returns the name of a member for display, or its id if the name is unknown.
#[must_use]
pub fn node_label(node: &Node, id: NodeId) -> String {
    let member = node.member(id).filter(|member| !member.name.is_empty());
    member.map_or_else(|| id.to_string(), |member| harmless(&member.name))
}

/// Returns the message of a caught panic.
pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_compactly() {
        let spans = [0, 4_299, 185_000, 7_800_000, 360_000_000].map(|ms| span(Duration::from_millis(ms)));
        assert_eq!(spans, ["0.0s", "4.2s", "3m 5s", "2h 10m", "4d 4h"]);
    }

    #[test]
    fn control_characters_and_newlines_are_escaped() {
        assert_eq!(harmless("web-1 \u{fc}\"'\\"), "web-1 \u{fc}\"'\\");
        assert_eq!(harmless("e\u{1b}[31mvil\nup two"), "e\\u{1b}[31mvil\\nup two");
        assert_eq!(harmless("a\u{202e}b"), "a\\u{202e}b", "no direction is reversed");
    }
}
