//! The size limit of datagrams, which several checks enforce.

use bruit_core::limits::MTU_MAX;
use bruit_core::{Config, Kind, wire};

/// Returns the most bytes that this unencrypted datagram may have. Only a frame of a channel, alone or with its
/// padding, may exceed the setting (rule J12).
pub(super) fn limit_for(bytes: &[u8], config: &Config) -> usize {
    let is_frame = || {
        let kinds = wire::describe(bytes).map(|datagram| datagram.kinds().collect::<Vec<_>>());
        matches!(kinds.as_deref(), Ok([Kind::ChannelFrame] | [Kind::ChannelFrame, Kind::Padding]))
    };
    if bytes.len() > config.mtu.into() && is_frame() { MTU_MAX.into() } else { config.mtu.into() }
}
