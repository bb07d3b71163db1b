//! Transport-independent building blocks for drivers of the sans-IO [`bruit_core`].
//!
//! A driver owns a [`Driver`], which wraps the node and does all the work around each event except sending
//! datagrams.
//!
//! | Component | Purpose |
//! |---|---|
//! | [`Clock`] | measures elapsed time, including time while the host is suspended (rule E8) |
//! | [`StateDir`] | persists the node's state across restarts, in a directory that it locks exclusively |
//! | [`Notices`] | queues notices for the application; a slow reader never blocks the node |
//! | [`log`] | logs notices through `tracing` |
//! | [`Readers`] | fans notices out to several readers |
//! | [`Runtime`] | replaces time, randomness, DNS and sockets, for example in a simulation |
//! | [`Socket`], [`MemoryNetwork`] | a custom transport, and an in-memory one for tests |
//! | [`Messages`] | the delivered broadcasts of one topic |
//! | [`Responses`] | the responses to one query |
//! | [`View`] | a snapshot of all members, for readers that need no history |
//! | [`LiveView`] | a snapshot of the live members with their maps |
//! | [`Follower`], [`KvFollower`] | a snapshot of the member maps or the KV store, then each change |
//! | [`KeyFile`] | the file that contains the encryption keys |
//! | [`Sources`] | periodically resolves host names and reloads the peers file |
//! | [`Journal`] | records events and a hash of the actions, for [`replay`](journal::replay) |
//! | `overlay` (feature `overlay`) | overrides individual settings of a preset from text |
//! | `host` (feature `udp`) | a complete member with its application, for any event loop |
//! | `udp` (feature `udp`) | sockets, multicast and the handle's methods: a UDP driver minus its event loop |
//!
//! This crate contains no protocol logic. Without the `udp` feature it opens no sockets.
#![forbid(unsafe_code)]
#![expect(clippy::std_instead_of_core, reason = "drivers are built on std, and one spelling reads better")]

mod base;
mod discovery;
mod disk;
mod driver;
mod error;
#[cfg(feature = "udp")]
mod handle;
#[cfg(feature = "udp")]
pub mod host;
mod monitoring;
#[doc(hidden)]
pub mod options;
mod platform;
#[doc(hidden)]
pub mod schedule;
#[cfg(feature = "udp")]
mod setup;
#[cfg(feature = "udp")]
mod socket;
mod subscriptions;
#[cfg(feature = "tcp")]
mod transport;
#[cfg(feature = "udp")]
pub mod udp;

pub use base::clock;
#[doc(hidden)]
pub use base::text;
pub use disk::{journal, state};
pub use monitoring::log;
#[doc(hidden)]
pub use monitoring::{health, metrics};
#[cfg(feature = "overlay")]
#[doc(inline)]
pub use options::overlay;
#[doc(hidden)]
pub use platform::simulator;

pub use bruit_core as core;

pub use base::clock::Clock;
#[doc(hidden)]
pub use base::path::anchored;
#[doc(hidden)]
pub use base::seed::split_list;
pub use base::seed::{BadSeed, Seed};
pub use base::trouble::{BadLine, Trouble};
pub use discovery::dns::RESOLVE_INTERVAL;
pub use discovery::sources::{Feed, Source, Sources};
pub use disk::journal::{Journal, JournalError, JournalSettings};
pub use disk::keyring::{KeyFile, KeyFileError, Keys, Retire};
pub use disk::state::{StateDir, StateError};
#[doc(hidden)]
pub use driver::live::LiveFollower;
pub use driver::live::{LiveView, MemberMap};
pub use driver::{Driver, LastWrites, SendAnew, Settings, Started};
pub use error::register::RegisterError;
pub use error::{AcquireError, JoinError, RequestError, RotateError, StartError, ValueError};
pub use monitoring::health::{HealthWarning, WarningId};
pub use monitoring::metrics::{Metric, Metrics};
pub use monitoring::stop::StopReason;
pub use options::Transport;
pub use platform::entropy::new_key;
pub use platform::memory::MemoryNetwork;
pub use platform::runtime::{Runtime, Socket, Waiting};
#[doc(inline)]
pub use schedule::{RunState, Schedule, ScheduleError, ScheduleStatus};
pub use subscriptions::follow::{Follower, KvFollower, KvUpdate, StoreUpdate};
pub use subscriptions::messages::{Message, Messages};
pub use subscriptions::notices::{
    DriverNotice, NOTICES_BYTES_MAX, NOTICES_MAX, NoticeSender, Notices, QueueLimits, RecvError, notices,
};
pub use subscriptions::readers::Readers;
pub use subscriptions::responses::{QueryEnd, Response, Responses};
pub use subscriptions::view::View;

#[doc(hidden)]
pub use subscriptions::follow::Follows;
#[cfg(feature = "tcp")]
#[doc(hidden)]
pub use transport::{check_certificates, frames::fuzz as fuzz_frames};

// The handle macros expand in other crates, and need these items there.
#[doc(hidden)]
pub use serde::{Serialize, de::DeserializeOwned};

#[doc(hidden)]
pub use error::json::{from_json, to_json};

#[doc(hidden)]
pub use base::waiters::{KeySpace, Topic};
