//! Formatting of member states, metadata, protocol versions and long names.

use bruit::core::MemberState;
pub(crate) use bruit::internal::text::{HASH_DIGITS, hash, shortened};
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
