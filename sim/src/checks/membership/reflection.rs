//! CM17: an attacker who spoofs a source address cannot make the members flood that address.

use core::net::SocketAddr;

use bruit_core::sorted::SortedMap;
use bruit_core::wire::{Kind, describe};

use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::Fate;

/// Checks that members send no more bytes to a spoofed address than they received from it (CM17). A datagram
/// that the network duplicates counts twice.
///
/// A Join from the address lifts the limit, because it proves that the sender receives traffic there.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reflection {
    /// For each spoofed address, the bytes received from it minus the bytes sent to it.
    allowance: SortedMap<SocketAddr, u64>,
}

impl Check<CheckContext<'_>> for Reflection {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Forged { from, bytes, fate, .. } => {
                let copies = if let Fate::Carried { copies, .. } = fate { u64::from(copies) } else { 0 };
                let is_join =
                    describe(bytes).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::Join));
                let allowance = self.allowance.entry(from).or_default();
                *allowance =
                    if is_join { u64::MAX } else { allowance.saturating_add(bytes.len() as u64 * copies) };
            }
            Happening::Sent { from, to, bytes, .. } => {
                let Some(allowance) = self.allowance.get_mut(&to).filter(|allowance| **allowance < u64::MAX)
                else {
                    return Ok(());
                };

                cx.count_evaluation();
                let Some(remaining) = allowance.checked_sub(bytes.len() as u64) else {
                    let text = format!(
                        "traffic amplification: sent {} bytes to {to}, whose remaining allowance is \
                         {allowance}",
                        bytes.len()
                    );
                    return cx.fail(from, text);
                };
                *allowance = remaining;
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn traffic_amplification_is_detected() {
        let mut history = Fixture::new(2, "CM17");
        history.sends(1, &[0; 500]).assert_passes();
        history.is_spoofed(0, &[0; 100]).sends(1, &[0; 60]).sends(1, &[0; 40]).assert_passes();
        history.sends(1, b"?").assert_violation("sent 1 bytes to");
    }
}
