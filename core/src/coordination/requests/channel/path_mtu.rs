//! Finds out whether a channel's path carries datagrams above the setting `mtu` (RFC 8899; rule J12).
//!
//! A *probe* is a frame with a marker, which is padded to the next size. Its echo confirms that size. The echo of a
//! later marker suggests its loss, and starts a pause.

use core::time::Duration;

use serde::Serialize;

use crate::base::backoff::Backoff;
use crate::base::time::Time;

/// The sizes that are tried, in this order. The first fits the jumbo frames of the large clouds, of which the
/// smallest has 8,500 bytes. The second fits loopback.
const SIZES: [u16; 2] = [8_452, 65_452];
/// The pauses after lost probes. The longest is the raise timer of RFC 8899.
const PAUSE: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// A window has room for at least this many datagrams, so that one loss does not empty it, and so that a slow link
/// keeps its short datagrams.
const DATAGRAMS_PER_WINDOW: usize = 4;

/// A probe follows at least this many frames without a loss. A lossy path is faster with short datagrams, because
/// each lost one costs the window less.
const CLEAN_FRAMES: u64 = 256;

/// Markers wrap around, so one that is half of their range ahead of another counts as earlier.
pub(super) const fn is_at_or_after(marker: u32, other: u32) -> bool {
    marker.wrapping_sub(other) < u32::MAX / 2
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Attempts {
    failures: u8,
    next_at: Time,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Probe {
    marker: u32,
    /// Whether a later marker was echoed first. Shorter datagrams can overtake a probe, so its echo still counts.
    is_overtaken: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct PathMtu {
    /// How many of the [`SIZES`] have been confirmed since the last loss.
    confirmed: usize,
    /// The latest probe for the next size.
    probe: Option<Probe>,
    attempts: [Attempts; SIZES.len()],
    /// The number of frames that the channel had sent at its latest loss.
    sent_at_loss: u64,
}

impl PathMtu {
    /// Returns the longest datagram for a path with this window, if a size is confirmed.
    pub(super) fn usable(&self, window: usize) -> Option<u16> {
        let share = u16::try_from(window / DATAGRAMS_PER_WINDOW).unwrap_or(u16::MAX);
        SIZES[..self.confirmed].last().map(|size| share.min(*size))
    }

    /// Returns the size of the probe that is due. The window must be large enough to gain from it. `sent` counts
    /// the channel's frames.
    pub(super) fn due_probe(&self, window: usize, sent: u64, now: Time) -> Option<u16> {
        let size = *SIZES.get(self.confirmed).filter(|_| sent >= self.sent_at_loss + CLEAN_FRAMES)?;
        let useful_from = usize::from(SIZES[0]) * DATAGRAMS_PER_WINDOW * (self.confirmed + 1);
        let is_in_flight = self.probe.is_some_and(|probe| !probe.is_overtaken);
        (!is_in_flight && window >= useful_from && now >= self.attempts[self.confirmed].next_at)
            .then_some(size)
    }

    pub(super) const fn on_probe(&mut self, marker: u32) {
        self.probe = Some(Probe { marker, is_overtaken: false });
    }

    pub(super) fn on_echo(&mut self, echo: u32, now: Time) {
        let Some(probe) = &mut self.probe else { return };
        let attempts = &mut self.attempts[self.confirmed];
        if echo == probe.marker {
            *attempts = Attempts::default();
            self.confirmed += 1;
            self.probe = None;
        } else if !probe.is_overtaken && is_at_or_after(echo, probe.marker) {
            probe.is_overtaken = true;
            attempts.next_at = now + PAUSE.nth(attempts.failures);
            attempts.failures = attempts.failures.saturating_add(1);
        }
    }

    /// Returns to the setting until a probe has confirmed the size again, because the path may have shrunk.
    pub(super) const fn on_loss(&mut self, sent: u64) {
        self.sent_at_loss = sent;
        if self.confirmed > 0 {
            self.confirmed = 0;
            self.probe = None;
        }
    }
}
