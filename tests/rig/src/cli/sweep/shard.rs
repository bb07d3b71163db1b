//! Splits the seeds of a sweep between several hosts.

use core::ops::Range;
use core::str::FromStr;

/// One part of a sweep's seed range: part `number` of `count`, numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shard {
    number: u64,
    count: u64,
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(k, n)| Some((k.parse().ok()?, n.parse().ok()?)));
        match parts {
            Some((number, count)) if (1..=count).contains(&number) => Ok(Self { number, count }),
            _ => Err(format!("`{text}` is not a shard; use for example 1/8 for the first of eight")),
        }
    }
}

impl Shard {
    /// Returns the seeds of this part of the sweep. They are consecutive, so concatenating the outputs of all
    /// parts keeps the seeds in order.
    pub(super) fn of(self, seeds: &Range<u64>) -> Range<u64> {
        let len = u128::from(seeds.end - seeds.start);
        let boundary = |number: u64| {
            let before = len * u128::from(number) / u128::from(self.count);
            seeds.start + u64::try_from(before).expect("the offset is within the range")
        };
        boundary(self.number - 1)..boundary(self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_seed_belongs_to_exactly_one_part_of_a_split_sweep() {
        for (seeds, count) in [(0..10, 3), (5..8, 8), (0..u64::MAX, 7), (7..8, 1)] {
            let parts = (1..=count).map(|number| Shard { number, count }.of(&seeds));
            let end = parts.fold(seeds.start, |start, part| {
                assert_eq!(part.start, start);
                part.end
            });
            assert_eq!(end, seeds.end);
        }
    }

    #[test]
    fn shard_option_is_parsed_as_part_number_and_part_count() {
        assert_eq!("2/3".parse(), Ok(Shard { number: 2, count: 3 }));
        for text in ["0/3", "4/3", "1/0", "1", "a/b", ""] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}
