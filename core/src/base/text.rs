//! Text helpers for the drivers: decoding files, parsing values and escaping terminal output.

mod escape;
mod values;

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

pub use escape::{abridged, escaped, escaped_lines, needs_escape, quoted};
pub use values::{choice, duration, size};

/// Decodes a text file, removes its byte-order mark and normalises line endings to `\n`.
///
/// UTF-16, as written by PowerShell and Windows editors, is accepted if it has a byte-order mark.
///
/// # Errors
/// Fails on any encoding other than that or UTF-8. The message explains how to fix the file.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    if let Some(text) = try_decode_utf16(bytes) {
        return text;
    }

    match str::from_utf8(bytes) {
        Ok(text) => Ok(normalize(text)),
        Err(error) => {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            Err(format!("line {line} is not UTF-8; save the file as UTF-8"))
        }
    }
}

/// Decodes like [`decode`], but replaces invalid UTF-8 with `U+FFFD`. Use it for files whose lines are
/// independent.
///
/// # Errors
/// Fails on corrupt UTF-16, and on UTF-16 without a byte-order mark.
pub fn decode_lossy(bytes: &[u8]) -> Result<String, String> {
    try_decode_utf16(bytes).unwrap_or_else(|| Ok(normalize(&String::from_utf8_lossy(bytes))))
}

/// Decodes UTF-16, or returns `None` if the bytes do not look like UTF-16.
///
/// Input with zero bytes but no byte-order mark is rejected, because its byte order is unknown.
fn try_decode_utf16(bytes: &[u8]) -> Option<Result<String, String>> {
    let to_code_unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ if bytes.contains(&0) => {
            return Some(Err("it looks like UTF-16 without a mark; save it as UTF-8".to_owned()));
        }
        _ => return None,
    };

    let (units, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(to_code_unit)).collect();
    Some(match text {
        Ok(text) if rest.is_empty() && !text.contains('\0') => Ok(normalize(&text)),
        Ok(_) | Err(_) => Err("it begins like UTF-16 and is damaged; save it as UTF-8".to_owned()),
    })
}

/// Removes the byte-order mark and converts all line endings to `\n`.
fn normalize(text: &str) -> String {
    text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n").replace('\r', "\n")
}

/// Joins names in the form `a, b and c`.
pub(crate) fn join_names(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [name] => name.clone(),
        [first @ .., last] => alloc::format!("{} and {last}", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn decoded_text_has_no_byte_order_mark_or_carriage_return() {
        for text in ["a\nb\n", "\u{feff}a\nb\n", "a\r\nb\r\n", "a\rb\r"] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok("a\nb\n"), "{text:?}");
        }
    }

    #[test]
    fn decode_accepts_utf16_with_a_byte_order_mark() {
        let units = || "\u{feff}büro\r\n".encode_utf16();
        let little_endian: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in [&little_endian, &big_endian] {
            assert_eq!(decode(bytes).as_deref(), Ok("büro\n"));
            assert_eq!(decode_lossy(bytes).as_deref(), Ok("büro\n"));
        }

        let error =
            decode(&little_endian[..little_endian.len() - 1]).expect_err("the last code unit is truncated");
        assert!(error.ends_with("damaged; save it as UTF-8"), "{error}");
    }

    #[test]
    fn error_for_an_unsupported_encoding_suggests_utf8() {
        assert_eq!(
            decode(b"a\0b\0"),
            Err("it looks like UTF-16 without a mark; save it as UTF-8".to_owned())
        );
        assert_eq!(decode(b"a\nb\xfcro"), Err("line 2 is not UTF-8; save the file as UTF-8".to_owned()));
        assert_eq!(decode_lossy(b"a\nb\xfcro").as_deref(), Ok("a\nb\u{fffd}ro"));
    }
}
