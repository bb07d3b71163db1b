//! The driver's counters, and the status of a running node.

use std::net::SocketAddr;

use bruit_core::{Incarnation, Phase};

use crate::driver::Driver;

/// The driver's counters since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DriverStats {
    /// Datagrams that the operating system failed to send: no route, a full buffer, or the wrong address
    /// family.
    pub send_errors: u64,
    /// Socket errors while receiving.
    pub receive_errors: u64,
    /// Notices that were dropped because they were not read in time.
    pub notices_missed: u64,
}

impl DriverStats {
    /// Returns the name, value and description of each counter, in a fixed order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64, &'static str)> {
        [
            ("send_errors", self.send_errors, "Datagrams that the operating system failed to send."),
            ("receive_errors", self.receive_errors, "Socket errors while receiving."),
            (
                "notices_missed",
                self.notices_missed,
                "Notices that were dropped because they were not read in time.",
            ),
        ]
        .into_iter()
    }
}

/// A snapshot of a node's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The lifecycle phase: idle, running, leaving, left or ended.
    pub phase: Phase,
    /// Whether the node has contacted another member since it started.
    pub joined: bool,
    /// The number of Alive or Suspect members in the local view. The count includes this member once it has
    /// checked that no other process uses its id.
    pub members: usize,
    /// The advertised address.
    pub addr: SocketAddr,
    /// This member's incarnation number.
    pub incarnation: Incarnation,
    /// The number of notices emitted so far. Every member change increases this number. If it has increased
    /// since you read the member list, your list may be stale.
    pub notices_sent: u64,
    /// Whether the node has stopped accepting commands: it was stopped or removed, another process took its
    /// name, or it panicked.
    pub stopped: bool,
}

impl Status {
    /// Returns the current status. Takes time linear in the number of members.
    #[must_use]
    pub(crate) fn of(driver: &Driver) -> Self {
        let node = driver.node();
        Self {
            phase: node.phase(),
            joined: node.is_joined(),
            members: node.member_count(),
            addr: node.addr(),
            incarnation: node.incarnation(),
            notices_sent: driver.notices_sent(),
            stopped: driver.is_stopped(),
        }
    }
}
