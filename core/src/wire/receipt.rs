//! The number of a datagram with bulk data, and the report of which such datagrams have arrived (rule C16).

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;

/// Numbers a datagram, and asks for a [`Receipt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Marker {
    /// The numbers for one receiver are consecutive from a random start, and wrap.
    pub number: u32,
}

/// Reports the latest [`Marker`] and the 128 before it, so that the next receipt replaces a lost one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Receipt {
    /// The highest number that has arrived.
    pub latest: u32,
    /// Bit `n` is set unless the number `latest - 1 - n` has arrived.
    pub missing: u128,
}

impl Receipt {
    /// A number that is further behind is not a late one: its sender has started a new sequence.
    const LATENESS_MAX: u32 = 4_096;

    /// Returns the receipt for a single number.
    pub(crate) const fn of(number: u32) -> Self {
        Self { latest: number, missing: u128::MAX }
    }

    /// Returns the bit for an earlier number, or 0 if the receipt does not cover that number.
    fn bit(self, number: u32) -> u128 {
        1_u128.checked_shl(self.latest.wrapping_sub(number).wrapping_sub(1)).unwrap_or(0)
    }

    pub(crate) fn contains(self, number: u32) -> bool {
        number == self.latest || !self.missing & self.bit(number) != 0
    }

    pub(crate) fn insert(&mut self, number: u32) {
        if self.latest.wrapping_sub(number) <= Self::LATENESS_MAX {
            self.missing &= !self.bit(number);
            return;
        }

        let previous = core::mem::replace(&mut self.latest, number);
        let arrived = (!self.missing).checked_shl(number.wrapping_sub(previous)).unwrap_or(0);
        self.missing = !(arrived | self.bit(previous));
    }
}

impl<'a> Body<'a> for Marker {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { number: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.number);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.number)
    }
}

impl<'a> Body<'a> for Receipt {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let latest = body.u32()?;
        let len = usize::from(body.u8()?);

        let mut missing = [0; 16];
        missing.get_mut(..len).ok_or(DecodeError::Invalid("receipt"))?.copy_from_slice(body.bytes(len)?);
        Ok(Self { latest, missing: u128::from_le_bytes(missing) })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let len = u8::try_from(16 - self.missing.leading_zeros() / 8).expect("the bitmap has 16 bytes");
        out.put_u32(self.latest);
        out.put_u8(len);
        out.put(&self.missing.to_le_bytes()[..len.into()]);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_has_exactly_the_recent_numbers_in_any_order_and_across_the_wrap() {
        let number = |offset: u32| (u32::MAX - 100).wrapping_add(offset);
        let mut receipt = Receipt::of(number(0));
        for offset in [72, 71, 150, 150, 90, 200, 199, 3] {
            receipt.insert(number(offset));
        }

        let reported: Vec<u32> = (0..300).filter(|offset| receipt.contains(number(*offset))).collect();
        assert_eq!(reported, [72, 90, 150, 199, 200]);
    }

    #[test]
    fn new_sequence_replaces_the_receipt() {
        for start in [7, 2_000_000] {
            let mut receipt = Receipt { latest: 1_000_000, missing: 0 };
            receipt.insert(start);
            assert_eq!(receipt, Receipt::of(start));
        }
    }

    #[test]
    fn oversized_bitmap_is_invalid() {
        assert_eq!(Receipt::decode(Reader::new(&[17; 22])), Err(DecodeError::Invalid("receipt")));
    }
}
