//! The bodies of the fuzz targets. They read their choices from a byte slice instead of a seeded generator.
//!
//! Each body accepts arbitrary bytes, and panics if and only if a guarantee is violated. A fuzz target is
//! therefore three lines long, and an ordinary test can replay each failing input.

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
mod registers;
mod requests;
mod slots;
mod store;
mod voters;
mod wire;

pub use broadcast::broadcast;
pub use bruit_core::fuzz_path as path;
pub use cluster::cluster;
pub use commands::commands;
pub use election::election;
pub use kv::kv;
pub use locks::locks;
pub use node::node;
pub use peer::peer;
pub use quorum::quorum;
pub use registers::registers;
pub use requests::requests;
pub use slots::slots;
pub use store::store;
pub use wire::wire;

/// Returns the keyring for fuzzing with encryption. Random bytes never pass authentication, so the fuzzer
/// encrypts its datagrams with this key.
fn keyring(unsealed: bool) -> bruit_core::Keyring {
    let key = bruit_core::Key::new([7; 32]).expect("the key is valid");
    let text = if unsealed { key.reveal() + "\nunsealed" } else { key.reveal() };
    text.parse().expect("the key file is valid")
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

    /// Returns `count` random inputs, each shorter than `max` bytes.
    fn inputs(count: u64, max: usize) -> impl Iterator<Item = Vec<u8>> {
        (0..count).map(move |number| {
            let mut random = Random::new(number, 77, 0);
            let len = random.position(max);
            (0..len).map(|_| u8::try_from(random.below(256)).expect("the value is below 256")).collect()
        })
    }

    #[test]
    fn random_inputs_do_not_crash_the_requests_fuzz_target() {
        for bytes in inputs(10, 300) {
            requests(&bytes);
        }
    }

    #[test]
    fn random_inputs_do_not_crash_the_wire_fuzz_target() {
        for bytes in inputs(2_000, 600) {
            wire(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_node_fuzz_target() {
        for bytes in inputs(100, 20_000) {
            node(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_broadcast_fuzz_target() {
        for bytes in inputs(300, 3_000) {
            broadcast(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_store_fuzz_target() {
        for bytes in inputs(300, 3_000) {
            store(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_kv_fuzz_target() {
        for bytes in inputs(300, 3_000) {
            kv(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_quorum_fuzz_target() {
        for bytes in inputs(500, 2_000) {
            quorum(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_election_fuzz_target() {
        for bytes in inputs(300, 1_000) {
            election(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_locks_fuzz_target() {
        for bytes in inputs(300, 1_000) {
            locks(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_cluster_fuzz_target() {
        for bytes in inputs(60, 600) {
            cluster(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_commands_fuzz_target() {
        for bytes in inputs(300, 400) {
            commands(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_the_registers_fuzz_target() {
        for bytes in inputs(300, 400) {
            registers(&bytes);
        }
    }

    #[test]
    #[ignore = "long"]
    fn random_inputs_do_not_crash_a_cluster_that_adds_a_voter() {
        for bytes in inputs(300, 200) {
            peer(&[&[0xc0], &bytes[..]].concat());
            for slot in [14, 15] {
                slots(&[&[0x92, slot], &bytes[..bytes.len().min(8)]].concat());
            }
        }
    }

    #[test]
    fn random_inputs_do_not_crash_the_path_fuzz_target() {
        for bytes in inputs(100, 3_000) {
            path(&bytes);
        }
    }

    #[test]
    fn fuzz_targets_accept_empty_input() {
        wire(&[]);
        node(&[]);
        broadcast(&[]);
        cluster(&[]);
    }
}
