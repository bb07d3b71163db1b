//! Decides when a connection needs a second one beside it.

use std::time::{Duration, Instant};

use crate::connections::connection::{Connection, Lane};

/// A poll is overdue after this many round trips.
const OVERDUE_ROUND_TRIPS: u32 = 4;
/// TCP repeats a lost segment after 200 ms at the earliest.
const OVERDUE_MIN: Duration = Duration::from_millis(300);
/// The least time between two spares for one member, so that a slow link causes no storm of handshakes.
const SPARE_PAUSE: Duration = Duration::from_secs(5);

/// Returns when a main connection needs a spare, because a firewall may have forgotten it.
pub(super) fn needs_spare_at(connection: &Connection) -> Option<Instant> {
    let is_polled = connection.is_confirmed() && connection.is_waiting();
    let dialled = connection.dialled().filter(|dialled| is_polled && dialled.lane == Lane::Main)?;

    let overdue_at = connection.polled_at + (dialled.round_trip * OVERDUE_ROUND_TRIPS).max(OVERDUE_MIN);
    Some(dialled.spare_opened_at.map_or(overdue_at, |at| overdue_at.max(at + SPARE_PAUSE)))
}
