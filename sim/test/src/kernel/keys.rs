//! The key files of processes. The simulator knows all keys, so that it can decrypt datagrams for the checks.

use std::borrow::Cow;

use bruit_core::sorted::SortedMap;
use bruit_core::{Key, Keyring, Time};

use crate::base::{Index, Purpose, Random};

/// The number of keys at the start of a run. Each rotation adds a key.
const INITIAL_KEYS: u64 = 4;
/// The wall clock at the start of each run, in seconds since 1970.
const START_UNIX_SECS: u64 = 1_772_649_000;

/// Returns the wall-clock time for key files, which is the same for all processes.
#[doc(hidden)]
pub fn unix_secs(now: Time) -> u64 {
    START_UNIX_SECS + now.since(Time::ZERO).as_secs()
}

/// The key files of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    /// The key files of individual processes, which take precedence over `common`.
    pub(super) by_process: SortedMap<Index, String>,
    /// The key file of all other processes, if there is one.
    pub(super) common: Option<String>,
    /// All encryption keys of the run, or `None` until the first key file is written.
    pub(super) all: Option<Keyring>,
    /// The secret bytes of each key in `all`.
    pub(super) secrets: Vec<[u8; 32]>,
}

impl Keys {
    pub(super) fn file(&self, node: Index) -> Option<&String> {
        self.by_process.get(&node).or(self.common.as_ref())
    }

    pub(super) fn keyring(&self, node: Index, now: Time) -> Option<Keyring> {
        let keyring: Keyring = self.file(node)?.parse().expect("a key file has one to five lines");
        Some(keyring.read_at(unix_secs(now)))
    }

    /// Derives the initial keys from the seed, unless they already exist.
    pub(super) fn init(&mut self, seed: u64) {
        if self.all.is_none() {
            for _ in 0..INITIAL_KEYS {
                self.generate(seed);
            }
        }
    }

    /// Derives the next key from the seed.
    pub(super) fn generate(&mut self, seed: u64) -> Key {
        // Each key comes from its own numbered random stream. Keys added by rotation use numbers above 1,000,
        // to avoid the plan generator's stream 100.
        let number = self.secrets.len() as u64;
        let secret =
            Random::of(seed, Purpose::Keys, number + if number < INITIAL_KEYS { 0 } else { 1_000 }).seed();
        let key = Key::new(secret).expect("a random secret has a valid key id");

        self.secrets.push(secret);
        let added = Keyring::of(key.clone());
        let all = self.all.take();
        self.all = Some(all.map_or_else(|| added.clone(), |all| all.and(&added)));
        key
    }

    /// Formats a key file that contains the keys with these numbers.
    pub(super) fn format_file(&self, numbers: &[u8], unsealed: bool) -> String {
        let key = |number: &u8| {
            Key::new(self.secrets[usize::from(*number)]).expect("a random secret has a valid key id")
        };
        let mut lines: Vec<String> = numbers.iter().map(|number| key(number).reveal()).collect();
        if unsealed {
            lines.push("unsealed".to_owned());
        }
        lines.join("\n")
    }

    /// Decrypts a datagram. Returns the input unchanged if it cannot be decrypted, for example after
    /// corruption.
    pub(super) fn readable<'a>(&self, datagram: &'a [u8]) -> Cow<'a, [u8]> {
        let opened = self.all.as_ref().and_then(|all| all.open(datagram).ok());
        opened.map_or(Cow::Borrowed(datagram), Cow::Owned)
    }
}
