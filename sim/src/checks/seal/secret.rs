//! CF2: keys stand in key files and nowhere else (rule F7).

use bruit_core::wire::{Kind, describe};

use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CF2: no quarter of a key stands in a datagram, be it encrypted or not, nor in a serialised node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Secret {
    /// The quarters of all keys.
    quarters: Vec<u64>,
    /// For each byte whether a quarter begins with it.
    begins: Vec<bool>,
}

impl Secret {
    fn is_in(&self, bytes: &[u8]) -> bool {
        let is_quarter = |window: &[u8; 8]| self.quarters.contains(&u64::from_le_bytes(*window));
        let may_begin = |at: &usize| self.begins.get(usize::from(bytes[*at])) == Some(&true);
        (0..bytes.len()).filter(may_begin).any(|at| bytes[at..].first_chunk().is_some_and(is_quarter))
    }
}

fn passes_key(datagram: &[u8]) -> bool {
    describe(datagram).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::NewKey))
}

impl Check<CheckContext<'_>> for Secret {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let (from, bytes) = match *happening {
            Happening::Encrypted { from, bytes, keys } => {
                if self.quarters.len() < 4 * keys.len() {
                    let quarters = keys.iter().flat_map(|key| key.as_chunks::<8>().0);
                    self.quarters = quarters.map(|quarter| u64::from_le_bytes(*quarter)).collect();
                    let begins = |byte| self.quarters.iter().any(|quarter| quarter.to_le_bytes()[0] == byte);
                    self.begins = (0..=u8::MAX).map(begins).collect();
                }
                (from, bytes)
            }
            // The message that passes a key on is encrypted.
            Happening::Sent { from, bytes, .. } if !self.quarters.is_empty() && !passes_key(bytes) => {
                (from, bytes)
            }
            _ => return Ok(()),
        };
        scene.judges();
        if self.is_in(bytes) {
            return Err(scene.violation(from, "an encryption key appears in a datagram"));
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if self.quarters.is_empty() {
            return Ok(());
        }
        for index in (0..scene.nodes.len()).map(crate::base::Index::new) {
            let Some(node) = scene.node(index) else { continue };
            scene.judges();
            if self.is_in(&node.to_bytes()) {
                return Err(scene.violation(index, "an encryption key appears in the serialised node"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::NodeId;

    use crate::base::Index;
    use crate::checks::fixture::Fixture;
    use crate::kernel::Happening;
    use crate::network::forge;

    /// A process sends a datagram with these bytes of the key `10, 11, …, 41`.
    fn sends(part: core::ops::Range<u8>) -> Fixture {
        let keys = [core::array::from_fn(|byte| 10 + u8::try_from(byte).expect("32 bytes"))];
        let bytes = forge::raw(&forge::header("fixture", NodeId(1), NodeId(2)), &part.collect::<Vec<u8>>());
        let mut fixture = Fixture::new(2, "CF2");
        fixture.sees(&Happening::Encrypted { from: Index(0), bytes: &bytes, keys: &keys });
        fixture
    }

    #[test]
    fn a_quarter_of_a_key_in_a_datagram_is_found() {
        sends(17..27).fires("in a datagram");
    }

    #[test]
    fn other_bytes_are_fine() {
        sends(50..99).ends().is_silent();
    }
}
