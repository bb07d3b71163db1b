//! Formatting of member states, metadata, protocol versions and long names.

use bruit_udp::core::{MemberState, NodeId};
use data_encoding::HEXLOWER;

use crate::base::label::harmless;

pub(crate) const fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Alive => "alive",
        MemberState::Suspect => "suspect",
        MemberState::Down => "down",
        MemberState::Left => "left",
    }
}

/// Metadata as text if it is printable text, else in hexadecimal.
pub(crate) fn printable(meta: &[u8]) -> String {
    match str::from_utf8(meta) {
        Ok(text) if harmless(text) == text => text.to_owned(),
        _ => format!("0x{}", HEXLOWER.encode(meta)),
    }
}

/// Formats a range of supported protocol versions, such as `1` or `1 to 2`.
pub(crate) fn versions((min, max): (u8, u8)) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

/// The number of hexadecimal digits in the hash suffix of a shortened string.
pub(crate) const HASH_DIGITS: usize = 8;

/// Shortens a string to at most `max` bytes. A truncated string ends with a hash of the original.
pub(crate) fn shortened(text: &str, max: usize) -> String {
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
pub(crate) fn hash(text: &str) -> String {
    let mut digits = format!("{:016x}", NodeId::from_name(text).0);
    digits.truncate(HASH_DIGITS);
    digits
}
