//! Rosters, the election, locks, shards, requests and registers.

mod directed;
mod election;
#[cfg(any(clippy, not(debug_assertions)))]
mod failover;
mod mistakes;
#[cfg(any(clippy, not(debug_assertions)))]
mod overload;
mod progress;
mod quorum;
mod registers;
mod requests;
#[cfg(any(clippy, not(debug_assertions)))]
mod shards;
