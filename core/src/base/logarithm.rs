//! Fixed-point logarithms. Lifeguard's timeouts and SWIM's retransmission counts grow with the logarithm of
//! the cluster size. Floating-point results can differ between platforms, so no decision may depend on them.

/// Returns log₂ of `value` in thousandths, rounded down. Returns 0 for 0.
#[expect(clippy::cast_possible_truncation, reason = "at most 32 000")]
pub(crate) const fn log2_milli(value: u32) -> u32 {
    (log2_micro(value) / 1_000) as u32
}

/// Returns log₁₀ of `value` in thousandths, rounded to the nearest. Returns 0 for 0.
#[expect(clippy::cast_possible_truncation, reason = "at most 9 633")]
pub(crate) const fn log10_milli(value: u32) -> u32 {
    ((log2_micro(value) * LOG10_OF_2_MICRO + 500_000_000) / 1_000_000_000) as u32
}

const LOG10_OF_2_MICRO: u64 = 301_030;

/// Precomputed results of `log2_micro` for small values, because each suspicion needs three logarithms.
const LOG2_TABLE: [u64; 256] = {
    let mut logs = [0; 256];
    let mut value = 2_u32;
    while (value as usize) < logs.len() {
        logs[value as usize] = compute_log2_micro(value);
        value += 1;
    }
    logs
};

/// Returns log₂ of `value` in millionths, rounded down. Returns 0 for 0.
const fn log2_micro(value: u32) -> u64 {
    if (value as usize) < LOG2_TABLE.len() { LOG2_TABLE[value as usize] } else { compute_log2_micro(value) }
}

/// Computes `log2_micro` without the table. `value` must be at least 2.
const fn compute_log2_micro(value: u32) -> u64 {
    const DIGITS: u32 = 30;

    let integer_part = value.ilog2();
    let fraction = log2_fraction((value as u64) << (31 - integer_part), 31, DIGITS);
    integer_part as u64 * 1_000_000 + ((fraction * 1_000_000) >> DIGITS)
}

/// Returns the first binary `digits` of log₂ of a number in [1, 2), which has `precision` fractional bits.
/// The precision decides the rounding, so a change would alter the traces of seeds.
pub(crate) const fn log2_fraction(mut mantissa: u64, precision: u32, mut digits: u32) -> u64 {
    let mut fraction = 0;

    // Each squaring yields the next digit. Once the mantissa is 1, all further digits are zero.
    while digits > 0 && mantissa != 1 << precision {
        digits -= 1;
        mantissa = (mantissa * mantissa) >> precision;
        if mantissa >= 2 << precision {
            mantissa >>= 1;
            fraction |= 1 << digits;
        }
    }
    fraction
}

/// Returns log₁₀ of `value`, rounded up. Returns 0 for 0.
pub(crate) const fn log10_ceil(value: u32) -> u32 {
    let mut power = 1_u64;
    let mut digits = 0;
    while power < value as u64 {
        power *= 10;
        digits += 1;
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logarithms_match_floating_point_within_a_thousandth() {
        for value in (2..5_000_u32).chain([10_000, 100_000, 1 << 20, u32::MAX]) {
            let close = |ours: u32, exact: f64| (f64::from(ours) / 1_000.0 - exact).abs() <= 0.001_1;
            assert!(close(log2_milli(value), f64::from(value).log2()), "log2({value})");
            assert!(close(log10_milli(value), f64::from(value).log10()), "log10({value})");
        }
        assert_eq!([10, 100, 1_000, 10_000].map(log10_milli), [1_000, 2_000, 3_000, 4_000]);
    }

    #[test]
    fn log10_ceil_is_exact_around_powers_of_ten() {
        assert_eq!([0, 1, 2, 10, 11, 100, 101, 1_001].map(log10_ceil), [0, 0, 1, 1, 2, 2, 3, 4]);
    }
}
