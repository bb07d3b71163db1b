//! The non-blocking methods that the handles of all UDP drivers share.

#[macro_use]
mod broadcast;
#[macro_use]
mod kv;
#[macro_use]
mod leader;
#[macro_use]
mod readers;
#[macro_use]
mod registers;
#[macro_use]
mod shards;
#[macro_use]
mod store;

use std::time::Duration;

use bruit_core::Phase;

use crate::driver::Driver;

/// The extra time, beyond `within`, that `leave` waits for the node to report the result.
pub(crate) const LEAVE_SLACK: Duration = Duration::from_secs(1);
/// How long a permanent leave waits for acknowledgements, after the node has given up its vote.
pub(crate) const GOODBYE_WITHIN: Duration = Duration::from_secs(5);
/// How long a handle waits for the result of a ping. A ping makes three attempts 100 ms apart, so it normally
/// completes much sooner.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a permanent leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftPermanently {
    /// Whether enough members (`membership.leave_acks`) acknowledged the leave.
    pub acknowledged: bool,
    /// Whether the node is still a voter. This happens if it was the last voter, or if its removal timed out.
    /// If the removal timed out and `acknowledged` is true, the leader removes the vote later.
    pub votes: bool,
}

impl LeftPermanently {
    /// Creates the result of a permanent leave.
    #[must_use]
    pub const fn new(acknowledged: bool, votes: bool) -> Self {
        Self { acknowledged, votes }
    }
}

/// Returns whether a node that is giving up its vote can stop waiting and leave.
#[must_use]
pub(crate) fn has_given_up_vote(driver: &Driver) -> bool {
    let node = driver.node();
    node.phase() != Phase::Running || !node.quorum().gives_up_vote()
}

/// Defines the non-blocking methods of a driver's handle. An optional argument selects one group of methods.
///
/// The handle must have a field `shared: Arc<Shared<_>>`, and the types `Views`, `Follow`, `Kv` and `Lock`
/// must be in scope. The crate root must re-export [`exports`](crate::udp::exports). `reader_methods!`
/// defines the remaining methods.
///
/// A macro is used so that the methods appear in the documentation of each handle.
macro_rules! handle_methods {
    (@lifecycle) => {
        /// Returns the address that the socket is bound to, which may be a wildcard address. For the
        /// advertised address, see [`Node::addr`](crate::diagnostics::Node::addr).
        #[must_use]
        pub fn local_addr(&self) -> std::net::SocketAddr {
            self.shared.local_addr()
        }

        /// Returns this member's id.
        #[must_use]
        pub fn id(&self) -> bruit_core::NodeId {
            self.read(bruit_core::Node::id)
        }

        /// Returns the node's monotonic clock. All times in [`read`](Self::read) and in traces use this
        /// clock.
        #[must_use]
        pub fn clock(&self) -> crate::base::clock::Clock {
            self.shared.clock()
        }

        /// Starts a new cluster with this node as its first member. Other members can then [join](Self::join)
        /// through it.
        ///
        /// # Errors
        ///
        /// Fails if the node is leaving or has stopped.
        #[doc(alias = "bootstrap")]
        pub fn start(&self) -> Result<(), crate::error::JoinError> {
            self.join([""; 0])
        }

        /// Starts the node and joins the cluster through the given seeds. A seed is the socket address or DNS
        /// name (`host:port`) of a member.
        ///
        /// This method returns immediately. Use [`joined`](Self::joined) to wait for the first contact.
        ///
        /// Any member can be a seed. The node retries seeds indefinitely and resolves DNS names again while
        /// it runs. The list may include this member, so all members can use the same list. A multicast group
        /// is also a valid seed, for members that [listen on it](super::Builder::multicast). The first member
        /// of a cluster can call [`start`](Self::start) instead.
        ///
        /// After a failed lookup, or while no member responds, the node resolves names again, with a backoff
        /// of up to a minute, or 4 s without a quorum. If sending fails, it chooses again among a name's
        /// addresses. Of more than 64 addresses, it tries 64 at a time, and rotates every five seconds.
        ///
        /// The node delays its start until all DNS names are resolved and the peers file is read, for at most
        /// `membership.join_wait`. It needs those addresses to check whether its member name is already in
        /// use. During the delay, the node accepts only commands that set seeds, addresses or metadata, or
        /// that leave the cluster. It rejects other commands with
        /// [`Rejected::NotJoined`](crate::errors::Rejected::NotJoined).
        ///
        /// # Errors
        ///
        /// Fails if a seed is not `host:port`, if there are too many seeds, or if the node is leaving or has
        /// stopped.
        #[doc(alias = "DNS", alias = "discovery", alias = "seeds")]
        pub fn join(
            &self,
            seeds: impl IntoIterator<Item = impl ToString>,
        ) -> Result<(), crate::error::JoinError> {
            self.shared.join(seeds)
        }
    };
    (@encryption) => {
        /// Generates an encryption key that replaces all keys in the [key file](super::Builder::keyring).
        ///
        /// This member distributes the new key, and the other members write it to their key files. Returns
        /// the id of the new key and the ids of the replaced keys.
        ///
        /// This method blocks for its disk writes, even on Tokio.
        ///
        /// # Errors
        ///
        /// Fails if there is no key file, if the file cannot be written, or if it is full (four entries).
        pub fn rotate_keys(
            &self,
            retire: crate::disk::keyring::Retire,
        ) -> Result<(bruit_core::KeyId, bruit_core::KeyIds), crate::error::RotateError> {
            self.shared.rotate_keys(retire)
        }

        /// Returns the changes that a key rotation requires in the keys of [`Builder::keys`](super::Builder::keys).
        ///
        /// Apply them where the keys are stored, and pass the result with `Command::SetKeyring`. A member with a
        /// [key file](super::Builder::keyring) does that itself.
        #[must_use]
        pub fn key_changes(&self) -> Vec<bruit_core::KeyChange> {
            self.shared.key_changes()
        }
    };
    (@kv) => {
        /// Returns a handle to the cluster-wide KV store.
        ///
        /// Any member can write, delete and watch any key, and a value outlives the member that wrote it.
        /// [`Bruit::put`](Self::put) writes to a different store: this member's map.
        #[doc(alias = "key-value store")]
        #[must_use]
        pub fn kv(&self) -> Kv {
            Kv::new(std::sync::Arc::clone(&self.shared))
        }
    };
    (@members) => {
        /// Returns all members in the local view, ordered by id.
        ///
        /// Members that are Down or Left are included until they are forgotten. To exclude them, use
        /// [`live_members`](Self::live_members).
        #[must_use]
        pub fn members(&self) -> Vec<bruit_core::Member<'static>> {
            self.read(|node| node.members().map(bruit_core::Member::into_owned).collect())
        }

        /// Returns the members that are Alive or Suspect, including this one, ordered by id.
        #[must_use]
        pub fn live_members(&self) -> Vec<bruit_core::Member<'static>> {
            self.read(|node| node.live_members().map(bruit_core::Member::into_owned).collect())
        }

        /// Returns this member's own entry in the view. Returns `None` during startup, until the node has
        /// checked that no other process uses its name.
        #[must_use]
        pub fn me(&self) -> Option<bruit_core::Member<'static>> {
            self.read(|node| node.me().map(bruit_core::Member::into_owned))
        }

        /// Returns the member with this id, in any state.
        #[must_use]
        pub fn member(&self, id: bruit_core::NodeId) -> Option<bruit_core::Member<'static>> {
            self.read(|node| node.member(id).map(bruit_core::Member::into_owned))
        }

        /// Returns the member with this name, in any state. If several members have the name, a live member
        /// is preferred.
        #[must_use]
        pub fn member_by_name(&self, name: &str) -> Option<bruit_core::Member<'static>> {
            self.read(|node| node.member_by_name(name).map(bruit_core::Member::into_owned))
        }

        /// Returns an immutable, shared snapshot of the local membership view.
        #[must_use]
        pub fn view(&self) -> std::sync::Arc<crate::subscriptions::view::View> {
            self.shared.lock().view()
        }

        /// Subscribes to the membership view: yields the current view, then a new one whenever a member
        /// changes.
        #[must_use]
        pub fn views(&self) -> Views {
            Views::new(std::sync::Arc::clone(&self.shared))
        }

        /// Returns why this node considers a member Down: who suspected it, who declared it Down, and when.
        ///
        /// Returns `None` if the member is not Down, or if the report is no longer retained.
        #[must_use]
        pub fn why_down(&self, id: bruit_core::NodeId) -> Option<bruit_core::FailureReport> {
            self.read(|node| node.why_down(id).cloned())
        }

        /// Removes a permanently failed member by marking it as Left.
        ///
        /// **If the member is still running, it stops when it learns of its removal.**
        ///
        /// # Errors
        ///
        /// Fails if the member is unknown or is this node, or if the node has not started or has stopped.
        #[doc(alias = "force-leave")]
        pub fn remove(&self, id: bruit_core::NodeId) -> Result<(), bruit_core::Rejected> {
            self.command(bruit_core::Command::RemovePeer(id)).map(drop)
        }

        /// Decides whether a member appears in the local view.
        ///
        /// Call it in response to [`Notice::AdmissionAsked`](crate::Notice::AdmissionAsked), or later to
        /// change the decision.
        ///
        /// A veto keeps the member hidden, and suppresses its broadcasts on this member.
        ///
        /// # Errors
        ///
        /// Fails if the member is unknown, or if the node has not started or has stopped.
        pub fn admit(
            &self,
            id: bruit_core::NodeId,
            admission: bruit_core::Admission,
        ) -> Result<(), bruit_core::Rejected> {
            self.command(bruit_core::Command::Admit { id, admission }).map(drop)
        }

        /// Replaces this member's metadata: at most 512 bytes, visible to all members.
        ///
        /// # Errors
        ///
        /// Fails if the metadata is too long, or if the node has not started or has stopped.
        pub fn set_meta(&self, meta: impl Into<Vec<u8>>) -> Result<(), bruit_core::Rejected> {
            self.command(bruit_core::Command::SetMeta(meta.into())).map(drop)
        }

        /// Replaces all tags of this member, such as `[("role", "db")]`. Tags are visible to all members. See
        /// [`Tags`](crate::membership::Tags) for the limits.
        ///
        /// # Errors
        ///
        /// Fails if a tag is invalid, if the tags are too long, or if the node has not started or has
        /// stopped.
        pub fn set_tags(
            &self,
            tags: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        ) -> Result<(), bruit_core::Rejected> {
            let tags = tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
            self.command(bruit_core::Command::SetTags(tags)).map(drop)
        }
    };
    (@node) => {
        /// Returns whether this member is ready, and if not, why. It is the test of `bruit health`.
        ///
        /// Use it for a readiness probe, so that a rolling restart waits for this member before it stops the
        /// next one.
        #[doc(alias = "readiness probe", alias = "health check")]
        #[must_use]
        pub fn readiness(&self) -> bruit_core::Readiness {
            self.shared.lock().readiness()
        }

        /// Returns all counters, gauges and health warnings, under the names that the agent uses.
        #[doc(alias = "Prometheus")]
        #[must_use]
        pub fn metrics(&self) -> crate::monitoring::metrics::Metrics {
            self.shared.metrics()
        }

        /// Applies a raw command to the node and returns its immediate result. Later outcomes arrive as
        /// notices.
        ///
        /// # Errors
        ///
        /// Fails if the node rejects the command or has stopped.
        pub fn command(
            &self,
            command: bruit_core::Command,
        ) -> Result<bruit_core::Answer, bruit_core::Rejected> {
            self.shared.command(command)
        }

        /// Calls `read` with a reference to the node, to inspect state that has no method on the handle.
        ///
        /// The node is locked during the call, so `read` must return quickly.
        ///
        /// # Panics
        ///
        /// Panics if `read` calls a method of the handle, which would deadlock.
        pub fn read<R>(&self, read: impl FnOnce(&bruit_core::Node) -> R) -> R {
            self.shared.read(read)
        }

        /// Returns the node's raw counters. This is a low-level call: monitor [`metrics`](Self::metrics) instead.
        #[must_use]
        pub fn stats(&self) -> bruit_core::Stats {
            self.read(|node| *node.stats())
        }

        /// Returns the driver's counters: socket errors and dropped notices. This is a low-level call:
        /// monitor [`metrics`](Self::metrics) instead.
        #[must_use]
        pub fn driver_stats(&self) -> crate::handle::stats::DriverStats {
            self.shared.stats()
        }

        /// Counts notices that a further queue behind a reader has dropped.
        #[doc(hidden)]
        pub fn count_missed_notices(&self, count: u64) {
            self.shared.lock().count_missed_notices(count);
        }

        /// Returns the slots (units of persistent state, one file each) whose latest write to the state
        /// directory has failed, for example on a full disk.
        ///
        /// A running node retries these writes. After `leave` or `stop`, the files of these slots are out of
        /// date.
        #[must_use]
        pub fn unwritten_slots(&self) -> std::collections::BTreeSet<bruit_core::Slot> {
            self.shared.lock().unwritten_slots()
        }

        /// Returns a consistent snapshot of the node's phase, address and member count. This is a low-level
        /// call: a probe should use [`readiness`](Self::readiness).
        #[must_use]
        pub fn status(&self) -> crate::handle::stats::Status {
            crate::handle::stats::Status::of(&self.shared.lock())
        }

        /// Returns the node's lifecycle phase: idle, running, leaving, left or ended.
        #[must_use]
        pub fn phase(&self) -> bruit_core::Phase {
            self.read(bruit_core::Node::phase)
        }

        /// Returns whether the node has stopped accepting commands: it was stopped or removed, another
        /// process took its name, or it panicked.
        #[must_use]
        pub fn is_stopped(&self) -> bool {
            self.shared.lock().is_stopped()
        }

        /// Returns whether the node has stopped because it panicked, which is a bug in bruit.
        ///
        /// Subscriptions and waits then end, tokens are `None`, and commands fail with `Rejected::Stopped`.
        #[must_use]
        pub fn has_panicked(&self) -> bool {
            self.shared.lock().has_panicked()
        }

        /// Makes the node panic at the next event that `selects` accepts. Only for tests.
        #[doc(hidden)]
        pub fn inject_panic(&self, selects: fn(&bruit_core::Event<'_>) -> bool) {
            self.shared.lock().inject_panic(selects);
        }

        /// Returns the DNS names and peers file entries in use, each with its resolved addresses.
        #[doc(alias = "DNS")]
        #[must_use]
        pub fn sources(&self) -> Vec<crate::discovery::sources::Source> {
            self.shared.sources()
        }

        /// Calls `show` for every sent or received datagram that contains a message of one of the given
        /// kinds.
        ///
        /// Each call replaces the previous callback. Pass no kinds to stop tracing. `show` runs on the
        /// sending or receiving thread, so it must return quickly.
        pub fn trace(
            &self,
            kinds: impl IntoIterator<Item = bruit_core::wire::Kind>,
            show: impl Fn(&crate::socket::trace::Traced<'_>) + Send + Sync + 'static,
        ) {
            self.shared.set_trace(kinds, show);
        }
    };
}
