//! The Tokio driver. Its API mirrors the blocking driver.
//!
//! The [`Bruit`] handle provides SWIM membership with Lifeguard, reliable broadcast, queries, a replicated
//! key-value store, leader election, distributed locks and linearizable registers.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use bruit::Config;
//! use bruit::tokio::Bruit;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let (bruit, mut notices) =
//!     Bruit::builder("web-1", Config::lan("shop")).keyring("keyring").start("0.0.0.0:7000").await?;
//! bruit.join(["web-2.internal:7000", "web-3.internal:7000"])?;
//! println!("{:?}", notices.recv().await);
//! bruit.leave(Duration::from_secs(5)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! A member joins through *seeds*, which are addresses of other members. The first member of a cluster has no
//! seeds, and calls [`Bruit::start`] instead of [`Bruit::join`].
//!
//! Members on the same network can discover each other through a multicast group, without seed addresses:
//!
//! ```no_run
//! use bruit::Config;
//! use bruit::tokio::Bruit;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let group = "239.255.66.117:7947".parse()?;
//! let builder = Bruit::builder("web-1", Config::lan("shop")).keyring("keyring").multicast(group, None);
//! let (bruit, notices) = builder.start("0.0.0.0:7000").await?;
//! bruit.join([group])?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Bruit::broadcast`] sends a message to all members. Each member receives it as a [`Notice::Delivered`],
//! or through [`Bruit::messages`].
//!
//! Commands run synchronously: the calling thread locks the node, applies the command and sends the resulting
//! datagrams. [`Bruit::read`] gives read access to node state that has no method on the handle.
//! [`Bruit::watch`] notifies you when the node's status changes. Only methods that have to wait, such as
//! [`Bruit::joined`], are async.
//!
//! [`Bruit::leave`] leaves the cluster gracefully. If you drop the last handle without leaving, the other
//! members treat the node as crashed.
//!
//! [`Builder::socket`] replaces UDP with your own transport, or with a [`MemoryNetwork`](transport::MemoryNetwork) in tests.
//!
//! The driver contains no protocol logic. It adds DNS resolution and a peers file (both refreshed while the
//! node runs), a state directory, a journal and counters of operating system errors.
//!
//! # Runtime requirements
//!
//! The driver works on current-thread and multi-thread runtimes, with I/O and time enabled. Runtime workers
//! never block on DNS or fsync: one dedicated thread resolves host names, and another writes the state
//! directory. There are two exceptions: the node appends to the optional journal on the current thread,
//! without fsync, and [`Bruit::rotate_keys`] blocks for two fsyncs.
//!
//! The node runs on a thread of its own, so a task that blocks does not cost the member its locks and shards.
//! [`Builder::shared_runtime`] runs it on your runtime instead.
//!
//! Do not pause Tokio's test clock. Timeouts would follow it, but the node uses the operating system's clock.
//!
//! `bruit_test::tokio::check` runs an application under simulated faults. For another simulator,
//! such as turmoil, implement [`Runtime`] and call [`use_runtime`].

// Rustdoc lists the methods of `Bruit` in the order of their modules, so those with the main calls come first.
mod builder;

mod tasks;

mod singleton;

mod schedule;

mod handle;

mod admin;
mod event_loop;
mod follow;
mod kv;
mod lock;
mod messages;
mod notices;
mod registers;
mod responses;
mod runtime;
mod shards;
mod stopping;
mod views;
mod wake;
mod watch;

pub use crate::platform::runtime::Runtime;
pub use admin::Admin;
pub use builder::Builder;
pub use follow::{Follow, KvWatch};
pub use handle::Bruit;
pub use kv::Kv;
pub use lock::Lock;
pub use messages::Messages;
pub use notices::Notices;
pub use registers::{JsonWatch, RegisterWatch, Registers};
pub use responses::Responses;
pub use runtime::{RuntimeGuard, use_runtime};
pub use schedule::Run;
pub use shards::{Shard, Shards};
pub use singleton::{Singleton, SingletonTask};
pub use tasks::ShardTasks;
pub use views::{LiveViews, Views};
pub use watch::Watch;

#[doc(no_inline)]
pub use crate::names::*;
