//! CS8: every datagram from a node can be decoded, is in canonical form, and fits the MTU.

use bruit_core::wire::{self, Message};

use crate::checks::context::CheckContext;
use crate::checks::mtu;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// Checks that every sent datagram can be decoded, and encodes to the same bytes again (CS8).
#[derive(Clone, Debug, Default)]
pub(crate) struct Codec {
    messages: Vec<u8>,
}

impl Codec {
    fn round_trip(&mut self, bytes: &[u8]) -> Result<(), String> {
        let header = wire::describe(bytes).map_err(|error| error.to_string())?.header;
        let mut datagram = wire::open(bytes, header.cluster).map_err(|error| error.to_string())?;

        self.messages.clear();
        while let Some(message) = datagram.messages.next_whole() {
            match message {
                Ok(Message::Unknown { tag }) => {
                    return Err(format!("sent a message with unknown tag {tag}"));
                }
                Ok(message) => message.encode(&mut self.messages),
                Err(error) => return Err(format!("sent a message that cannot be decoded: {error}")),
            }
        }

        if wire::compose(&header, &self.messages) == bytes {
            return Ok(());
        }
        Err("encoding the decoded datagram gives different bytes".to_owned())
    }
}

impl Check<CheckContext<'_>> for Codec {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Sent { from, port: BRUIT_PORT, bytes, .. } = event else { return Ok(()) };
        let Some(node) = cx.node(*from) else { return Ok(()) };
        cx.count_evaluation();

        let mtu = mtu::limit_for(bytes, node.config());
        if bytes.len() > mtu {
            let text = format!("sent a datagram of {} bytes, above its mtu of {mtu}", bytes.len());
            return cx.fail(*from, text);
        }
        self.round_trip(bytes).map_err(|text| cx.violation(*from, text))
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::NodeId;
    use bruit_core::wire::Nack;

    use crate::checks::tests::fixture::{Fixture, datagram};
    use crate::network::forge;

    #[test]
    fn malformed_unknown_or_oversized_datagram_is_detected() {
        Fixture::new(2, "CS8").sends(0, b"no datagram").assert_violation("");
        let header = forge::header("fixture", NodeId(1), NodeId(2));
        Fixture::new(2, "CS8")
            .sends(0, &forge::raw(&header, &[250, 0, 0]))
            .assert_violation("unknown tag 250");
        Fixture::new(2, "CS8").sends(0, &[0; 1_401]).assert_violation("above its mtu");
    }

    #[test]
    fn valid_datagram_is_accepted() {
        Fixture::new(2, "CS8").sends(0, &datagram(1, 2, Nack { seq: 7 })).assert_passes();
    }
}
