//! Forged datagrams for tests, for example to imitate another bruit version, an impostor or a replay attack.
//!
//! This module builds the datagram envelope from the documented wire format, without using the encoder of
//! `bruit-core`.

use bruit_core::wire::{Candidacy, Header, Join, Message, Record, RecordFields, Swim, cluster_tag, open};
use bruit_core::{Action, Event, Incarnation, Node, NodeId, Rank, Time, virtual_addr};

/// Returns a datagram header for the first boot of `sender`.
#[must_use]
pub fn header(cluster: &str, sender: NodeId, receiver: NodeId) -> Header {
    let cluster = cluster_tag(cluster);
    Header { cluster, sender, incarnation: Incarnation::first(1), boot: sender.0, receiver, sequence: 0 }
}

/// Returns the fields of a member record, which you can modify before encoding. The address is
/// `virtual_addr(id)`, the boot number equals the id, and the name is empty.
#[must_use]
pub fn record(id: u64, incarnation: Incarnation) -> RecordFields<'static> {
    RecordFields {
        id: NodeId(id),
        incarnation,
        rank: Rank { seniority: incarnation.epoch, draws: 0, boot: id },
        shared: 0,
        roster: 0,
        candidacy: Candidacy::default(),
        gives_up_vote: false,
        protocol: (1, 1),
        addr: virtual_addr(id),
        name: "",
        zone: "",
        meta: &[],
        tags: &[],
    }
}

/// Makes a forged process join through `node`, and completes the address validation. The node then treats the
/// process as a member at `virtual_addr(id)`, and trusts its reports about other members.
///
/// # Panics
/// Panics if the node is not running, or belongs to a different cluster.
pub fn introduce(node: &mut Node, cluster: &str, id: NodeId, now: Time) {
    let record = record(id.0, Incarnation::first(1)).encode();
    let record = Record::read(&record).expect("the record was just encoded");

    let join = |node: &mut Node, cookie| {
        let join = Join { cookie, cluster, record };
        let bytes = datagram(&header(cluster, id, NodeId::NOBODY), &[join.into()]);
        node.handle(Event::Datagram { from: virtual_addr(id.0), bytes: &bytes }, now)
    };
    let echo = |action: &Action<'_>| {
        let Action::Send { bytes, .. } = action else { return None };
        open(bytes, cluster_tag(cluster)).ok()?.messages.find_map(|message| match message {
            Ok(Message::Swim(Swim::JoinEcho(echo))) => Some(echo.cookie),
            _ => None,
        })
    };

    let cookie =
        join(node, 0).iter().find_map(echo).expect("the node responds to a first Join with a cookie");
    drop(join(node, cookie));
}

/// Builds a datagram that contains these messages.
#[must_use]
pub fn datagram(header: &Header, messages: &[Message<'_>]) -> Vec<u8> {
    let mut body = Vec::new();
    for message in messages {
        message.encode(&mut body);
    }
    raw(header, &body)
}

/// Builds a datagram with arbitrary bytes as its body.
#[must_use]
pub fn raw(header: &Header, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![1, 0, 0, 0, 0, 0, 0, 0];
    bytes.extend(header.cluster.to_le_bytes());
    bytes.extend(header.sender.0.to_le_bytes());
    bytes.extend(header.incarnation.epoch.to_le_bytes());
    bytes.extend(header.incarnation.counter.to_le_bytes());
    bytes.extend(header.boot.to_le_bytes());
    bytes.extend(header.receiver.0.to_le_bytes());
    bytes.extend(header.sequence.to_le_bytes());
    bytes.extend(body);

    let checksum = crc32c(&bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}

/// CRC-32C, computed bit by bit.
fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| crc >> 1 ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::wire::{Kind, Nack, describe};

    #[test]
    fn core_decodes_a_forged_datagram() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let header = header("forge", NodeId(3), NodeId(4));
        let bytes = datagram(&header, &[Nack { seq: 7 }.into()]);
        let read = describe(&bytes).expect("the envelope is valid");
        assert_eq!(read.header, header);
        assert_eq!(read.kinds().collect::<Vec<_>>(), [Kind::Nack]);
    }
}
