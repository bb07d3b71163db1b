#![doc = include_str!("../README.md")]
//!
//! # Common tasks
//!
//! | Task | Start with |
//! |---|---|
//! | Start a member | [`Builder::from_env`], then [`Builder::connect`] |
//! | Find other members by address, DNS or multicast | [`Bruit::join`], [`Builder::multicast`] |
//! | List members and detect failures | [`Bruit::live_members`], [`Bruit::views`], [`Notice::Member`] |
//! | Send a message to all members | [`Bruit::broadcast`], [`Bruit::messages`] |
//! | Send a request and collect responses | [`Bruit::query`], [`Bruit::query_to`], [`Bruit::respond`] |
//! | Share data that outlives its writer (the **KV store**) | [`Bruit::kv`], [`Kv::put`], [`Kv::watch`] |
//! | Describe this member (its **member map**) | [`Bruit::put`], [`Bruit::get`], [`Bruit::follow`] |
//! | Watch the live members with their maps | [`Bruit::live_views`] |
//! | Expire a value after a TTL | [`Write::ttl`](data::Write::ttl) |
//! | Detect the minority side of a partition | [`Bruit::quorum_state`] |
//! | Elect a leader, with failover and fencing tokens | [`Builder::voters`], [`Bruit::token`] |
//! | Run a job on one member at a time | [`Bruit::spawn_singleton`], [`Bruit::acquire`] |
//! | Run a job on time, like cron | [`Bruit::spawn_schedule`], [`Schedule`] |
//! | Spread work over the members, with one owner per shard | [`Bruit::spawn_shards`], [`ShardSet`] |
//! | Send a request to the owner of a key | [`ShardTasks::request`], [`Shard::next_request`] |
//! | Keep a checkpoint or a counter, with compare-and-set | [`Bruit::registers`], [`Shard::registers`] |
//! | Choose members for a key (consistent hashing) | [`View::owners`](membership::View::owners), [`View::placement`](membership::View::placement) |
//! | Encrypt traffic and rotate keys | [`Builder::keyring`], [`Bruit::rotate_keys`] |
//! | Keep state across restarts | [`Builder::state_dir`] |
//! | Run a member in your own event loop | [`Builder::host`], [`host::Host`], [`host::App`] |
//! | Use another transport, or test without a network | [`Builder::socket`], [`transport::MemoryNetwork`] |
//! | Serve a readiness probe or metrics | [`Bruit::readiness`], [`Bruit::metrics`] |
//! | Change the voters or recover the registers, from any member | [`Bruit::admin`] |
//! | Exit when the member has stopped | [`Bruit::stopped`] |
//! | Shut down gracefully | [`Bruit::leave`], [`Bruit::leave_permanently`] |
//!
//! **`bruit.put` and `bruit.kv().put` write to different stores.** `bruit.put` writes to this member's map,
//! which is removed when the member is removed. `bruit.kv().put` writes to the KV store, which all members
//! share.
//!
//! # Cargo features
//!
//! - `udp` (default): the blocking API, in the module `udp` and at the root of the crate. A [`host::Host`] needs no
//!   feature.
//! - `tokio`: the async API, in the module `tokio`.
//! - `cron`: `Schedule::cron`, for crontab expressions with time zones.
//! - `tcp`: the transport over TCP.
//! - `tls`: the transport over mutual TLS, with aws-lc-rs. It needs a C compiler.
//! - `tls-ring`: the same with ring. **Choose it if your application's own rustls uses ring**, because rustls
//!   panics in `ClientConfig::builder()` if both providers are enabled and none is installed.
//! - `tls-no-provider`: the same, for an application that installs a rustls `CryptoProvider` itself.
//! - `replay`: makes a [`Node`](core::Node) deserialisable, which lengthens the build.
//! - `guides`: adds the manual to this documentation, as the module `guides`. It starts with a tutorial.
#![forbid(unsafe_code)]
#![expect(clippy::std_instead_of_core, reason = "drivers are built on std, and one spelling reads better")]
#![cfg_attr(
    not(all(feature = "udp", feature = "tokio", feature = "replay")),
    allow(
        dead_code,
        unreachable_pub,
        unnameable_types,
        clippy::needless_pass_by_ref_mut,
        unused_imports,
        unused_macros,
        reason = "each driver uses only a part of the shared code"
    )
)]

mod base;
#[cfg(feature = "tcp")]
mod connections;
mod discovery;
mod disk;
mod driver;
mod error;
#[macro_use]
mod handle;
mod monitoring;
mod names;
mod options;
mod platform;
mod schedule;
#[macro_use]
mod setup;
mod builder;
mod socket;
mod subscriptions;

pub mod host;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "tokio")]
pub mod tokio;
#[cfg(feature = "udp")]
pub mod udp;

pub use builder::Builder;
pub use names::*;
#[cfg(feature = "udp")]
#[doc(inline)]
pub use udp::{
    Admin, Bruit, Follow, JsonWatch, Kv, KvWatch, LiveViews, Lock, Messages, Notices, RegisterWatch,
    Registers, Responses, Run, Shard, ShardTasks, Shards, Singleton, SingletonTask, Views,
};

// The pages' examples are tested in the repository, where they can use the simulator.
#[cfg(all(feature = "guides", doc, not(doctest)))]
include!(concat!(env!("OUT_DIR"), "/guides.rs"));
