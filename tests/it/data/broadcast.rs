//! Broadcast scenarios, run with the simulator's checks.

#![expect(clippy::wildcard_enum_match_arm, reason = "each test matches only a few variants")]

mod costs;
mod experiments;
#[cfg(any(clippy, not(debug_assertions)))]
mod floods;
mod fragments;
mod group;
mod histories;
mod hostile;
#[cfg(any(clippy, not(debug_assertions)))]
mod isolation;
mod leaving;
mod losses;
mod pushes;
mod reach;
#[cfg(any(clippy, not(debug_assertions)))]
mod relays;
mod reports;
#[cfg(any(clippy, not(debug_assertions)))]
mod restarts;
