//! Under which key a datagram leaves: pure rules. No order is needed in which members get a key, because each pair uses the best
//! key that both have (rule F3).

use core::ops::Range;

use crate::api::keyring::Line;
use crate::base::key_id::KeyId;
use crate::wire::KeyIds;

/// What is known of a receiver.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receiver {
    /// The boot number of its process; 0 if that is not known.
    pub(crate) boot: u64,
    /// What its record says that it reads; `None` if there is no record.
    pub(crate) reads: Option<KeyIds>,
    /// Whether the record can be trusted: it is that of the present process, which answers.
    pub(crate) answers: bool,
}

impl Receiver {
    /// A group, or somebody who is not known.
    pub(crate) const UNKNOWN: Self = Self { boot: 0, reads: None, answers: false };
}

/// Returns the first local key that the receiver also has, or else `unsealed` if both accept it.
pub(super) fn shared(own: &[Line], reads: &KeyIds) -> Option<usize> {
    let find = |sealed: bool| {
        let is_shared = |line: &Line| (line.id() != KeyId::UNSEALED) == sealed && reads.contains(line.id());
        own.iter().position(is_shared)
    };
    find(true).or_else(|| find(false))
}

/// The lines under which a datagram leaves, each in a copy of its own. They are all lines if the receiver may read any of them:
/// it is not known, shares none, or does not answer, because its key file has changed since.
pub(super) fn lines(own: &[Line], receiver: &Receiver) -> Range<usize> {
    let reads = receiver.reads.filter(|_| receiver.answers);
    let shared = reads.and_then(|reads| shared(own, &reads));
    shared.map_or(0..own.len(), |place| place..place + 1)
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    fn own(ids: &[u32]) -> Vec<Line> {
        let line = |id: &u32| if *id == 0 { Line::Unsealed } else { Line::Locked(KeyId(*id)) };
        ids.iter().map(line).collect()
    }

    fn chosen(ids: &[u32], reads: &[u32], answers: bool) -> Range<usize> {
        let reads = Some(KeyIds::new(reads.iter().copied().map(KeyId)));
        lines(&own(ids), &Receiver { boot: 1, reads, answers })
    }

    #[test]
    fn two_members_use_the_first_key_that_both_have_and_unsealed_last() {
        assert_eq!(chosen(&[0, 7, 8], &[8, 7, 0], true), 1..2);
        assert_eq!(chosen(&[7, 8], &[8], true), 1..2);
        assert_eq!(chosen(&[7, 0], &[0], true), 1..2, "the receiver has no key yet");
    }

    #[test]
    fn who_may_read_any_key_is_sent_a_copy_under_each() {
        assert_eq!(chosen(&[7, 0], &[7, 0], false), 0..2, "it does not answer");
        assert_eq!(chosen(&[7, 8], &[9], true), 0..2, "it shares none");
        assert_eq!(lines(&own(&[7, 0]), &Receiver::UNKNOWN), 0..2);
    }
}
