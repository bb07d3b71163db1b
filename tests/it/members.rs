//! Membership, and the datagrams that members exchange.

#[cfg(any(clippy, not(debug_assertions)))]
mod cluster;
#[cfg(any(clippy, not(debug_assertions)))]
mod costs;
mod hash_ring;
mod hostile;
mod identity;
mod membership;
#[cfg(any(clippy, not(debug_assertions)))]
mod multicast;
mod own_seeds;
mod partitions;
#[cfg(any(clippy, not(debug_assertions)))]
mod rotation;
mod sealed;
mod traffic;
