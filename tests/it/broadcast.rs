//! Broadcast scenarios, run with the simulator's checks.

#![expect(clippy::wildcard_enum_match_arm, reason = "each test matches only a few variants")]

mod experiments;
mod floods;
mod fragments;
mod group;
mod histories;
mod hostile;
mod isolation;
mod losses;
mod pushes;
mod reach;
mod relays;
mod reports;
mod restarts;
