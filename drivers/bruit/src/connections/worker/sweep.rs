//! The deadlines of the connections.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::Token;

use super::Worker;
use super::spare::needs_spare_at;
use crate::connections::connection::{Connection, End, Lane};
use crate::connections::hub::lock;

/// A connection is reset if connecting or a poll takes this long.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for the handshake and the greeting. A busy host would only get busier if it had to repeat them.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The life of a connection through a load balancer, so that the next Join can reach another member
/// (rule B18).
pub(super) const ALIAS_LIFE: Duration = Duration::from_secs(2);
/// Shorter than the idle timeouts of common NAT gateways, which forget a connection silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);
/// A sweep checks the certificates of all connections at least this often.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Outdated connections are closed in 16 steps of this length, which spreads their handshakes.
const REPLACEMENT_STEP: Duration = Duration::from_millis(125);
/// The least time between two sweeps.
const SWEEP_PAUSE: Duration = Duration::from_millis(250);

/// Returns when a connection is no longer wanted. `senders` are the addresses in the greetings of open
/// connections.
fn retires_at(token: Token, connection: &Connection, senders: &HashSet<SocketAddr>) -> Instant {
    let unused_at = match &connection.end {
        // A member behind a proxy may not know its address, but names it in its own greetings.
        End::Dialled(dialled) if connection.is_alias() && !senders.contains(&dialled.to) => {
            connection.opened_at + ALIAS_LIFE
        }
        End::Dialled(_) => connection.used_at + IDLE_TIMEOUT,
        // The sender closes first, so that nothing is lost.
        End::Accepted(_) => connection.used_at + IDLE_TIMEOUT + STALL_TIMEOUT * 4,
    };

    let spread = REPLACEMENT_STEP * u32::try_from(token.0 % 16).unwrap_or(0);
    connection.outdated_at.map_or(unused_at, |at| unused_at.min(at + spread))
}

fn stalls_at(connection: &Connection) -> Option<Instant> {
    let is_in_handshake = !connection.is_confirmed() && connection.is_connected();
    let timeout = if is_in_handshake { HANDSHAKE_TIMEOUT } else { STALL_TIMEOUT };
    connection.is_waiting().then_some(connection.polled_at + timeout)
}

impl Worker {
    pub(super) fn sweep_by(&mut self, at: Instant) {
        self.sweep_at = Some(self.sweep_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Resets the stalled connections, opens spares for the overdue ones, and closes those that are no longer wanted.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.redials.expire(|to| self.outgoing.contains_key(&(to, Lane::Main)), now);
        self.lanes.expire(now);
        self.callers.expire(|token| self.connections.contains_key(token), now);

        let greeting = |connection: &Connection| match &connection.end {
            End::Accepted(accepted) => accepted.greeting,
            End::Dialled(_) => None,
        };
        let greetings = self.connections.values().filter_map(greeting);
        let senders: HashSet<_> = greetings.flat_map(|it| it.bound.into_iter().chain([it.sender])).collect();

        let (mut stalled, mut retired, mut overdue) = (Vec::new(), Vec::new(), Vec::new());
        let mut next =
            now + if self.hub.certificates.is_some() { CERTIFICATE_CHECK_INTERVAL } else { IDLE_TIMEOUT };
        for (&token, connection) in &mut self.connections {
            if connection.stream.session.as_ref().is_some_and(|session| session.is_outdated()) {
                connection.outdated_at.get_or_insert(now);
            }

            let retires_at = retires_at(token, connection, &senders);
            let delay = if connection.is_settled() { Duration::ZERO } else { STALL_TIMEOUT * 2 };
            let (stalls_at, needs_spare_at) = (stalls_at(connection), needs_spare_at(connection));

            if stalls_at.is_some_and(|at| at <= now) {
                connection.stream.discard_unsent();
                stalled.push(token);
            } else if retires_at + delay <= now {
                retired.push(token);
            } else {
                overdue.extend(needs_spare_at.filter(|at| *at <= now).map(|_| token));
                next = [stalls_at, needs_spare_at]
                    .into_iter()
                    .flatten()
                    .fold(next.min(retires_at), Instant::min);
            }
        }

        self.sweep_at = Some(next.max(now + SWEEP_PAUSE));
        for token in &stalled {
            self.fail(*token, &ErrorKind::TimedOut.into(), now);
        }
        for token in retired {
            if let Some(outdated) = self.close(token).filter(|closed| closed.outdated_at.is_some()) {
                self.redial_for_replies(&outdated, now);
            }
        }
        for token in overdue {
            self.open_spare(token, now);
        }

        let mut status = lock(&self.hub.status);
        status.stalls += stalled.len() as u64;
        status.outgoing = self.outgoing.len();
        status.incoming = self.connections.values().filter_map(greeting).count();
    }
}
