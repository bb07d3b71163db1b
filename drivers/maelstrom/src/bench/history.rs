//! The history of a run: the operations of the clients and their results, in order, for the checkers.

use bruit_core::Time;

/// An upper bound for element values, which limits the size of the bit set. No run reaches it.
const ELEMENTS_MAX: u32 = 1 << 24;

/// A point of the history: the invocation or the completion of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    /// The position in the history. Invocations and completions share one sequence.
    pub(super) index: usize,
    /// The virtual time of the invocation or completion.
    pub(super) time: Time,
}

/// A bit set of elements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Elements(Vec<u64>);

impl Elements {
    /// Inserts an element. Returns false if it was already present.
    pub(super) fn insert(&mut self, element: u64) -> bool {
        let (word, bit) = Self::word_and_mask(element);
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }

        let is_new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        is_new
    }

    pub(super) fn contains(&self, element: u64) -> bool {
        let (word, bit) = Self::word_and_mask(element);
        self.0.get(word).is_some_and(|bits| bits & bit != 0)
    }

    /// Returns the smallest element that is in `self` but not in `other`.
    pub(super) fn first_missing_from(&self, other: &Self) -> Option<u64> {
        let words = self.0.iter().zip(other.0.iter().copied().chain(std::iter::repeat(0)));
        (0_u64..).zip(words).find_map(|(word, (bits, other))| {
            let difference = bits & !other;
            (difference != 0).then(|| word * 64 + u64::from(difference.trailing_zeros()))
        })
    }

    fn word_and_mask(element: u64) -> (usize, u64) {
        (usize::try_from(element / 64).expect("elements are counted from 0"), 1 << (element % 64))
    }
}

/// An element that a client broadcast.
#[derive(Clone, Copy, Debug)]
pub(super) struct Add {
    pub(super) element: u64,
    pub(super) invoked: Moment,
    /// The acknowledgement, if there was one.
    pub(super) ok: Option<Moment>,
}

/// A completed read.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) node: usize,
    pub(super) invoked: Moment,
    pub(super) ok: Moment,
    /// Whether this is the node's final read, made after the cluster has had time to recover from partitions.
    pub(super) is_final: bool,
    pub(super) elements: Elements,
    /// The first element that the response contained twice.
    pub(super) duplicate: Option<u64>,
    /// The first value in the response that is not a valid element.
    pub(super) invalid_value: Option<String>,
}

impl Read {
    /// Parses the JSON array in a read response.
    pub(super) fn new(node: usize, invoked: Moment, ok: Moment, is_final: bool, array: &str) -> Self {
        let mut read = Self {
            node,
            invoked,
            ok,
            is_final,
            elements: Elements::default(),
            duplicate: None,
            invalid_value: None,
        };

        match serde_json::from_str::<Vec<u32>>(array) {
            Ok(values) => {
                for value in values {
                    read.add(value);
                }
            }
            Err(_) => read.add_untyped(array),
        }
        read
    }

    fn add(&mut self, element: u32) {
        if element >= ELEMENTS_MAX {
            self.invalid_value.get_or_insert_with(|| element.to_string());
        } else if !self.elements.insert(element.into()) {
            self.duplicate.get_or_insert(element.into());
        }
    }

    fn add_untyped(&mut self, array: &str) {
        let Ok(values) = serde_json::from_str::<Vec<serde_json::Value>>(array) else {
            self.invalid_value = Some(array.to_owned());
            return;
        };

        for value in values {
            match value.as_u64().and_then(|value| u32::try_from(value).ok()) {
                Some(element) => self.add(element),
                None => drop(self.invalid_value.get_or_insert_with(|| value.to_string())),
            }
        }
    }
}

/// A number that a client has added to the counter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delta {
    pub(super) number: i64,
    pub(super) is_ok: bool,
}

/// The result of reading the counter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Total {
    pub(super) node: usize,
    /// `None` if the response was not an integer.
    pub(super) value: Option<i64>,
    pub(super) is_final: bool,
}

/// All operations of the clients.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    last_moment_index: usize,
    /// The broadcasts, in the order of their invocation.
    pub(super) adds: Vec<Add>,
    /// The completed reads, in the order of their completion.
    pub(super) reads: Vec<Read>,
    /// The additions to the counter.
    pub(super) deltas: Vec<Delta>,
    /// The reads of the counter.
    pub(super) totals: Vec<Total>,
    /// The responses to `generate`.
    pub(super) ids: Vec<String>,
    /// The incorrect responses to `echo`.
    pub(super) wrong_echoes: Vec<String>,
    pub(super) invoked: usize,
    pub(super) ok: usize,
    /// Descriptions of the requests with a missing or incorrect response.
    pub(super) errors: Vec<String>,
}

impl History {
    /// Allocates the next position in the history.
    pub(super) const fn moment(&mut self, time: Time) -> Moment {
        self.last_moment_index += 1;
        Moment { index: self.last_moment_index, time }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_difference_returns_smallest_element() {
        let build = |elements: &[u64]| {
            let mut set = Elements::default();
            for element in elements {
                assert!(set.insert(*element));
            }
            set
        };

        assert_eq!(build(&[3, 64, 200]).first_missing_from(&build(&[3, 200])), Some(64));
        assert_eq!(build(&[3, 200]).first_missing_from(&build(&[3])), Some(200));
        assert_eq!(build(&[3]).first_missing_from(&build(&[3, 200])), None);
        assert!(!build(&[5]).insert(5));
        assert!(build(&[5]).contains(5) && !build(&[5]).contains(500));
    }

    #[test]
    fn read_detects_duplicates_and_invalid_values() {
        let at = Moment { index: 0, time: Time::ZERO };
        let build = |array| Read::new(0, at, at, false, array);
        let read = build("[3,4,3,\"x\",1.5]");
        assert_eq!((read.duplicate, read.invalid_value.as_deref()), (Some(3), Some("\"x\"")));
        assert!(read.elements.contains(4));
        assert_eq!(build("[1,2]").invalid_value, None);
        assert!(build("{}").invalid_value.is_some() && build("[-1]").invalid_value.is_some());
    }
}
