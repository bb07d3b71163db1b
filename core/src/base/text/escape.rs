//! Escaping of untrusted text for terminals and logs.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of characters in a line of a message.
const LINE_CHARS_MAX: usize = 1_000;
/// The number of characters that are kept at each end when an overlong line is shortened.
const KEPT_CHARS_PER_END: usize = 400;

/// Returns whether a character can control a terminal, start a new line or change the text direction.
///
/// Combining marks, joiners and variation selectors are ordinary text in many scripts, and do not count.
#[must_use]
pub fn needs_escape(c: char) -> bool {
    let is_line_separator = matches!(c, '\u{2028}' | '\u{2029}');
    let is_direction_control =
        matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || is_line_separator || is_direction_control
}

/// Escapes every character for which [`needs_escape`] is true, such as `\n` or `\u{1b}`.
#[must_use]
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) {
            escaped.extend(c.escape_debug());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Escapes each line of a text, and keeps the line breaks.
#[must_use]
pub fn escaped_lines(text: &str) -> String {
    text.split('\n').map(escaped).collect::<Vec<_>>().join("\n")
}

/// Quotes and escapes a name for a message. Unlike `{:?}`, this keeps combining marks.
#[must_use]
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", escaped(&text.replace('\\', "\\\\").replace('"', "\\\"")))
}

/// Escapes an error message that may quote its input, and omits the middle of very long lines.
#[must_use]
pub fn abridged(message: &str) -> String {
    let line = |line: &str| {
        let count = line.chars().count();
        if count <= LINE_CHARS_MAX {
            return escaped(line);
        }

        let start: String = line.chars().take(KEPT_CHARS_PER_END).collect();
        let end: String = line.chars().skip(count - KEPT_CHARS_PER_END).collect();
        escaped(&format!("{start} [{} characters omitted] {end}", count - 2 * KEPT_CHARS_PER_END))
    };
    message.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combining_marks_and_joiners_are_not_escaped() {
        for text in ["मुंबई", "สวัสดี", "e\u{301}", "❤\u{fe0f}", "👩\u{200d}💻", "a\u{a0}b"]
        {
            assert_eq!(escaped(text), text);
            assert_eq!(quoted(text), format!("\"{text}\""));
        }
    }

    #[test]
    fn control_characters_are_escaped_to_printable_ascii() {
        for c in (char::MIN..'\u{3000}').filter(|c| needs_escape(*c)) {
            assert!(escaped(&String::from(c)).bytes().all(|byte| byte.is_ascii_graphic()), "{c:?}");
        }
        assert_eq!(escaped_lines("a\u{9b}\n\u{2028}\n"), "a\\u{9b}\n\\u{2028}\n");
        assert_eq!(quoted("a\"'\\\n"), format!("{:?}", "a\"'\\\n"));
    }

    #[test]
    fn abridged_line_keeps_its_start_and_end() {
        let message = abridged(&format!("line 1\nstart{}end\nreason", "é".repeat(100_000)));
        assert!(message.starts_with("line 1\nstart") && message.ends_with("end\nreason"), "{message}");
        assert!(message.chars().count() < LINE_CHARS_MAX);
    }
}
