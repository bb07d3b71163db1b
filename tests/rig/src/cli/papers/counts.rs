//! A histogram with two goodness-of-fit tests.
//!
//! Each test has a significance level of 0.001. The first is a χ² test in which adjacent bins are pooled
//! until five counts are expected. The second compares each probability with its Clopper-Pearson interval
//! (Biometrika 26, 1934) at 0.001 divided by the number of bins, so it also covers bins with tiny expected
//! counts.

/// A histogram of non-negative integers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Histogram {
    counts: Vec<u64>,
}

/// The result of the two goodness-of-fit tests: χ², and a confidence interval for each bin.
#[derive(Clone, Debug)]
pub(super) struct Fit {
    pub(super) chi_square: f64,
    /// The critical value of χ².
    pub(super) limit: f64,
    pub(super) degrees: usize,
    /// The bins whose expected probability lies outside the confidence interval of their count.
    pub(super) outside: Vec<usize>,
}

impl Fit {
    pub(super) fn holds(&self) -> bool {
        self.chi_square <= self.limit && self.outside.is_empty()
    }
}

/// The significance level of each test.
const ALPHA: f64 = 1e-3;
/// The standard normal quantile for [`ALPHA`].
const QUANTILE: f64 = 3.090_232;
/// The minimum expected count of a pooled bin.
const EXPECTED_COUNT_MIN: f64 = 5.0;

impl Histogram {
    pub(super) fn new(bins: usize) -> Self {
        Self { counts: vec![0; bins] }
    }

    pub(super) fn add(&mut self, value: usize) {
        self.counts[value] += 1;
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (sum, count) in self.counts.iter_mut().zip(&other.counts) {
            *sum += count;
        }
    }

    pub(super) fn counts(&self) -> &[u64] {
        &self.counts
    }

    pub(super) fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The total count of the bins for which `predicate` is true.
    pub(super) fn mass(&self, predicate: impl Fn(usize) -> bool) -> u64 {
        self.counts.iter().enumerate().filter(|(bin, _)| predicate(*bin)).map(|(_, count)| count).sum()
    }

    /// Returns the Clopper-Pearson interval of each bin.
    pub(super) fn bands(&self) -> Vec<(f64, f64)> {
        let alpha = ALPHA / self.counts.len() as f64;
        self.counts.iter().map(|count| clopper_pearson(*count, self.total(), alpha)).collect()
    }

    /// Tests whether the counts fit these probabilities.
    pub(super) fn compare(&self, probabilities: &[f64]) -> Fit {
        let total = self.total();
        let alpha = ALPHA / self.counts.len() as f64;
        let fits = |(count, probability): (&u64, &f64)| {
            let (below, above) = tails(total, *probability, *count);
            below >= alpha / 2.0 && above >= alpha / 2.0
        };
        let pairs = || self.counts.iter().zip(probabilities);
        let outside = pairs().enumerate().filter(|(_, pair)| !fits(*pair)).map(|(bin, _)| bin).collect();

        let groups = self.pooled(probabilities);
        let chi_square = groups
            .iter()
            .map(|(observed, expected)| (observed - expected) * (observed - expected) / expected)
            .sum();
        let degrees = groups.len().saturating_sub(1);
        Fit { chi_square, limit: chi_square_limit(degrees), degrees, outside }
    }

    /// Returns the observed and expected counts, with adjacent bins pooled until they reach [`EXPECTED_COUNT_MIN`].
    fn pooled(&self, probabilities: &[f64]) -> Vec<(f64, f64)> {
        let total = self.total() as f64;
        let mut groups: Vec<(f64, f64)> = Vec::new();
        let mut pending = (0.0, 0.0);
        for (count, probability) in self.counts.iter().zip(probabilities).rev() {
            pending = (pending.0 + *count as f64, pending.1 + probability * total);
            if pending.1 >= EXPECTED_COUNT_MIN {
                groups.push(core::mem::take(&mut pending));
            }
        }

        match groups.last_mut() {
            Some(last) => *last = (last.0 + pending.0, last.1 + pending.1),
            None => groups.push((pending.0, pending.1.max(f64::MIN_POSITIVE))),
        }
        groups
    }
}

/// Returns the critical value of χ² (Wilson-Hilferty approximation), which is unbounded for zero degrees of
/// freedom.
fn chi_square_limit(degrees: usize) -> f64 {
    if degrees == 0 {
        return f64::MAX;
    }
    let degrees = degrees as f64;
    let part = 2.0 / (9.0 * degrees);
    let root = 1.0 - part + QUANTILE * part.sqrt();
    degrees * root * root * root
}

/// Returns P(X ≤ x) and P(X ≥ x) for a binomial variable X. To avoid underflow, the sum starts at the most
/// likely value and scales all terms relative to that value's probability.
fn tails(trials: u64, probability: f64, x: u64) -> (f64, f64) {
    if probability <= 0.0 {
        return (1.0, if x == 0 { 1.0 } else { 0.0 });
    }
    if probability >= 1.0 {
        return (if x == trials { 1.0 } else { 0.0 }, 1.0);
    }

    let odds = probability / (1.0 - probability);
    let mode = mode(trials, probability);
    let mut below = 0.0;
    let mut above = 0.0;
    let mut total = 0.0;
    let mut count = |k: u64, weight: f64| {
        total += weight;
        below += if k <= x { weight } else { 0.0 };
        above += if k >= x { weight } else { 0.0 };
    };

    const NEGLIGIBLE: f64 = 1e-25;
    let mut k = mode;
    let mut weight = 1.0;
    while weight > NEGLIGIBLE {
        count(k, weight);
        if k == trials {
            break;
        }
        weight *= (trials - k) as f64 / (k + 1) as f64 * odds;
        k += 1;
    }

    k = mode;
    weight = 1.0;
    while k > 0 {
        weight *= k as f64 / (trials - k + 1) as f64 / odds;
        k -= 1;
        if weight <= NEGLIGIBLE {
            break;
        }
        count(k, weight);
    }

    (below / total, above / total)
}

/// Returns the most likely number of successes.
#[expect(clippy::cast_possible_truncation, reason = "the whole part is wanted, and it is below 2^53")]
fn mode(trials: u64, probability: f64) -> u64 {
    (((trials + 1) as f64 * probability) as u64).min(trials)
}

/// Returns the Clopper-Pearson interval for `x` successes in `trials`, at the significance level `alpha`.
fn clopper_pearson(x: u64, trials: u64, alpha: f64) -> (f64, f64) {
    let bisect = |is_low: &dyn Fn(f64) -> bool| {
        let mut low = 0.0;
        let mut high = 1.0;
        for _ in 0..60 {
            let middle = (low + high) / 2.0;
            if is_low(middle) { low = middle } else { high = middle }
        }
        (low + high) / 2.0
    };
    let low = if x == 0 { 0.0 } else { bisect(&|p| tails(trials, p, x).1 < alpha / 2.0) };
    let high = if x == trials { 1.0 } else { bisect(&|p| tails(trials, p, x).0 >= alpha / 2.0) };
    (low, high)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_sim::Random;

    fn approx_eq(left: f64, right: f64) -> bool {
        (left - right).abs() < 1e-4 * right.abs().max(1e-9)
    }

    #[test]
    fn binomial_tails_match_known_values() {
        let (below, above) = tails(10, 0.5, 3);
        assert!(approx_eq(below, 176.0 / 1024.0) && approx_eq(above, 968.0 / 1024.0));
        assert!(tails(100_000, 0.9, 80_000).0 < 1e-20, "far out in the tail");
        assert_eq!(tails(5, 0.0, 0), (1.0, 1.0));
    }

    #[test]
    fn clopper_pearson_matches_known_values() {
        // The expected values come from textbooks: the 95 % interval for zero successes (the "rule of
        // three"), and the 95 % interval for 4 successes in 20 trials.
        let (low, high) = clopper_pearson(0, 1_000, 0.05);
        assert!(low == 0.0 && (high - 0.003_682).abs() < 1e-5, "{high}");
        let (low, high) = clopper_pearson(4, 20, 0.05);
        assert!((low - 0.057_33).abs() < 1e-4 && (high - 0.436_6).abs() < 1e-4, "{low} {high}");
    }

    #[test]
    fn goodness_of_fit_test_accepts_only_the_true_distribution() {
        let probabilities = [0.001, 0.004, 0.095, 0.4, 0.5];
        let mut random = Random::new(1, 0x4849, 0);
        let mut counts = Histogram::new(5);
        for _ in 0..20_000 {
            let draw = random.below(1_000);
            counts.add([1, 5, 100, 500].iter().filter(|limit| draw >= **limit).count());
        }

        assert!(counts.compare(&probabilities).holds());
        assert!(!counts.compare(&[0.001, 0.004, 0.105, 0.4, 0.49]).holds(), "χ²");
        let rare = counts.compare(&[1e-9, 0.005 - 1e-9, 0.095, 0.4, 0.5]);
        assert_eq!(rare.outside, [0], "a bin where nothing is expected");
        assert_eq!(counts.mass(|bin| bin < 2) + counts.mass(|bin| bin >= 2), 20_000);
    }
}
