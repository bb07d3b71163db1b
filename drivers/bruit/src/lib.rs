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
//! | Choose members for a key (consistent hashing) | [`View::owners`], [`View::placement`] |
//! | Encrypt traffic and rotate keys | [`Builder::keyring`], [`Bruit::rotate_keys`] |
//! | Keep state across restarts | [`Builder::state_dir`] |
//! | Run a member in your own event loop | [`Builder::host`], [`host::Host`], [`host::App`] |
//! | Use another transport, or test without a network | [`Builder::socket`], [`MemoryNetwork`] |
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
//! - `udp` (default): the blocking API, at the root of the crate.
//! - `tokio`: the async API, in the module `tokio`.
//! - `cron`: `Schedule::cron`, for crontab expressions with time zones.
//! - `guides`: adds the manual to this documentation, as the module `guides`. It starts with a tutorial.
#![forbid(unsafe_code)]

// Released code names everything at the root.
#[cfg(feature = "udp")]
#[doc(hidden)]
pub use bruit_udp::*;
#[cfg(feature = "udp")]
#[doc(inline)]
pub use bruit_udp::{
    Admin, Bruit, Builder, Config, DriverNotice, Expect, Follow, Kv, KvWatch, Layers, LiveViews, Lock,
    Member, Message, Messages, Metrics, NodeId, Notice, Notices, Query, Readiness, Registers, Request,
    Responses, Run, Schedule, Shard, ShardSet, ShardTasks, Shards, Singleton, SingletonTask, TaskResult,
    Views, coordination, data, diagnostics, errors, host, membership, messaging, settings, transport,
};
// Rustdoc would show every hidden name of the core if it were inlined.
#[cfg(feature = "udp")]
#[doc(no_inline)]
pub use bruit_udp::core;

/// The Tokio driver. Its API mirrors the blocking driver at the crate root.
///
/// Start a member with [`Builder::from_env`](tokio::Builder::from_env), and use it through the handle
/// [`Bruit`](tokio::Bruit). The crate [`bruit_tokio`] has further examples.
#[cfg(feature = "tokio")]
pub mod tokio {
    // Rustdoc would show every hidden name if the crate were re-exported as a whole.
    #[doc(no_inline)]
    pub use bruit_tokio::core;
    #[doc(hidden)]
    pub use bruit_tokio::*;
    #[doc(inline)]
    pub use bruit_tokio::{
        Admin, Bruit, Builder, Config, DriverNotice, Expect, Follow, Kv, KvWatch, Layers, LiveViews, Lock,
        Member, Message, Messages, Metrics, NodeId, Notice, Notices, Query, Readiness, Registers, Request,
        Responses, Run, Runtime, RuntimeGuard, Schedule, Shard, ShardSet, ShardTasks, Shards, Singleton,
        SingletonTask, TaskResult, Views, Watch, coordination, data, diagnostics, errors, membership,
        messaging, settings, transport, use_runtime,
    };
}

// The pages' examples are tested in the repository, where they can use the simulator.
#[cfg(all(feature = "guides", doc, not(doctest)))]
include!(concat!(env!("OUT_DIR"), "/guides.rs"));
