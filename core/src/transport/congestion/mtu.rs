//! Detects a path that silently drops long datagrams, such as a tunnel (RFC 8899, section 4.3).

use serde::Serialize;

use crate::wire::SHORT_DATAGRAM_BYTES;

/// The number of consecutive lost long datagrams after which short ones are tried.
const SUSPECTED_AFTER: u8 = 2;
/// The number of lost long datagrams, and of delivered short ones, that rules out random loss.
const CONFIRMED_AFTER: u8 = 6;

/// The size of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum DatagramSize {
    Unknown,
    /// It has hardly any data.
    Tiny,
    /// Every IPv6 path carries it.
    Short,
    Long,
}

impl DatagramSize {
    /// Classifies a datagram by the size of its messages.
    pub(super) const fn of(len: usize) -> Self {
        if len > SHORT_DATAGRAM_BYTES {
            Self::Long
        } else if len > SHORT_DATAGRAM_BYTES / 2 {
            Self::Short
        } else {
            Self::Tiny
        }
    }
}

/// Counts what has happened to the datagrams since a long one last arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct BlackHoleDetector {
    pub(super) long_lost: u8,
    /// The number of short datagrams that have arrived in a row.
    short_echoed: u8,
}

impl BlackHoleDetector {
    pub(super) const fn is_suspected(self) -> bool {
        self.long_lost >= SUSPECTED_AFTER
    }

    pub(super) const fn is_confirmed(self) -> bool {
        self.long_lost >= CONFIRMED_AFTER && self.short_echoed >= CONFIRMED_AFTER
    }

    pub(super) fn on_echoed(&mut self, size: DatagramSize) {
        match size {
            DatagramSize::Long => *self = Self::default(),
            DatagramSize::Tiny | DatagramSize::Short if self.long_lost > 0 => {
                self.short_echoed = self.short_echoed.saturating_add(1)
            }
            DatagramSize::Tiny | DatagramSize::Short | DatagramSize::Unknown => {}
        }
    }

    pub(super) fn on_lost(&mut self, size: DatagramSize) {
        match size {
            DatagramSize::Long => self.long_lost = self.long_lost.checked_add(1).unwrap_or(CONFIRMED_AFTER),
            // The path loses short datagrams too, so the lost long ones prove less.
            DatagramSize::Tiny | DatagramSize::Short => {
                self.long_lost /= 2;
                self.short_echoed = 0;
            }
            DatagramSize::Unknown => {}
        }
    }
}
