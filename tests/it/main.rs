//! The scenario tests of bruit.

extern crate alloc;

mod allocations;
mod broadcast;
mod checkpoints;
mod cluster;
mod costs;
mod determinism;
mod doc_links;
mod documents;
mod election;
mod embedding;
mod extended_config;
mod hash_ring;
mod hostile;
mod identity;
mod kv;
mod layering;
mod limits;
mod membership;
mod multicast;
mod overload;
mod own_app;
mod partitions;
mod progress;
mod quorum;
mod regressions;
mod released;
mod rotation;
mod sealed;
mod services;
mod settings;
mod shards;
mod store;
mod support;
mod sweep;
mod testing;
