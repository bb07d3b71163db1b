//! Samples the exponential distribution with an integer table of the logarithm, because the floating-point
//! `ln` differs between platforms.

use crate::base::logarithm::log2_fraction;

const STEPS: usize = 256;
/// The constant ln 2 as a fixed-point number, scaled by 2³².
const LN_2: u64 = 2_977_044_472;
/// A lookup table of logarithms. Entry `i` is −ln(1/2 + i/512), scaled by 2³².
const TABLE: [u64; STEPS + 1] = table();

/// Returns −ln(x) scaled by 2³², where x = 1/2 + step/512.
const fn minus_ln(step: usize) -> u64 {
    if step == STEPS {
        return 0;
    }

    // −log₂(x) = 1 − log₂(2x), and 2x lies in [1, 2).
    let minus_log2 = (1 << 32) - log2_fraction(((STEPS + step) as u64) << 22, 30, 32);
    mul_fixed(minus_log2, LN_2)
}

/// Returns the fixed-point product `a · b / 2³²`, which must fit in 64 bits.
#[expect(clippy::cast_possible_truncation, reason = "the result fits for every caller")]
const fn mul_fixed(a: u64, b: u64) -> u64 {
    ((a as u128 * b as u128) >> 32) as u64
}

const fn table() -> [u64; STEPS + 1] {
    let mut table = [0; STEPS + 1];
    let mut step = 0;
    while step <= STEPS {
        table[step] = minus_ln(step);
        step += 1;
    }
    table
}

/// Returns `mean · −ln(u)`, where `u` is `bits` scaled to the interval (0, 1].
pub(super) fn exponential(bits: u64, mean: u64) -> u64 {
    let halvings = bits.leading_zeros().min(63);
    let mantissa = bits << halvings;
    let position = (mantissa << 1) >> 1;
    let step = usize::try_from((position >> 55) & 0xff).expect("eight bits");
    let fraction = (position >> 23) & 0xffff_ffff;

    // Interpolate linearly between two table entries.
    let high = TABLE[step];
    let low = TABLE[step + 1];
    let interpolated = high - mul_fixed(high - low, fraction);
    let minus_ln = u64::from(halvings) * LN_2 + interpolated;
    mul_fixed(minus_ln, mean)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::Random;
    use alloc::vec::Vec;

    #[test]
    fn table_matches_floating_point_logarithm() {
        for (step, &value) in TABLE.iter().enumerate() {
            let exact = -(0.5 + step as f64 / 512.0).ln() * 4_294_967_296.0;
            assert!((value as f64 - exact).abs() < 16.0, "step {step}: {value} for {exact}");
        }
    }

    #[test]
    fn samples_have_expected_mean_and_quantiles() {
        let mut random = Random::new(3, 100, 0);
        let mean = 1_000_000_u64;
        let n = 200_000_u32;
        let samples: Vec<u64> = (0..n).map(|_| exponential(random.next_u64(), mean)).collect();

        let average = samples.iter().sum::<u64>() as f64 / f64::from(n);
        let sigma = mean as f64 / f64::from(n).sqrt();
        assert!((average - mean as f64).abs() < 4.0 * sigma, "mean {average}");

        for (quantile, factor) in [0.5, 0.9, 0.99].map(|q: f64| (q, -(1.0 - q).ln())) {
            let below =
                samples.iter().filter(|&&sample| (sample as f64) < mean as f64 * factor).count() as f64;
            let expected = f64::from(n) * quantile;
            let sigma = (expected * (1.0 - quantile)).sqrt();
            assert!((below - expected).abs() < 4.0 * sigma, "quantile {quantile}: {below} of {expected}");
        }
    }
}
