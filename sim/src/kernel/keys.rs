//! The key files of processes. In an encrypted cluster the checks see what the members say: each datagram is opened for them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bruit_core::{Key, Keyring, Time};

use crate::base::{Index, Purpose, Random};

/// The number of keys that a run begins with. Each rotation makes another one.
const KEYS: u64 = 4;
/// The wall clock at the start of each run, in seconds since 1970.
const START: u64 = 1_772_649_000;

/// The wall clock of all processes.
pub(crate) fn calendar(now: Time) -> u64 {
    START + now.since(Time::ZERO).as_secs()
}

/// The key files of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    /// The key files that were written for one process, or that it has changed.
    pub(super) own: BTreeMap<Index, String>,
    /// The key file of all others, if they have one.
    pub(super) common: Option<String>,
    /// Every key of the run, once there is a key file.
    pub(super) all: Option<Keyring>,
    /// The bytes of these keys.
    pub(super) secrets: Vec<[u8; 32]>,
}

impl Keys {
    pub(super) fn file(&self, node: Index) -> Option<&String> {
        self.own.get(&node).or(self.common.as_ref())
    }

    pub(super) fn of(&self, node: Index, now: Time) -> Option<Keyring> {
        let keyring: Keyring = self.file(node)?.parse().expect("a key file has one to five lines");
        Some(keyring.read_at(calendar(now)))
    }

    /// Makes the keys of the run, which follow from its seed.
    pub(super) fn begin(&mut self, seed: u64) {
        if self.all.is_none() {
            (0..KEYS).for_each(|_| drop(self.make(seed)));
        }
    }

    /// Makes the next key of the run.
    pub(super) fn make(&mut self, seed: u64) -> Key {
        // The streams from 100 on draw the key files of plans.
        let number = self.secrets.len() as u64;
        let secret = Random::of(seed, Purpose::Keys, number + if number < KEYS { 0 } else { 1_000 }).seed();
        let key = Key::new(secret).expect("it has an id");
        self.secrets.push(secret);
        let (made, all) = (Keyring::of(key.clone()), self.all.take());
        self.all = Some(all.map_or_else(|| made.clone(), |all| all.and(&made)));
        key
    }

    /// A key file with these keys of the run.
    pub(super) fn text(&self, numbers: &[u8], unsealed: bool) -> String {
        let key = |number: &u8| Key::new(self.secrets[usize::from(*number)]).expect("it has an id");
        let mut lines: Vec<String> = numbers.iter().map(|number| key(number).reveal()).collect();
        lines.extend(unsealed.then(|| "unsealed".to_owned()));
        lines.join("\n")
    }

    /// A datagram as an unencrypted cluster would have sent it. One that was damaged stays as it is.
    pub(super) fn readable<'a>(&self, datagram: &'a [u8]) -> Cow<'a, [u8]> {
        let opened = self.all.as_ref().and_then(|all| all.open(datagram).ok());
        opened.map_or(Cow::Borrowed(datagram), Cow::Owned)
    }
}
