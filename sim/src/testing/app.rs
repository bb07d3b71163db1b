//! The [`App`] trait, and the [`Context`] that its callbacks receive.

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::shards::ShardSet;
use bruit_core::{
    Answer, Broadcast, Command, Event, MessageId, Node, NodeId, Notice, Rejected, Time, Version, Write,
};

use crate::base::{Index, Random};
use crate::network::Port;
use crate::process::{Io, NodeOutputs};

/// The logic of an application, without sockets, clocks or threads. [`check`](crate::check) runs a cluster of
/// such applications under faults.
///
/// The simulator drives the node. The application receives the node's notices, and uses [`Context`] for
/// everything else. Every method has a default, so implement only those that you need.
pub trait App: fmt::Debug + 'static {
    /// Called when the process starts or restarts. The application is a new instance; use [`Context::read`]
    /// to load the files that an earlier instance wrote. The node has not joined yet, so request locks and
    /// send broadcasts later, for example in [`wake`](Self::wake).
    fn start(&mut self, cx: &mut Context<'_>) {
        let _ = cx;
    }

    /// Called for each notice from the node, such as a delivered message or a membership change.
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let _ = (notice, cx);
    }

    /// Called when the timer set with [`Context::wake_in`] fires.
    fn wake(&mut self, cx: &mut Context<'_>) {
        let _ = cx;
    }

    /// Called when a datagram from another application arrives; see [`Context::send`].
    fn datagram(&mut self, from: SocketAddr, port: Port, bytes: &[u8], cx: &mut Context<'_>) {
        let _ = (from, port, bytes, cx);
    }

    /// Called when a file written with [`Context::write`] is durable and will survive a crash.
    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        let _ = (file, cx);
    }

    /// Called for the shutdown signal of a rolling restart ([`Kind::Leaves`](crate::faults::Kind::Leaves)).
    ///
    /// Finish your work and send [`Command::Leave`], now or later. The process exits when its node has left,
    /// or is killed after 30 s. The default leaves immediately, with a limit of 5 s.
    fn on_shutdown(&mut self, cx: &mut Context<'_>) {
        // Ignore a rejection, which means that the node is not running or is already leaving.
        drop(cx.command(Command::Leave { within: Duration::from_secs(5) }));
    }
}

/// Gives an application callback access to its node, its disk, random numbers, the network and the timeline.
pub struct Context<'a> {
    pub(super) node: &'a mut Node,
    pub(super) io: Io<'a>,
    pub(super) now: Time,
    /// The node's outputs that have not yet been delivered to the application.
    pub(super) outputs: &'a mut NodeOutputs,
    pub(super) wake: &'a mut Option<Time>,
}

impl fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("id", &self.id()).field("now", &self.now).finish_non_exhaustive()
    }
}

impl Context<'_> {
    /// Returns the id of this member.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.node.id()
    }

    /// Returns the index of this process.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.io.me()
    }

    /// Returns the time since this process started, on its local clock. The clock may drift.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.now
    }

    /// Returns the node, from which you can read the member list, the store and the current leader.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.node
    }

    /// Sends a command to the node. The resulting notices are delivered after this call.
    ///
    /// # Errors
    /// Fails if the node rejects the command.
    pub fn command(&mut self, command: Command) -> Result<Answer, Rejected> {
        self.outputs.answer = None;
        self.io.drive_collecting(self.node, Event::Command(command), self.now, Some(self.outputs));
        self.outputs.answer.take().expect("every command has an immediate result")
    }

    /// Broadcasts a message to all members, including this one.
    ///
    /// # Errors
    /// Fails if the node rejects the message, for example because it has not joined yet.
    pub fn broadcast(
        &mut self,
        topic: impl Into<String>,
        payload: impl Into<Vec<u8>>,
    ) -> Result<MessageId, Rejected> {
        let answer = self.command(Command::Broadcast(Broadcast::new(topic, payload)))?;
        let Answer::Sent(id) = answer else { unreachable!("a broadcast returns its id") };
        Ok(id)
    }

    /// Writes a key to this member's map. Only this member writes to the map, and all members can read it.
    /// For the KV store, use [`kv`](Self::kv).
    ///
    /// # Errors
    /// Fails if the key or value is too long.
    pub fn put(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Result<(), Rejected> {
        self.command(Command::Write(vec![Write::put(key, value)])).map(drop)
    }

    /// Writes a batch of keys to the KV store atomically. All members read them with [`Node::kv`], and
    /// [`Notice::KvChanged`] reports changes.
    ///
    /// # Errors
    /// Fails if a key or value is too long, or if the condition of a conditional write is not met. A
    /// conditional write also fails while the initial KV sync is incomplete.
    pub fn kv(&mut self, writes: impl IntoIterator<Item = Write>) -> Result<Version, Rejected> {
        let answer = self.command(Command::Kv(writes.into_iter().collect()))?;
        let Answer::Kv { version, .. } = answer else { unreachable!("a KV write returns its version") };
        Ok(version)
    }

    /// Submits a request to the [registers](bruit_core::registers). Exactly one [`Notice::Register`] with the
    /// returned id follows, unless the process crashes. The test needs
    /// [`voters`](crate::testing::Test::voters).
    ///
    /// # Errors
    /// Fails if the request is too large, if too many requests are in flight, or if the cluster has no
    /// leases.
    pub fn register(&mut self, request: RegisterRequest) -> Result<RequestId, Rejected> {
        let answer = self.command(Command::Register(request))?;
        let Answer::Requested(id) = answer else { unreachable!("a register request returns its id") };
        Ok(id)
    }

    /// Requests the lock with this name. The member waits in the queue of the lock. [`Notice::Lock`] reports
    /// when the lock is acquired or lost.
    ///
    /// # Errors
    /// Fails if the node does not take part in lease elections, or is waiting for too many locks.
    pub fn lock(&mut self, name: impl Into<String>) -> Result<(), Rejected> {
        self.command(Command::Lock(name.into())).map(drop)
    }

    /// Requests a lock like [`lock`](Self::lock), with a shorter time to live. See [`Command::LockFor`].
    ///
    /// # Errors
    /// Fails like `lock`, or if the TTL is out of range.
    pub fn lock_for(&mut self, name: impl Into<String>, ttl: Duration) -> Result<(), Rejected> {
        self.command(Command::LockFor { name: name.into(), ttl }).map(drop)
    }

    /// Releases the lock with this name, or cancels the request for it.
    ///
    /// # Errors
    /// Fails if this member neither holds the lock nor is waiting for it.
    pub fn unlock(&mut self, name: impl Into<String>) -> Result<(), Rejected> {
        self.command(Command::Unlock(name.into())).map(drop)
    }

    /// Returns the fencing token if this member currently holds the lock with this name. Call this method
    /// before each step of the work that the lock protects.
    #[must_use]
    #[doc(alias = "fencing token")]
    pub fn token(&self, name: &str) -> Option<u64> {
        self.node.locks().token(name, self.now)
    }

    /// Opens a shard set, or changes its settings. [`Notice::Shard`] reports the shards that this member
    /// gains, must release or has lost. The test needs [`voters`](crate::testing::Test::voters).
    ///
    /// # Errors
    /// Fails if the set exceeds a limit, or is already open with a different number of shards.
    pub fn open_shards(&mut self, set: ShardSet) -> Result<(), Rejected> {
        self.command(Command::OpenShards(set)).map(drop)
    }

    /// Declares that the work on a shard has stopped, and hands the shard over. `token` is the token with
    /// which the shard was gained.
    pub fn release_shard(&mut self, set: &str, shard: u16, token: u64) {
        // Ignore the result, because the node never rejects this command.
        drop(self.command(Command::ReleaseShard { set: set.to_owned(), shard, token }));
    }

    /// Returns the fencing token if this member should work on the shard now. Call this method before each
    /// step of the work.
    #[must_use]
    pub fn shard_token(&self, set: &str, shard: u16) -> Option<u64> {
        self.node.shards(set)?.token(shard, self.now)
    }

    /// Schedules a call of [`App::wake`] after this time, replacing any earlier timer.
    pub fn wake_in(&mut self, after: Duration) {
        *self.wake = Some(self.now + after.max(Duration::from_nanos(1)));
    }

    /// Sends a datagram to another application. It may be lost, delayed, duplicated or corrupted.
    pub fn send(&mut self, port: Port, to: SocketAddr, bytes: &[u8]) {
        self.io.send(port, to, bytes);
    }

    /// Starts writing a file to the disk of this process. [`App::written`] is called when the file is
    /// durable; a crash before that loses the write.
    pub fn write(&mut self, file: impl Into<String>, bytes: impl Into<Vec<u8>>) {
        self.io.write(file, bytes);
    }

    /// Returns the durable content of a file, or `None` if no write to the file is durable yet.
    #[must_use]
    pub fn read(&self, file: &str) -> Option<&[u8]> {
        self.io.read(file)
    }

    /// Returns a random number generator that is derived from the seed of the run.
    pub fn random(&mut self) -> &mut Random {
        self.io.random()
    }

    /// Adds a line of text to the timeline of the run, for example to record a response to a client. Checks
    /// can read the note with [`Cluster::notes`](crate::Cluster::notes), even after a crash.
    pub fn note(&mut self, text: impl Into<String>) {
        self.io.note(text);
    }
}
