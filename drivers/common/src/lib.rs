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
//! | `udp` (feature `udp`) | sockets, multicast and the handle's methods: a UDP driver minus its event loop |
//!
//! This crate contains no protocol logic. Without the `udp` feature it opens no sockets.
#![forbid(unsafe_code)]
#![expect(clippy::std_instead_of_core, reason = "drivers are built on std, and one spelling reads better")]

pub mod clock;
mod driver;
mod entropy;
mod error;
mod flaw;
mod follow;
#[doc(hidden)]
pub mod health;
pub mod journal;
mod keyring;
mod live;
mod lock;
pub mod log;
mod memory;
mod messages;
#[doc(hidden)]
pub mod metrics;
mod names;
mod notices;
mod oneshot;
#[doc(hidden)]
pub mod options;
#[cfg(feature = "overlay")]
pub mod overlay;
mod path;
mod peers;
mod readers;
mod register_call;
mod responses;
mod runtime;
mod seed;
#[doc(hidden)]
pub mod simulator;
mod sources;
pub mod state;
mod stop;
mod store;
#[doc(hidden)]
pub mod text;
mod trouble;
#[cfg(feature = "udp")]
pub mod udp;
mod view;
mod waiters;

pub use bruit_core as core;

pub use clock::Clock;
pub use driver::{Driver, LastWrites, SendAnew, Settings, Started};
pub use entropy::new_key;
pub use error::{AcquireError, JoinError, RequestError, RotateError, StartError, ValueError};
pub use follow::{Follower, KvFollower, KvUpdate, StoreUpdate};
pub use health::HealthWarning;
pub use journal::{Journal, JournalError, JournalSettings};
pub use keyring::{KeyFile, KeyFileError, Keys, Retire};
#[doc(hidden)]
pub use live::LiveFollower;
pub use live::{LiveView, MemberMap};
pub use memory::MemoryNetwork;
pub use messages::{Message, Messages};
pub use metrics::{Metric, Metrics};
pub use names::RESOLVE_INTERVAL;
pub use notices::{DriverNotice, NOTICES_BYTES_MAX, NOTICES_MAX, NoticeSender, Notices, RecvError, notices};
#[doc(hidden)]
pub use path::anchored;
pub use readers::Readers;
pub use register_call::RegisterError;
pub use responses::{QueryEnd, Response, Responses};
pub use runtime::{Runtime, Socket, Waiting};
#[doc(hidden)]
pub use seed::split_list;
pub use seed::{BadSeed, Seed};
pub use sources::{Feed, Source, Sources};
pub use state::{StateDir, StateError};
pub use stop::StopReason;
pub use trouble::{BadLine, Trouble};
pub use view::View;

#[doc(hidden)]
pub use follow::Follows;

// The handle macros expand in other crates, and need these items there.
#[doc(hidden)]
pub use serde::{Serialize, de::DeserializeOwned};

#[doc(hidden)]
pub fn to_json(value: &impl Serialize) -> Result<Vec<u8>, ValueError> {
    Ok(serde_json::to_vec(value)?)
}

#[doc(hidden)]
pub fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ValueError> {
    Ok(serde_json::from_slice(bytes)?)
}

#[doc(hidden)]
pub use waiters::Topic;
