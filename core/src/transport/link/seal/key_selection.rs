//! Pure rules that select the key for an outbound datagram. Each pair of members uses a key that both have,
//! so members can receive a new key in any order (rule F3).

use core::ops::Range;

use crate::api::keyring::KeyEntry;
use crate::base::key_id::KeyId;
use crate::wire::KeyIds;

/// The information about a receiver that is needed to encrypt a datagram for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receiver {
    /// The receiver's boot number, or 0 if unknown.
    pub(crate) boot: u64,
    /// The keys that the receiver accepts, or `None` if its record is unknown.
    pub(crate) accepted_keys: Option<KeyIds>,
    pub(crate) is_live: bool,
    /// Whether `accepted_keys` is reliable: the receiver is responding, and its stored record comes from its
    /// current process.
    pub(crate) is_responsive: bool,
}

impl Receiver {
    /// A multicast group or an unknown receiver.
    pub(crate) const UNKNOWN: Self =
        Self { boot: 0, accepted_keys: None, is_live: false, is_responsive: false };
}

/// Returns the index of the first local key that the receiver also has. Without a shared key, returns the
/// index of the `unsealed` entry if both sides accept plaintext.
pub(super) fn first_shared(local_keys: &[KeyEntry], accepted: &KeyIds) -> Option<usize> {
    let find = |sealed: bool| {
        let is_shared =
            |entry: &KeyEntry| (entry.id() != KeyId::UNSEALED) == sealed && accepted.contains(entry.id());
        local_keys.iter().position(is_shared)
    };
    find(true).or_else(|| find(false))
}

/// Returns the indexes of the keyring entries to use. The datagram is sent once per entry.
///
/// All entries are used if the receiver is unknown, shares no key or is unresponsive, because its key file
/// may have changed.
pub(super) fn select(local_keys: &[KeyEntry], receiver: &Receiver) -> Range<usize> {
    let accepted = if receiver.is_responsive { receiver.accepted_keys } else { None };
    let index = accepted.and_then(|accepted| first_shared(local_keys, &accepted));
    index.map_or(0..local_keys.len(), |index| index..index + 1)
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    fn local_keys(ids: &[u32]) -> Vec<KeyEntry> {
        let entry = |id: &u32| if *id == 0 { KeyEntry::Unsealed } else { KeyEntry::Locked(KeyId(*id)) };
        ids.iter().map(entry).collect()
    }

    fn selected(ids: &[u32], accepted_keys: &[u32], is_responsive: bool) -> Range<usize> {
        let accepted_keys = Some(KeyIds::new(accepted_keys.iter().copied().map(KeyId)));
        select(&local_keys(ids), &Receiver { boot: 1, accepted_keys, is_live: true, is_responsive })
    }

    #[test]
    fn sender_prefers_the_first_shared_key_to_plaintext() {
        assert_eq!(selected(&[0, 7, 8], &[8, 7, 0], true), 1..2);
        assert_eq!(selected(&[7, 8], &[8], true), 1..2);
        assert_eq!(selected(&[7, 0], &[0], true), 1..2, "the receiver has no key yet");
    }

    #[test]
    fn sender_uses_every_key_if_the_receivers_keys_are_uncertain() {
        assert_eq!(selected(&[7, 0], &[7, 0], false), 0..2, "the receiver is unresponsive");
        assert_eq!(selected(&[7, 8], &[9], true), 0..2, "the receiver shares no key");
        assert_eq!(select(&local_keys(&[7, 0]), &Receiver::UNKNOWN), 0..2);
    }
}
