//! Fuzzes the decoder with arbitrary bytes.

use bruit_core::wire::{self, Alive, DecodeError, Header, Message, Record, Swim, cluster_tag};
use bruit_core::{Incarnation, NodeId};

/// Runs the fuzz target `wire`. Decodes arbitrary bytes, once as a datagram and once as the messages of a
/// valid envelope. Every decoded message and record must survive an encode-decode round trip unchanged.
///
/// # Panics
/// A decoded message or record differs after encoding and decoding it again.
pub fn wire(bytes: &[u8]) {
    read(bytes);
    read(&wire::compose(&header(), bytes));
}

fn header() -> Header {
    Header {
        cluster: cluster_tag("fuzz"),
        sender: NodeId(2),
        incarnation: Incarnation::first(1),
        boot: 7,
        receiver: NodeId(1),
        sequence: 1,
    }
}

fn read(bytes: &[u8]) {
    let Ok(described) = wire::describe(bytes) else { return };
    assert!(!described.to_string().is_empty(), "a datagram that can be decoded has a description");

    let datagram = match wire::open(bytes, described.header.cluster) {
        Ok(datagram) => datagram,
        // Only the header of an encrypted datagram can be described.
        Err(DecodeError::Sealed) => return,
        Err(error) => panic!("a datagram that can be described can be opened: {error}"),
    };

    for message in datagram.messages.map_while(Result::ok) {
        round_trip(&message);
        if let Message::Swim(Swim::Alive(Alive(record))) = message {
            fields_round_trip(record);
        }
    }
}

fn round_trip(message: &Message<'_>) {
    if matches!(message, Message::Unknown { .. }) {
        return;
    }

    let mut encoded = Vec::new();
    message.encode(&mut encoded);
    let bytes = wire::compose(&header(), &encoded);
    let datagram = wire::open(&bytes, cluster_tag("fuzz")).expect("a composed envelope is valid");
    let decoded: Vec<_> = datagram.messages.collect();
    assert_eq!(decoded, [Ok(*message)], "encoding and decoding give the same message");
}

fn fields_round_trip(record: Record<'_>) {
    let fields = record.fields();
    let encoded = fields.encode();
    let mut message = vec![6];
    let len = u16::try_from(encoded.len()).expect("a record is bounded");
    message.extend(len.to_le_bytes());
    message.extend(&encoded);

    let bytes = wire::compose(&header(), &message);
    let datagram = wire::open(&bytes, cluster_tag("fuzz")).expect("a composed envelope is valid");
    for message in datagram.messages {
        let Ok(Message::Swim(Swim::Alive(Alive(record)))) = message else {
            panic!("the fields of a record encode to a record")
        };
        assert_eq!(record.fields(), fields, "a record reads back as its fields");
    }
}
