//! The methods that the handle of every UDP driver has: all that need not wait for other members.

mod broadcast;
mod kv;
mod leader;
mod readers;
mod store;

use std::time::Duration;

use bruit_core::Phase;

use crate::driver::Driver;

/// A leave waits for the node's own end of it for this time beyond its `within`.
pub const LEAVE_SLACK: Duration = Duration::from_secs(1);
/// After its vote is gone, a node that leaves for good waits at most this long for acknowledgements of the leave.
pub const GOODBYE_WITHIN: Duration = Duration::from_secs(5);
/// A handle waits this long for the end of a ping. A ping makes three tries 100 ms apart, so it ends long
/// before.
pub const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The end of a leave for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeftForGood {
    /// Whether enough members have acknowledged the leave.
    pub acknowledged: bool,
    /// Whether the node still counts as a voter: its vote was not taken away in time, or it was the last voter. In the first case the leader
    /// takes the vote away later, if `acknowledged` says that the others know of it.
    pub votes: bool,
}

impl LeftForGood {
    /// The end of a leave that the node has [waited](has_given_up_vote) for.
    #[must_use]
    pub const fn new(acknowledged: bool, votes: bool) -> Self {
        Self { acknowledged, votes }
    }
}

/// Whether a node that gives up its vote need not wait for the end of it any more, so that it can leave.
#[must_use]
pub fn has_given_up_vote(driver: &Driver) -> bool {
    let node = driver.node();
    node.phase() != Phase::Running || !node.quorum().gives_up_vote()
}

/// Defines the methods of a driver's handle that need not wait for other members. The handle's type has a
/// field `shared: Arc<Shared<_>>`, types `Views`, `Follow`, `Kv` and `Lock` in scope are made of it, and its crate
/// re-exports [`exports`](crate::udp::exports) at its root. [`reader_methods!`](crate::reader_methods)
/// defines two more.
///
/// A macro defines them because they then stand in the documentation of each handle itself.
#[macro_export]
macro_rules! handle_methods {
    () => {
        /// The address that the socket is bound to; unspecified if it was bound to every address. The address
        /// that the member announces is [`Node::addr`](crate::Node::addr).
        #[must_use]
        pub fn local_addr(&self) -> std::net::SocketAddr {
            self.shared.local_addr()
        }

        /// The member's id.
        #[must_use]
        pub fn id(&self) -> $crate::core::NodeId {
            self.read($crate::core::Node::id)
        }

        /// The clock that the node is driven by. Times of [`read`](Self::read) and of traces are on this
        /// clock.
        #[must_use]
        pub fn clock(&self) -> $crate::Clock {
            self.shared.clock()
        }

        /// Starts the node as the first member of its cluster. The others [join](Self::join) through it.
        ///
        /// # Errors
        /// The node is leaving or has stopped.
        pub fn start(&self) -> Result<(), $crate::JoinError> {
            self.join([""; 0])
        }

        /// Starts the node and joins the cluster through these members, given as addresses or `host:port`.
        ///
        /// It returns at once; [`joined`](Self::joined) waits. You can join through any member. Seeds are
        /// retried forever, names are looked up again while the node runs, and listing yourself is harmless,
        /// so every node can have the same list. The first member of a cluster has nobody to join and
        /// [starts](Self::start). The address of a multicast group is a seed, too, for members that
        /// [receive](crate::Builder::multicast) from it.
        ///
        /// The node starts once every name is looked up and the peers file is read, after
        /// `membership.join_wait` at the latest, so that it can ask whether its name is in use. Until then it
        /// takes other seeds, addresses and metadata, refuses all else with
        /// [`Rejected::NotJoined`](crate::Rejected::NotJoined), and may leave.
        ///
        /// # Errors
        /// A seed is not `host:port`, there are too many, or the node is leaving or has stopped.
        pub fn join(&self, seeds: impl IntoIterator<Item = impl ToString>) -> Result<(), $crate::JoinError> {
            self.shared.join(seeds)
        }

        /// Makes a key that replaces all others of the [key file](crate::Builder::keyring), and returns its id with those of the
        /// others. This member passes it on, and members write it into their own key files.
        ///
        /// # Errors
        /// There is no key file, or it cannot be written, or has four lines already.
        pub fn rotate_keys(
            &self,
            retire: $crate::Retire,
        ) -> Result<($crate::core::KeyId, $crate::core::wire::KeyIds), $crate::RotateError> {
            self.shared.rotate_keys(retire)
        }

        $crate::broadcast_methods!();
        $crate::store_methods!();

        /// The keys of the cluster: anybody writes, deletes and watches them, and they stay when their writer goes.
        ///
        /// [`put`](Self::put) says something about this member and goes with it; `kv().put` says something about the cluster and stays.
        #[must_use]
        pub fn kv(&self) -> Kv {
            Kv::new(std::sync::Arc::clone(&self.shared))
        }

        $crate::leader_methods!();

        /// The members of the local view, ordered by id: also those that are Down or Left, until they are
        /// forgotten. See [`live_members`](Self::live_members).
        #[must_use]
        pub fn members(&self) -> Vec<$crate::core::Member<'static>> {
            self.read(|node| node.members().map($crate::core::Member::into_owned).collect())
        }

        /// The members that can be used, this one included, ordered by id: those that are Alive or Suspect.
        #[must_use]
        pub fn live_members(&self) -> Vec<$crate::core::Member<'static>> {
            self.read(|node| node.live_members().map($crate::core::Member::into_owned).collect())
        }

        /// This member as the others see it, once it has its name; `None` before.
        #[must_use]
        pub fn me(&self) -> Option<$crate::core::Member<'static>> {
            self.read(|node| node.me().map($crate::core::Member::into_owned))
        }

        /// The member of the local view with this id, in whatever state.
        #[must_use]
        pub fn member(&self, id: $crate::core::NodeId) -> Option<$crate::core::Member<'static>> {
            self.read(|node| node.member(id).map($crate::core::Member::into_owned))
        }

        /// The member of the local view with this name, in whatever state; a live one is preferred.
        #[must_use]
        pub fn member_by_name(&self, name: &str) -> Option<$crate::core::Member<'static>> {
            self.read(|node| node.member_by_name(name).map($crate::core::Member::into_owned))
        }

        /// The whole local view at this moment, as an immutable value that is shared by all who ask for it.
        #[must_use]
        pub fn view(&self) -> std::sync::Arc<$crate::View> {
            self.shared.lock().view()
        }

        /// The local views, one after the other: the present one, and a new one after each change of a
        /// member.
        #[must_use]
        pub fn views(&self) -> Views {
            Views::new(std::sync::Arc::clone(&self.shared))
        }

        /// Why this node holds a member Down: who suspected it, who passed the verdict, and when. `None` if
        /// it is not Down, or if that was too long ago.
        #[must_use]
        pub fn why_down(&self, id: $crate::core::NodeId) -> Option<$crate::core::Obituary> {
            self.read(|node| node.why_down(id).cloned())
        }

        /// Declares that a member has left, because it has failed for good. **A member that still runs stops
        /// when it hears of it.**
        ///
        /// # Errors
        /// The member is unknown or is this node itself, or the node has not started or has stopped.
        pub fn remove(&self, id: $crate::core::NodeId) -> Result<(), $crate::core::Rejected> {
            self.command($crate::core::Command::RemovePeer(id)).map(drop)
        }

        /// Decides whether the local view shows a member. It is the answer to
        /// [`Notice::AdmissionAsked`](crate::Notice::AdmissionAsked), or a later change of it.
        ///
        /// # Errors
        /// The member is unknown, or the node has not started or has stopped.
        pub fn admit(
            &self,
            id: $crate::core::NodeId,
            admission: $crate::core::Admission,
        ) -> Result<(), $crate::core::Rejected> {
            self.command($crate::core::Command::Admit { id, admission }).map(drop)
        }

        /// Replaces the own metadata, which every member sees; at most 512 bytes.
        ///
        /// # Errors
        /// The metadata is too long, or the node has not started or has stopped.
        pub fn set_meta(&self, meta: impl Into<Vec<u8>>) -> Result<(), $crate::core::Rejected> {
            self.command($crate::core::Command::SetMeta(meta.into())).map(drop)
        }

        /// Replaces all own tags, such as `[("role", "db")]`, which every member sees; see
        /// [`Tags`](crate::Tags) for the limits.
        ///
        /// # Errors
        /// A tag cannot be written, the tags are too long, or the node has not started or has stopped.
        pub fn set_tags(
            &self,
            tags: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
        ) -> Result<(), $crate::core::Rejected> {
            let tags = tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
            self.command($crate::core::Command::SetTags(tags)).map(drop)
        }

        /// Gives the node a command, and returns its answer. Whatever follows later is told by a notice.
        ///
        /// # Errors
        /// The node refuses the command, or has stopped.
        pub fn command(
            &self,
            command: $crate::core::Command,
        ) -> Result<$crate::core::Answer, $crate::core::Rejected> {
            self.shared.command(command)
        }

        /// Calls `read` with the node, for everything that the handle has no method for. The node waits
        /// meanwhile, so `read` must be short.
        ///
        /// # Panics
        /// `read` calls a method of the handle: it would wait for itself.
        pub fn read<R>(&self, read: impl FnOnce(&$crate::core::Node) -> R) -> R {
            self.shared.read(read)
        }

        /// The node's counters.
        #[must_use]
        pub fn stats(&self) -> $crate::core::Stats {
            self.read(|node| *node.stats())
        }

        /// The driver's counters: errors of the operating system, and notices that were not read in time.
        #[must_use]
        pub fn driver_stats(&self) -> $crate::udp::DriverStats {
            self.shared.stats()
        }

        /// Returns the slots whose latest write to the state directory has failed, for example on a full disk.
        ///
        /// A running node retries these writes. After `leave` or `stop`, the files of these slots are out of date.
        #[must_use]
        pub fn unwritten_slots(&self) -> std::collections::BTreeSet<$crate::core::Slot> {
            self.shared.lock().unwritten_slots()
        }

        /// The node's phase, its address and a few numbers, all from one moment.
        #[must_use]
        pub fn status(&self) -> $crate::udp::Status {
            $crate::udp::Status::of(&self.shared.lock())
        }

        /// The phase of the node's life cycle: idle, running, leaving, left or ended.
        #[must_use]
        pub fn phase(&self) -> $crate::core::Phase {
            self.read($crate::core::Node::phase)
        }

        /// True if the node takes no more commands: it was stopped or removed, another process has its name, or a bug ended it.
        #[must_use]
        pub fn is_stopped(&self) -> bool {
            self.shared.lock().is_stopped()
        }

        /// The host names in use and the entries of the peers file, with the addresses found for each.
        #[must_use]
        pub fn sources(&self) -> Vec<$crate::Source> {
            self.shared.sources()
        }

        /// Calls `show` with every datagram, sent or received, that carries a message of one of these kinds.
        ///
        /// It replaces the function of an earlier call; a call without kinds ends the tracing. `show` runs on
        /// the thread that sends or receives, so it must be quick.
        pub fn trace(
            &self,
            kinds: impl IntoIterator<Item = $crate::core::wire::Kind>,
            show: impl Fn(&$crate::udp::Traced<'_>) + Send + Sync + 'static,
        ) {
            self.shared.set_trace(kinds, show);
        }
    };
}
