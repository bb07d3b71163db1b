//! Runs the real binary as several processes on loopback. The tests wait for lines that the agents print.
#![cfg(unix)]
#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

mod admin;
mod backup;
mod broadcast;
mod commands;
mod config;
mod defaults;
mod dev;
mod election;
mod fast;
mod health;
mod http;
mod input;
mod keyring;
mod kv;
#[cfg(target_os = "linux")]
mod lock_client;
#[cfg(target_os = "linux")]
mod lock_deadlines;
mod locks;
mod messages;
mod metrics;
mod multicast;
mod protocol;
mod queries;
mod quorum;
mod reference;
mod registers;
mod rotation;
#[cfg(target_os = "linux")]
mod schedules;
mod service;
mod shards;
mod signals;
mod spelling;
mod store;
#[cfg(target_os = "linux")]
mod supervisor;
mod support;
mod three_voters;
mod top;
mod upgrade;
mod warnings;
