//! CF2: encryption keys appear only in key files (rule F7).

use bruit_core::wire::{Kind, describe};

use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that encryption keys never leak (CF2). No datagram or serialised node may contain an aligned 8-byte
/// chunk of a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Secret {
    /// The aligned 8-byte chunks of all keys.
    key_chunks: Vec<u64>,
    /// For each byte value, whether any chunk starts with it.
    starts_chunk: Vec<bool>,
}

impl Secret {
    fn appears_in(&self, bytes: &[u8]) -> bool {
        let is_key_chunk = |window: &[u8; 8]| self.key_chunks.contains(&u64::from_le_bytes(*window));
        let may_begin = |offset: &usize| self.starts_chunk.get(usize::from(bytes[*offset])) == Some(&true);
        (0..bytes.len())
            .filter(may_begin)
            .any(|offset| bytes[offset..].first_chunk().is_some_and(is_key_chunk))
    }
}

fn contains_new_key(datagram: &[u8]) -> bool {
    describe(datagram).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::NewKey))
}

impl Check<CheckContext<'_>> for Secret {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let (from, bytes) = match *event {
            Happening::Encrypted { from, bytes, keys } => {
                if self.key_chunks.len() < 4 * keys.len() {
                    let key_chunks = keys.iter().flat_map(|key| key.as_chunks::<8>().0);
                    self.key_chunks = key_chunks.map(|chunk| u64::from_le_bytes(*chunk)).collect();
                    let starts_chunk =
                        |byte| self.key_chunks.iter().any(|chunk| chunk.to_le_bytes()[0] == byte);
                    self.starts_chunk = (0..=u8::MAX).map(starts_chunk).collect();
                }
                (from, bytes)
            }
            // A NewKey message contains a key by design, and is encrypted before it reaches the network.
            Happening::Sent { from, bytes, .. }
                if !self.key_chunks.is_empty() && !contains_new_key(bytes) =>
            {
                (from, bytes)
            }
            _ => return Ok(()),
        };

        cx.count_evaluation();
        if self.appears_in(bytes) {
            return cx.fail(from, "an encryption key appears in a datagram");
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if self.key_chunks.is_empty() {
            return Ok(());
        }

        for index in (0..cx.nodes.len()).map(crate::base::Index::new) {
            let Some(node) = cx.node(index) else { continue };
            cx.count_evaluation();
            if self.appears_in(&node.to_bytes()) {
                return cx.fail(index, "an encryption key appears in the serialised node");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::NodeId;

    use crate::base::Index;
    use crate::checks::tests::fixture::Fixture;
    use crate::kernel::Happening;
    use crate::network::forge;

    /// Returns a history in which a process sends part of its key. The key consists of the bytes 10 to 41.
    fn sends(part: core::ops::Range<u8>) -> Fixture {
        let keys = [core::array::from_fn(|byte| 10 + u8::try_from(byte).expect("a key has 32 bytes"))];
        let bytes = forge::raw(&forge::header("fixture", NodeId(1), NodeId(2)), &part.collect::<Vec<u8>>());
        let mut fixture = Fixture::new(2, "CF2");
        fixture.observes(&Happening::Encrypted { from: Index(0), bytes: &bytes, keys: &keys });
        fixture
    }

    #[test]
    fn key_fragment_in_a_datagram_is_detected() {
        sends(17..27).assert_violation("in a datagram");
    }

    #[test]
    fn datagram_without_key_bytes_is_accepted() {
        sends(50..99).ends().assert_passes();
    }
}
