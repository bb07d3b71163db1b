//! The exact distribution of the number of members that a broadcast reaches: the analysis of pbcast (Birman
//! et al., TOCS 17(2), 1999, §5) as a Markov chain on (members that have the message, digests that they have
//! yet to send).
//!
//! The model has `members` processes. Each fails independently with probability `failure` when the message is
//! submitted, and the others do not detect the failure. A failed origin still completes the first phase,
//! which reaches each other process independently with probability 1 − `loss`. Every process that has the
//! message then sends `rounds` digests, each to a uniformly random peer, and each digest is lost with
//! probability `loss`. A process that receives a digest always gets the message, because it retries its
//! request.
//!
//! The result depends on the number of digests and not on their times, so they can be taken one at a time in
//! any order. If `i` of the `c` working processes have the message, a digest reaches a new one with
//! probability (c − i) / (n − 1) · (1 − loss), and each new one adds `rounds` digests. The chain ends when no
//! digest is left. All terms are positive, so even probabilities of 1e−30 are right to about twelve digits.

/// The parameters of the model.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Model {
    pub(super) members: usize,
    pub(super) loss: f64,
    pub(super) failure: f64,
    /// Whether an unreliable multicast precedes the gossip rounds.
    pub(super) multicast: bool,
    pub(super) rounds: usize,
}

impl Model {
    /// Returns the distribution of the number of members that deliver. Failed members never deliver.
    pub(super) fn distribution(&self) -> Vec<f64> {
        let others = self.members - 1;
        let mut sum = vec![0.0; self.members + 1];
        for (failed, p_failed) in binomial(others, self.failure).into_iter().enumerate() {
            let correct = others - failed;
            let reached = if self.multicast { 1.0 - self.loss } else { 0.0 };
            for (first, p_first) in binomial(correct, reached).into_iter().enumerate() {
                let weight = p_failed * p_first;
                self.gossip(first + 1, correct + 1, weight * (1.0 - self.failure), &mut sum);
                self.gossip(first, correct, weight * self.failure, &mut sum);
            }
        }
        sum
    }

    /// Computes the distribution of the number of members that gossip reaches, and adds it to `sum`, scaled
    /// by `weight`. There are `correct` working members, of which `infected` start with the message.
    fn gossip(&self, infected: usize, correct: usize, weight: f64, sum: &mut [f64]) {
        if weight == 0.0 {
            return;
        }

        // `states[i]` is the probability that `i` members have the message after `sent` digests.
        let mut states = vec![0.0; correct + 1];
        states[infected] = weight;
        for sent in 0..=self.rounds * correct {
            for i in (0..=correct).rev() {
                let probability = states[i];
                if probability == 0.0 {
                    continue;
                }

                states[i] = 0.0;
                if sent == self.rounds * i {
                    sum[i] += probability;
                    continue;
                }

                let p_infect = (correct - i) as f64 / (self.members - 1) as f64 * (1.0 - self.loss);
                if i < correct {
                    states[i + 1] += probability * p_infect;
                }
                states[i] += probability * (1.0 - p_infect);
            }
        }
    }
}

/// The probabilities of 0 to `trials` successes.
fn binomial(trials: usize, probability: f64) -> Vec<f64> {
    let mut distribution = vec![1.0];
    for _ in 0..trials {
        let mut next = vec![0.0; distribution.len() + 1];
        for (successes, weight) in distribution.iter().enumerate() {
            next[successes] += weight * (1.0 - probability);
            next[successes + 1] += weight * probability;
        }
        distribution = next;
    }
    distribution
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_sim::Random;

    const PAPER: Model = Model { members: 50, loss: 0.05, failure: 0.001, multicast: true, rounds: 10 };

    #[test]
    #[ignore = "long"]
    fn delivery_distribution_matches_known_values_for_small_clusters() {
        for multicast in [false, true] {
            let sum: f64 = Model { multicast, ..PAPER }.distribution().iter().sum();
            assert!((sum - 1.0).abs() < 1e-12, "{sum}");
        }

        // With two members and one digest, the result depends only on whether that digest arrives.
        let two = Model { members: 2, loss: 0.25, failure: 0.0, multicast: false, rounds: 1 };
        assert_eq!(two.distribution(), [0.0, 0.25, 0.75]);

        // With three members, the origin's digest must arrive, and the second digest must reach the third
        // member.
        let three = Model { members: 3, ..two }.distribution();
        assert!((three[3] - 0.75 * 0.75 / 2.0).abs() < 1e-12);
    }

    #[test]
    #[ignore = "long"]
    fn partial_delivery_has_negligible_probability() {
        for multicast in [false, true] {
            let middle: f64 = Model { multicast, ..PAPER }.distribution()[6..45].iter().sum();
            assert!(middle < 1e-9, "{middle}");
        }
    }

    #[test]
    fn computed_delivery_distribution_matches_a_simulation_of_the_model() {
        // Simulate the model round by round, 10,000 times, and compare the result with the recurrence.
        let model = Model { members: 20, loss: 0.1, failure: 0.0, multicast: false, rounds: 2 };
        let mut random = Random::new(3, 0x5243, 0);
        let mut counts = super::super::counts::Histogram::new(21);

        for _ in 0..10_000 {
            let mut remaining = [0; 20];
            remaining[0] = 3;
            while remaining.iter().any(|remaining| *remaining > 1) {
                let senders: Vec<usize> = (0..20).filter(|member| remaining[*member] > 1).collect();
                for sender in senders {
                    remaining[sender] -= 1;
                    let target = (sender + 1 + random.position(19)) % 20;
                    if remaining[target] == 0 && !random.chance(100_000) {
                        remaining[target] = 3;
                    }
                }
            }
            counts.add(remaining.iter().filter(|remaining| **remaining > 0).count());
        }

        let fit = counts.compare(&model.distribution());
        assert!(fit.holds(), "{fit:?}");
    }
}
