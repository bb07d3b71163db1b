//! Recognises the datagrams of the register protocol.

use bruit_core::wire::{Forwarding, Kind, Message, cluster_tag, open};

/// Returns whether a datagram contains register messages, directly or in a forwarding envelope.
pub(in crate::checks) fn has_register_messages(bytes: &[u8], cluster: &str) -> bool {
    // Searching for the tag is much faster than decoding, and rules out most datagrams.
    let Some(tag) = Kind::RegisterBatch.tag().filter(|tag| bytes.contains(tag)) else { return false };
    let Ok(datagram) = open(bytes, cluster_tag(cluster)) else { return false };

    datagram.messages.map_while(Result::ok).any(|message| match message {
        Message::Forwarding(Forwarding::Forward(envelope)) => envelope.message.first() == Some(&tag),
        Message::Forwarding(Forwarding::Forwarded(envelope)) => envelope.message.first() == Some(&tag),
        _ => message.kind() == Kind::RegisterBatch,
    })
}
