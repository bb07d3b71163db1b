//! CM17: an attacker who spoofs a source address cannot make the members flood that address.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use bruit_core::wire::{Kind, describe};

use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::Fate;

/// CM17: an address that somebody only claims gets at most as many bytes as came in its name, and a datagram that
/// the network copies comes twice.
///
/// Once a Join came from there, somebody has read what was sent there, and the address is a real one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reflection {
    /// For each claimed address the bytes that came in its name, less those that went there.
    left: BTreeMap<SocketAddr, u64>,
}

impl Check<CheckContext<'_>> for Reflection {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Forged { from, bytes, fate, .. } => {
                let copies = if let Fate::Carried { copies, .. } = fate { u64::from(copies) } else { 0 };
                let is_join =
                    |bytes| describe(bytes).is_ok_and(|it| it.kinds().any(|kind| kind == Kind::Join));
                let left = self.left.entry(from).or_default();
                *left =
                    if is_join(bytes) { u64::MAX } else { left.saturating_add(bytes.len() as u64 * copies) };
                Ok(())
            }
            Happening::Sent { from, to, bytes, .. } => {
                let Some(left) = self.left.get_mut(&to).filter(|left| **left < u64::MAX) else {
                    return Ok(());
                };
                scene.judges();
                let Some(rest) = left.checked_sub(bytes.len() as u64) else {
                    let text = format!(
                        "traffic amplification: sent {} bytes to {to}, whose remaining allowance is \
                         {left}",
                        bytes.len()
                    );
                    return Err(scene.violation(from, text));
                };
                *left = rest;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::fixture::Fixture;

    #[test]
    fn more_bytes_to_a_claimed_address_than_came_from_it_are_found() {
        let mut history = Fixture::new(2, "CM17");
        history.sends(1, &[0; 500]).is_silent();
        history.is_spoken_for(0, &[0; 100]).sends(1, &[0; 60]).sends(1, &[0; 40]).is_silent();
        history.sends(1, b"?").fires("sent 1 bytes to");
    }
}
