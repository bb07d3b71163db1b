//! The bodies of the fuzz targets. Their choices are read from a byte slice instead of drawn from a seed.
//!
//! Each body takes any bytes, and panics if and only if a promise is broken. A fuzz target is therefore three lines long, and
//! each input that has failed can be replayed by an ordinary test.

mod arguments;
mod broadcast;
mod choices;
mod cluster;
mod commands;
mod election;
mod group;
mod kv;
mod locks;
mod node;
mod peer;
mod quorum;
mod slots;
mod store;
mod voters;
mod wire;

pub use broadcast::broadcast;
pub use cluster::cluster;
pub use commands::commands;
pub use election::election;
pub use kv::kv;
pub use locks::locks;
pub use node::node;
pub use peer::peer;
pub use quorum::quorum;
pub use slots::slots;
pub use store::store;
pub use wire::wire;

/// The key of nodes that are fuzzed with encryption. Random bytes never pass the tag, so what arrives is sealed with it.
fn keyring(unsealed: bool) -> bruit_core::Keyring {
    let key = bruit_core::Key::new([7; 32]).expect("it has an id");
    let text = if unsealed { key.reveal() + "\nunsealed" } else { key.reveal() };
    text.parse().expect("it is a key file")
}

/// Encodes a message with a valid length field and an arbitrary body.
fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    let len = u16::try_from(body.len()).expect("a body is shorter than 64 KiB");
    [&[tag][..], &len.to_le_bytes(), body].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Random;

    /// Inputs of random bytes and random lengths up to `most`.
    fn inputs(count: u64, most: usize) -> impl Iterator<Item = Vec<u8>> {
        (0..count).map(move |number| {
            let mut random = Random::new(number, 77, 0);
            let len = random.position(most);
            (0..len).map(|_| u8::try_from(random.below(256)).expect("a byte")).collect()
        })
    }

    #[test]
    fn wire_holds_on_random_bytes() {
        inputs(2_000, 600).for_each(|bytes| wire(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn node_holds_on_random_bytes() {
        inputs(100, 20_000).for_each(|bytes| node(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn broadcast_holds_on_random_bytes() {
        inputs(300, 3_000).for_each(|bytes| broadcast(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn store_holds_on_random_bytes() {
        inputs(300, 3_000).for_each(|bytes| store(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn kv_holds_on_random_bytes() {
        inputs(300, 3_000).for_each(|bytes| kv(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn quorum_holds_on_random_bytes() {
        inputs(500, 2_000).for_each(|bytes| quorum(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn election_holds_on_random_bytes() {
        inputs(300, 1_000).for_each(|bytes| election(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn locks_hold_on_random_bytes() {
        inputs(300, 1_000).for_each(|bytes| locks(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn cluster_holds_on_random_bytes() {
        inputs(60, 600).for_each(|bytes| cluster(&bytes));
    }

    #[test]
    #[ignore = "long"]
    fn commands_hold_on_random_bytes() {
        inputs(300, 400).for_each(|bytes| commands(&bytes));
    }

    #[test]
    fn empty_inputs_are_inputs() {
        wire(&[]);
        node(&[]);
        broadcast(&[]);
        cluster(&[]);
    }
}
