//! Logs every notice as a [`tracing`] event, which the application's subscriber can filter by target.
//!
//! | Target | Events |
//! |---|---|
//! | `bruit::membership` | joins, failures and leaves; reachability; this member's name and address |
//! | `bruit::broadcast` | delivered and lost messages, and delivery reports |
//! | `bruit::store` | changed keys |
//! | `bruit::quorum` | the quorum state and the roster |
//! | `bruit::election` | leader changes |
//! | `bruit::encryption` | members and unknown senders with different keys |
//! | `bruit::driver` | node start and stop; disk, DNS and file errors |
//! | `bruit::network` | datagrams that could not be sent |
//!
//! Each event has the fields `node` (this node's name) and `event` (such as `up`). An event about a member
//! also has `member` (its name), `id` and `addr`, where known.
//!
//! `ERROR` means that the node has stopped or is impaired, and `WARN` needs an operator's attention. Cluster
//! changes are `INFO`, and routine events are `DEBUG`.
//!
//! Events are emitted with no lock held, so a subscriber may call into the node. If there is no subscriber,
//! the overhead of a frequent event is one comparison.

use std::net::SocketAddr;

use bruit_core::{Node, NodeId, Notice};
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;

use crate::notices::DriverNotice;
use crate::text::harmless;

mod kind;
mod text;

pub use kind::{Area, Kind, change_name};
#[doc(hidden)]
pub use text::{Known, REMOVED, Words, left, reached_all, timed_out};

/// The most events that wait until no lock is held. A driver that never asks for them loses the later ones.
const WAITING_MAX: usize = 1_024;

/// One event, before it is given to the subscriber.
#[derive(Clone, Debug)]
struct LogEvent {
    kind: Kind,
    /// The name of the node, or its id.
    node: String,
    text: String,
    member: Option<String>,
    id: Option<NodeId>,
    addr: Option<SocketAddr>,
}

/// The events that wait until no lock is held.
#[derive(Debug, Default)]
pub(crate) struct LogQueue(Vec<LogEvent>);

impl LogQueue {
    /// Adds the event for a notice, if somebody may listen.
    pub(crate) fn push(&mut self, notice: &DriverNotice, node: &Node) {
        let kind = Kind::of(notice);
        if is_heard(kind.level) && self.0.len() < WAITING_MAX {
            self.0.push(LogEvent::of(notice, kind, node));
        }
    }

    /// Takes all events.
    pub(crate) fn take(&mut self) -> LogEvents {
        LogEvents(std::mem::take(&mut self.0))
    }
}

/// Whether somebody may listen to events of this level. Without a subscriber, `tracing` may pass them on to the crate `log`, which cannot be
/// asked here: what happens seldom is told then.
fn is_heard(level: Level) -> bool {
    let has_none = || tracing::dispatcher::get_default(|it| it.is::<NoSubscriber>());
    LevelFilter::current() >= level || level <= Level::INFO && has_none()
}

/// Returns the log level of a notice.
#[must_use]
pub fn level(notice: &DriverNotice) -> Level {
    Kind::of(notice).level
}

impl LogEvent {
    fn of(notice: &DriverNotice, kind: Kind, node: &Node) -> Self {
        let name_of =
            |id| node.member(id).map(|member| member.name.into_owned()).filter(|name| !name.is_empty());
        let label = |id| name_of(id).map_or_else(|| format!("{id}"), |name| harmless(&name));
        let Words { text, id, addr } = Words::of(notice, &Known::by(node, label));
        let own = name_of(node.id()).unwrap_or_else(|| node.id().to_string());
        // A member that is forgotten is not known any more.
        let member = match notice.node() {
            Some(Notice::Member { member, .. }) => Some(member.name.clone().into_owned()),
            _ => id.and_then(name_of),
        };
        Self { kind, node: own, text, member, id, addr }
    }
}

/// Gives an event with this target to the subscriber. A target and a level are constants of their place in the program.
macro_rules! tell {
    ($target:literal, $event:expr) => {{
        let LogEvent { kind: Kind { event, level, .. }, node, text, member, id, addr } = $event;
        let (member, id, addr) =
            (member.as_deref(), id.map(tracing::field::display), addr.map(tracing::field::display));
        match *level {
            Level::ERROR => tracing::error!(target: $target, node, event, member, id, addr, "{event}: {text}"),
            Level::WARN => tracing::warn!(target: $target, node, event, member, id, addr, "{event}: {text}"),
            Level::INFO => tracing::info!(target: $target, node, event, member, id, addr, "{event}: {text}"),
            _ => tracing::debug!(target: $target, node, event, member, id, addr, "{event}: {text}"),
        }
    }};
}

/// Events that were taken from a driver.
#[derive(Debug, Default)]
#[must_use = "call `tell` once no lock is held"]
pub struct LogEvents(Vec<LogEvent>);

impl LogEvents {
    /// Emits the events. The caller must not hold the driver's mutex, because a subscriber may call the
    /// driver.
    pub fn tell(&self) {
        for event in &self.0 {
            match event.kind.area {
                Area::Membership => tell!("bruit::membership", event),
                Area::Broadcast => tell!("bruit::broadcast", event),
                Area::Store => tell!("bruit::store", event),
                Area::Quorum => tell!("bruit::quorum", event),
                Area::Election => tell!("bruit::election", event),
                Area::Encryption => tell!("bruit::encryption", event),
                Area::Driver => tell!("bruit::driver", event),
            }
        }
    }
}
