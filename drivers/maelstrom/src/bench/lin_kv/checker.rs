//! Decides whether the history of one key is linearizable.
//!
//! This is Wing and Gong's search with Lowe's cache of visited states. It looks for an order of the
//! operations that respects real time, and in which a single register would return the same results.

use std::collections::BTreeSet;

/// The maximum length of a history. The search stores a set of operations in one integer.
pub(super) const OPERATIONS_MAX: usize = u128::BITS as usize;
/// The completion time of a write with an unknown outcome. It may take effect at any later time, or never.
pub(super) const NEVER: u64 = u64::MAX;
/// The number of states at which the search gives up, because its worst case is exponential.
const STATES_MAX: usize = 2_000_000;

/// What an operation observed or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Read(Option<u64>),
    Write(u64),
    Cas {
        from: u64,
        to: u64,
    },
    /// A compare-and-set found a value other than this one.
    Mismatch(u64),
}

impl Effect {
    pub(super) fn is_possible(self, value: Option<u64>) -> bool {
        match self {
            Self::Read(read) => value == read,
            Self::Write(_) => true,
            Self::Cas { from, .. } => value == Some(from),
            Self::Mismatch(from) => value.is_some_and(|value| value != from),
        }
    }

    pub(super) const fn written(self) -> Option<u64> {
        match self {
            Self::Write(to) | Self::Cas { to, .. } => Some(to),
            Self::Read(_) | Self::Mismatch(_) => None,
        }
    }
}

/// An operation, with the logical times of its request and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) effect: Effect,
    pub(super) invoked: u64,
    pub(super) completed: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Linearizable {
    Yes,
    /// No order explains the history up to the response of this operation.
    No(Operation),
    Undecided,
}

pub(super) fn check(history: &[Operation]) -> Linearizable {
    assert!(history.len() <= OPERATIONS_MAX, "the clients switch keys before a history grows too long");
    let mut history = history.to_vec();
    history.sort_by_key(|operation| operation.completed);

    // A state is the set of operations that are already ordered, and the value that they leave.
    let mut stack = vec![(0_u128, None)];
    let mut visited = BTreeSet::new();
    let mut furthest = 0;
    while let Some((ordered, value)) = stack.pop() {
        let first = ordered.trailing_ones() as usize;
        if history.get(first).is_none_or(|operation| operation.completed == NEVER) {
            return Linearizable::Yes;
        }
        if visited.len() >= STATES_MAX {
            return Linearizable::Undecided;
        }

        furthest = furthest.max(first);
        for index in candidates(&history, ordered, value).into_iter().rev() {
            let next = (ordered | 1 << index, history[index].effect.written().or(value));
            if visited.insert(next) {
                stack.push(next);
            }
        }
    }
    Linearizable::No(history[furthest])
}

/// Returns the operations that the search must try next. `history` is sorted by completion.
fn candidates(history: &[Operation], ordered: u128, value: Option<u64>) -> Vec<usize> {
    let earliest_completion = history[ordered.trailing_ones() as usize].completed;
    let mut candidates: Vec<usize> = Vec::new();

    for (index, Operation { effect, invoked, .. }) in history.iter().enumerate() {
        if ordered & 1 << index != 0 || *invoked > earliest_completion || !effect.is_possible(value) {
            continue;
        }

        // An operation that changes nothing cannot obstruct the others, so no alternative is needed.
        if effect.written().is_none() {
            return vec![index];
        }
        // Equal operations are interchangeable, so try only the one that completes first.
        if candidates.iter().all(|&other| history[other].effect != *effect) {
            candidates.push(index);
        }
    }
    candidates
}
