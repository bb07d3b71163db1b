//! The deadlines of the connections.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::Token;

use super::Worker;
use crate::connections::connection::{Connection, End};
use crate::connections::hub::lock;

/// A connection is reset if connecting or a poll takes this long.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for the handshake and the greeting. A busy host would only get busier if it had to repeat them.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed attempt. Datagrams to that address are dropped meanwhile, and their retries back
/// off.
pub(super) const REDIAL_PAUSE: Duration = Duration::from_millis(250);
/// The life of a connection through a load balancer, so that the next Join can reach another member
/// (rule B18).
pub(super) const ALIAS_LIFE: Duration = Duration::from_secs(2);
/// Shorter than the idle timeouts of common NAT gateways, which forget a connection silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);
/// Each connection is replaced by this age, so that its certificates are verified again.
const AGE_MAX: Duration = Duration::from_secs(900);
/// The least time between two sweeps.
const SWEEP_PAUSE: Duration = Duration::from_millis(250);

/// Returns when a connection is no longer wanted. `senders` are the addresses in the greetings of open
/// connections.
fn retires_at(token: Token, connection: &Connection, senders: &HashSet<SocketAddr>) -> Instant {
    let idle_at = connection.used_at + IDLE_TIMEOUT;
    let aged_at = connection.opened_at + AGE_MAX;

    match connection.end {
        // A member behind a proxy may not know its address, but names it in its own greetings.
        End::Sending { to, .. } if connection.is_alias() && !senders.contains(&to) => {
            connection.opened_at + ALIAS_LIFE
        }
        // The token spreads the replacements of connections that were opened together.
        End::Sending { .. } => idle_at.min(aged_at - AGE_MAX / 64 * u32::try_from(token.0 % 16).unwrap_or(0)),
        // The sender closes first, so that nothing is lost.
        End::Receiving { .. } => idle_at.min(aged_at) + STALL_TIMEOUT * 4,
    }
}

fn stalls_at(connection: &Connection) -> Option<Instant> {
    let is_in_handshake = !connection.is_confirmed() && connection.stream.socket.peer_addr().is_ok();
    let timeout = if is_in_handshake { HANDSHAKE_TIMEOUT } else { STALL_TIMEOUT };
    connection.is_waiting().then_some(connection.polled_at + timeout)
}

impl Worker {
    pub(super) fn sweep_by(&mut self, at: Instant) {
        self.sweep_at = Some(self.sweep_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Resets the stalled connections, and closes those that are no longer wanted.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.failed_at.retain(|_, at| now - *at < REDIAL_PAUSE);
        self.lanes.expire(now);

        let sender = |connection: &Connection| match connection.end {
            End::Receiving { from, .. } => from,
            End::Sending { .. } => None,
        };
        let senders: HashSet<SocketAddr> = self.connections.values().filter_map(sender).collect();

        let (mut stalled, mut retired, mut next) = (Vec::new(), Vec::new(), now + IDLE_TIMEOUT);
        for (token, connection) in &self.connections {
            let (retires_at, stalls_at) = (retires_at(*token, connection, &senders), stalls_at(connection));
            let delay = if connection.is_settled() { Duration::ZERO } else { STALL_TIMEOUT * 2 };

            if stalls_at.is_some_and(|at| at <= now) {
                connection.stream.discard_unsent();
                stalled.push(*token);
            } else if retires_at + delay <= now {
                retired.push(*token);
            } else {
                next = next.min(retires_at).min(stalls_at.unwrap_or(next));
            }
        }

        self.sweep_at = Some(next.max(now + SWEEP_PAUSE));
        for token in &stalled {
            self.fail(*token, &ErrorKind::TimedOut.into(), now);
        }
        for token in retired {
            self.close(token);
        }

        let mut status = lock(&self.hub.status);
        status.stalls += stalled.len() as u64;
        status.outgoing = self.outgoing.len();
        status.incoming = self.connections.values().filter_map(sender).count();
    }
}
