//! Chooses the connection for a datagram, opens connections, and replaces a silent one with a spare.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Instant;

use mio::Token;

use super::Worker;
use super::redials::REDIAL_PAUSE;
use super::sweep::{ALIAS_LIFE, STALL_TIMEOUT};
use crate::connections::connection::{Connection, Lane, REPLY_MEMORY};
use crate::connections::hub::lock;

impl Worker {
    fn outgoing(&self, to: SocketAddr, lane: Lane) -> Option<&Connection> {
        self.connections.get(self.outgoing.get(&(to, lane))?)
    }

    /// Returns the connection for a datagram, and opens it if necessary.
    pub(super) fn connection_to(&mut self, to: SocketAddr, len: usize, now: Instant) -> Option<Token> {
        let main = self.outgoing(to, Lane::Main);
        let way_back = self.callers.ways_back(to).find(|token| self.connections.contains_key(token));
        if way_back.is_some() && !main.is_some_and(Connection::is_confirmed) {
            return way_back;
        }

        // A peer that replies over the main connection would see a second one as another source.
        let has_replies = main.and_then(Connection::dialled).is_some_and(|dialled| dialled.has_replies(now));
        let lane = if has_replies { Lane::Main } else { self.lanes.choose(to, len, now) };
        self.dial(to, lane, now)
    }

    /// Returns the connection of a lane. Opens it, unless that has just failed.
    pub(super) fn dial(&mut self, to: SocketAddr, lane: Lane, now: Instant) -> Option<Token> {
        if let Some(token) = self.outgoing.get(&(to, lane)) {
            return Some(*token);
        }
        if self.redials.must_wait(to, || self.connections.values().any(Connection::is_confirmed), now) {
            return None;
        }

        self.limit(self.hub.limits.connections - 1, |connection| !connection.is_incoming());
        lock(&self.hub.status).dials += 1;
        if lane == Lane::Main {
            self.callers.on_dial(to, now);
        }

        let added = Connection::dial(to, lane, &self.hub, now).and_then(|mut connection| {
            if let Some(dialled) = connection.dialled_mut() {
                dialled.greets_as_unreachable = self.replied_at.is_some_and(|at| now - at < REPLY_MEMORY);
            }
            self.add(connection)
        });
        let token = added.inspect_err(|error| self.on_dial_error(to, error, now)).ok()?;
        self.outgoing.insert((to, lane), token);
        self.sweep_by(now + ALIAS_LIFE);
        Some(token)
    }

    pub(super) fn on_dial_error(&mut self, to: SocketAddr, error: &io::Error, now: Instant) {
        self.redials.on_failure(to, error.kind(), now);
        self.sweep_by(now + STALL_TIMEOUT);

        self.hub.has_lost_address.fetch_or(error.kind() == ErrorKind::AddrNotAvailable, Ordering::Relaxed);
        self.callers.on_dial_failed(to);
        lock(&self.hub.status).dial_failures += 1;
        self.note_mismatch(&format!("cannot connect to {to}"), error, now);
    }

    /// Opens a connection again at once if the peer depends on it for its own datagrams. One that has ended
    /// immediately waits for the next datagram.
    pub(super) fn redial_for_replies(&mut self, closed: &Connection, now: Instant) {
        let has_lasted = now - closed.opened_at >= REDIAL_PAUSE;
        if let Some(old) = closed.dialled().filter(|dialled| has_lasted && dialled.has_replies(now))
            && let Some(token) = self.dial(old.to, Lane::Main, now)
            && let Some(new) = self.connections.get_mut(&token).and_then(Connection::dialled_mut)
        {
            new.replied_at = new.replied_at.max(old.replied_at);
        }
    }

    pub(super) fn open_spare(&mut self, main: Token, now: Instant) {
        let Some(dialled) = self.connections.get_mut(&main).and_then(Connection::dialled_mut) else { return };
        dialled.spare_opened_at = Some(now);

        let to = dialled.to;
        self.dial(to, Lane::Spare, now);
    }

    /// Keeps the first of a main connection and its spare that has answered.
    pub(super) fn on_answer(&mut self, to: SocketAddr, lane: Lane, now: Instant) {
        let loser = match lane {
            Lane::Main => Lane::Spare,
            Lane::Spare => Lane::Main,
            Lane::Bulk => return,
        };
        let Some(mut loser) = self.outgoing.get(&(to, loser)).copied().and_then(|token| self.close(token))
        else {
            return;
        };
        if lane == Lane::Main {
            return;
        }

        loser.stream.discard_unsent();
        let Some(winner) =
            self.outgoing.get(&(to, Lane::Main)).and_then(|token| self.connections.get_mut(token))
        else {
            return;
        };
        winner.queue = std::mem::take(&mut loser.queue);

        // The link may be merely slow, so the next poll gets more time.
        if let Some(dialled) = winner.dialled_mut() {
            dialled.round_trip = dialled.round_trip.max(now - loser.polled_at);
            dialled.replied_at = dialled.replied_at.max(loser.dialled().and_then(|old| old.replied_at));
        }
    }

    /// Lets the spare take the place of a main connection that has been closed.
    pub(super) fn promote_spare(&mut self, to: SocketAddr) {
        let Some(token) = self.outgoing.remove(&(to, Lane::Spare)) else { return };
        self.outgoing.insert((to, Lane::Main), token);

        let Some(connection) = self.connections.get_mut(&token) else { return };
        let opened_at = connection.opened_at;
        if let Some(dialled) = connection.dialled_mut() {
            dialled.lane = Lane::Main;
            dialled.spare_opened_at = Some(opened_at);
        }
    }
}
