//! The size limit of datagrams, which several checks enforce.

use bruit_core::limits::MTU_MAX;
use bruit_core::{Config, Kind, wire};

/// Returns the most bytes that this unencrypted datagram may have.
pub(super) fn limit_for(bytes: &[u8], config: &Config) -> usize {
    if bytes.len() > config.mtu.into() { limit_for_content(bytes, config) } else { config.mtu.into() }
}

/// Returns the most bytes that a datagram with this content may have, in any encoding. Only a frame of a channel,
/// alone or with its padding, may exceed the setting (rule J12).
pub(super) fn limit_for_content(plain: &[u8], config: &Config) -> usize {
    let kinds = wire::describe(plain).map(|datagram| datagram.kinds().collect::<Vec<_>>());
    let is_frame = matches!(kinds.as_deref(), Ok([Kind::ChannelFrame] | [Kind::ChannelFrame, Kind::Padding]));
    if is_frame { MTU_MAX.into() } else { config.mtu.into() }
}
