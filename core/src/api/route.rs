//! The route by which this node reaches a member.

use core::net::SocketAddr;

/// How this node reaches a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub enum Route {
    /// Directly, at the member's advertised address.
    #[default]
    Direct,
    /// At this alternative address, because the advertised address does not respond.
    At(SocketAddr),
    /// Unknown, because the member has not responded to a probe yet. Datagrams go to its advertised address.
    Untried,
    /// Only through other members. The member is alive but does not respond to this node's direct probes.
    ThroughOthers,
}
