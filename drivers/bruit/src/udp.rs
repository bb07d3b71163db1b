//! The blocking driver. The crate's root re-exports it.
//!
//! It runs a member on a background thread and needs no async runtime.
//!
//! The [`Bruit`] handle provides SWIM membership with Lifeguard, reliable broadcast, queries, a replicated
//! key-value store, leader election, distributed locks and linearizable registers.
//!
//! ```no_run
//! use std::time::Duration;
//! use std::{io, thread};
//!
//! use bruit::{Bruit, Config};
//!
//! let (bruit, notices) =
//!     Bruit::builder("web-1", Config::lan("shop")).keyring("keyring").start("0.0.0.0:7000")?;
//! bruit.join(["web-2.internal:7000", "web-3.internal:7000"])?;
//! thread::spawn(move || notices.for_each(|notice| println!("{notice:?}")));
//!
//! io::stdin().lines().next(); // wait for Enter
//! bruit.leave(Duration::from_secs(5))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A member joins through *seeds*, which are addresses of other members. The first member of a cluster has no
//! seeds, and calls [`Bruit::start`] instead of [`Bruit::join`].
//!
//! Members on the same network can discover each other through a multicast group, without seed addresses:
//!
//! ```no_run
//! use bruit::{Bruit, Config};
//!
//! let group = "239.255.66.117:7947".parse()?;
//! let (bruit, notices) =
//!     Bruit::builder("web-1", Config::lan("shop")).keyring("keyring").multicast(group, None).start("0.0.0.0:7000")?;
//! bruit.join([group])?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`Bruit::broadcast`] sends a message to all members. Each member receives it as a [`Notice::Delivered`],
//! or through [`Bruit::messages`].
//!
//! Commands run synchronously: the calling thread locks the node, applies the command and sends the resulting
//! datagrams. [`Bruit::read`] gives read access to node state that has no method on the handle.
//!
//! [`Bruit::leave`] leaves the cluster gracefully. If you drop the last handle without leaving, the other
//! members treat the node as crashed.
//!
//! [`Builder::socket`] replaces UDP with your own transport, or with a [`MemoryNetwork`](transport::MemoryNetwork) in tests.
//! [`Builder::host`] runs the member in your own event loop.
//!
//! The driver contains no protocol logic. It adds DNS resolution and a peers file (both refreshed while the
//! node runs), a state directory, a journal and counters of operating system errors.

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
mod registers;
mod shards;
mod views;
mod wake;

pub use crate::builder::Builder;
pub use crate::subscriptions::messages::Messages;
pub use crate::subscriptions::notices::Notices;
pub use crate::subscriptions::responses::Responses;
pub use admin::Admin;
pub use follow::{Follow, KvWatch};
pub use handle::Bruit;
pub use kv::Kv;
pub use lock::Lock;
pub use registers::{JsonWatch, RegisterWatch, Registers};
pub use schedule::Run;
pub use shards::{Shard, Shards};
pub use singleton::{Singleton, SingletonTask};
pub use tasks::ShardTasks;
pub use views::{LiveViews, Views};

#[doc(no_inline)]
pub use crate::names::*;
