//! Broadcasts, member maps and the KV store.

mod broadcast;
mod kv;
#[cfg(any(clippy, not(debug_assertions)))]
mod store;
mod wide_area;
