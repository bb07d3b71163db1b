//! CRC-32C (Castagnoli), the checksum of unencrypted datagrams.
//!
//! In software, the checksum takes half of the CPU time of a ping. The `std` feature therefore uses the CPU's
//! CRC instruction if available. Both implementations give the same result.

#[cfg(all(feature = "std", not(target_family = "wasm")))]
mod imp {
    pub(super) fn extend(checksum: u32, bytes: &[u8]) -> u32 {
        crc32c::crc32c_append(checksum, bytes)
    }
}

#[cfg(any(not(feature = "std"), target_family = "wasm"))]
mod imp {
    use crc::{CRC_32_ISCSI, Crc, Table};

    /// The number of lookup tables. Each adds an incompressible KiB to the download of a WebAssembly module.
    const TABLES: usize = if cfg!(target_family = "wasm") { 1 } else { 16 };

    static CRC: Crc<u32, Table<TABLES>> = Crc::<u32, Table<TABLES>>::new(&CRC_32_ISCSI);

    pub(super) fn extend(checksum: u32, bytes: &[u8]) -> u32 {
        // Recover the CRC's internal state by undoing the final bitwise NOT. Reverse the bits as well,
        // because `digest_with_initial` reverses them again.
        let mut digest = CRC.digest_with_initial((!checksum).reverse_bits());
        digest.update(bytes);
        digest.finalize()
    }
}

/// Returns the checksum of `bytes`.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    imp::extend(0, bytes)
}

/// Extends the checksum of a prefix to cover the following `bytes`.
pub(crate) fn extend(checksum: u32, bytes: &[u8]) -> u32 {
    imp::extend(checksum, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_matches_the_crc32c_check_value() {
        // The standard test vector for CRC-32C, from the CRC catalogue.
        assert_eq!(checksum(b"123456789"), 0xe306_9283);
        assert_eq!(extend(checksum(b"1234"), b"56789"), 0xe306_9283);
        assert_eq!(checksum(b""), 0);
    }
}
