//! Logs every notice as a [`tracing`] event, which the application's subscriber can filter by target.
//!
//! | Target | Events |
//! |---|---|
//! | `bruit::membership` | joins, failures and leaves; reachability; this member's name and address |
//! | `bruit::broadcast` | delivered and lost messages, and delivery reports |
//! | `bruit::store` | changed keys, and the state of the registers |
//! | `bruit::quorum` | the quorum state and the roster |
//! | `bruit::election` | leader changes |
//! | `bruit::encryption` | members and unknown senders with different keys |
//! | `bruit::driver` | node start and stop; health warnings; disk, DNS and file errors |
//! | `bruit::tls` | reloads of the certificate files |
//! | `bruit::tasks` | tasks of shards and singletons that fail or are cancelled |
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

use bruit_core::locks::LockState;
use bruit_core::shards::{ShardChange, ShardsState};
use bruit_core::{Config, Node, NodeId, Notice};
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;

use crate::base::text::harmless;
use crate::subscriptions::notices::DriverNotice;

mod kind;
mod text;

pub use kind::{Area, Kind, change_name};
pub use text::{Known, REMOVED, Words, left, reached_all, timed_out};

/// The capacity of the event queue. If a driver does not drain the queue, further events are dropped.
const QUEUE_MAX: usize = 1_024;

/// The remedy for a member that has no roster.
pub(crate) const NO_VOTERS_HINT: &str =
    "This member knows no voters yet; if that persists, name them in BRUIT_VOTERS or with `Builder::voters`";

/// A log event that has not been emitted yet.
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

/// Buffers log events until the driver's mutex is released.
#[derive(Debug, Default)]
pub(crate) struct LogQueue(Vec<LogEvent>);

/// What the driver knows about a notice, besides the node's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circumstances<'a> {
    /// This member's name.
    pub(crate) name: &'a str,
    pub(crate) has_named_voters: bool,
    pub(crate) is_leaving: bool,
    pub(crate) has_state_dir: bool,
    /// Why the driver is giving up a shard, if it is.
    pub(crate) abandon_reason: Option<&'static str>,
}

impl LogQueue {
    /// Queues the event for a notice, unless its level is disabled.
    pub(crate) fn push(&mut self, notice: &DriverNotice, node: &Node, circumstances: Circumstances<'_>) {
        if circumstances.has_state_dir && is_covered_by_state_dir(notice, node.config()) {
            return;
        }
        let mut kind = Kind::of(notice);

        // A leave ends the locks as planned, which needs no warning.
        if circumstances.is_leaving
            && matches!(notice.node(), Some(Notice::Lock { state: LockState::Lost { .. }, .. }))
        {
            kind.level = Level::INFO;
        }

        if is_enabled(kind.level) && self.0.len() < QUEUE_MAX {
            let event = LogEvent::of(notice, kind, node, circumstances.name);
            self.0.push(LogEvent { text: with_cause(event.text, notice, node, circumstances), ..event });
        }
    }

    /// Takes all events.
    pub(crate) fn take(&mut self) -> LogEvents {
        LogEvents(std::mem::take(&mut self.0))
    }
}

/// Returns whether a notice warns of a loss that a state directory prevents. KV keys that no other member has
/// received are restored at the next start, and a failed write has its own warning.
#[must_use]
pub fn is_covered_by_state_dir(notice: &DriverNotice, config: &Config) -> bool {
    matches!(notice.node(), Some(Notice::KvNotHandedOver { .. })) && !config.store.persist_after.is_zero()
}

/// Adds the cause or the remedy that a notice alone does not show.
fn with_cause(text: String, notice: &DriverNotice, node: &Node, circumstances: Circumstances<'_>) -> String {
    match notice.node() {
        Some(Notice::Lock { name, state: LockState::Lost { .. } }) if circumstances.is_leaving => {
            format!("the lock {} ends, because this member is leaving", harmless(name))
        }
        Some(Notice::Shard { set, shard, change: ShardChange::Lost { .. } }) => {
            let holds_lock = node.shards(set).is_some_and(|set| set.holds_lock(*shard, node.now()));
            let cause =
                circumstances.abandon_reason.unwrap_or(match (holds_lock, circumstances.is_leaving) {
                    (true, _) => "it was not released in time",
                    (false, true) => "this member is leaving, and it has not moved in time",
                    (false, false) => "no leader has confirmed it in time",
                });
            format!("{text}: {cause}")
        }
        // Nothing else tells an application that it has forgotten to name the voters.
        Some(Notice::Shards { state: ShardsState::NoLeader, .. })
            if node.quorum().roster().is_none() && !circumstances.has_named_voters =>
        {
            format!("{text}. {NO_VOTERS_HINT}")
        }
        Some(_) | None => text,
    }
}

/// Returns whether events of this level may be recorded. Without a subscriber, `INFO` and more severe levels
/// count as enabled: they are infrequent, and `tracing` may forward them to the `log` crate, whose filter
/// cannot be read here.
fn is_enabled(level: Level) -> bool {
    let has_no_subscriber = || tracing::dispatcher::get_default(|dispatch| dispatch.is::<NoSubscriber>());
    LevelFilter::current() >= level || level <= Level::INFO && has_no_subscriber()
}

/// Returns the log level of a notice.
#[must_use]
pub fn level(notice: &DriverNotice) -> Level {
    Kind::of(notice).level
}

impl LogEvent {
    fn of(notice: &DriverNotice, kind: Kind, node: &Node, name: &str) -> Self {
        let name_of =
            |id| node.member(id).map(|member| member.name.into_owned()).filter(|name| !name.is_empty());
        // A voter that has never joined has a name only in the roster.
        let roster_name =
            |id| Some(node.quorum().roster()?.nodes.get(&id)?.name.clone()).filter(|name| !name.is_empty());
        let label = |id| {
            name_of(id).or_else(|| roster_name(id)).map_or_else(|| format!("{id}"), |name| harmless(&name))
        };
        let local_name = if name.is_empty() { node.id().to_string() } else { name.to_owned() };
        let Words { text, id, addr } = Words::of(notice, &Known::from_node(node, &local_name, label));

        // The node no longer knows a forgotten member, so take the name from the notice.
        let member = match notice.node() {
            Some(Notice::Member { member, .. }) => Some(member.name.clone().into_owned()),
            _ => id.and_then(name_of),
        };
        Self { kind, node: local_name, text, member, id, addr }
    }
}

/// Emits an event. This is a macro because `tracing` needs a constant target and level at each call site.
macro_rules! emit {
    ($target:literal, $event:expr) => {{
        let LogEvent { kind: Kind { event, level, .. }, node, text, member, id, addr } = $event;
        let member = member.as_deref();
        let id = id.map(tracing::field::display);
        let addr = addr.map(tracing::field::display);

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
                Area::Membership => emit!("bruit::membership", event),
                Area::Broadcast => emit!("bruit::broadcast", event),
                Area::Store => emit!("bruit::store", event),
                Area::Quorum => emit!("bruit::quorum", event),
                Area::Election => emit!("bruit::election", event),
                Area::Encryption => emit!("bruit::encryption", event),
                Area::Driver => emit!("bruit::driver", event),
            }
        }
    }
}
