//! The [`Context`] that the callbacks of an application receive.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use super::App;
use super::backend::{Backend, NodeSlot};
use super::ids::{BRUIT_PORT, Index, Port};
use super::random::Random;
use super::state::AppState;
use crate::api::command::{Answer, Broadcast, Command, Write};
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::id::{MessageId, NodeId, Version};
use crate::base::time::Time;
use crate::coordination::registers::{Fence, RegisterRequest, RequestId};
use crate::coordination::requests::{self, RequestReply, ShardRequest, TakenRequest};
use crate::coordination::shards::ShardSet;
use crate::data::kv::{Change, Resync};
use crate::node::Node;

/// Gives an application callback access to its node, its disk, random numbers, the network and the timeline.
pub struct Context<'a> {
    node: &'a mut NodeSlot,
    backend: &'a mut dyn Backend,
    index: Index,
    now: Time,
    state: &'a mut AppState,
}

impl fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("id", &self.id()).field("now", &self.now).finish_non_exhaustive()
    }
}

impl<'a> Context<'a> {
    /// Creates the context for one input. Only for the host and the simulator.
    #[doc(hidden)]
    pub fn new(
        node: &'a mut NodeSlot,
        backend: &'a mut dyn Backend,
        index: Index,
        now: Time,
        state: &'a mut AppState,
    ) -> Self {
        state.deferred.resume(node, backend);
        Self { node, backend, index, now, state }
    }

    /// Calls [`App::start`]. Only for the host and the simulator.
    #[doc(hidden)]
    pub fn start(&mut self, app: &mut impl App) {
        self.state.kv_cursor = Some(self.node().kv().cursor());
        self.state.is_starting = true;
        app.start(self);
        self.state.is_starting = false;
    }

    /// Passes a notice to the callback that it belongs to. Only for the host and the simulator.
    #[doc(hidden)]
    pub fn deliver(&mut self, notice: Notice<'_>, app: &mut impl App) {
        if let Notice::Datagram { from, port, bytes } = notice {
            app.datagram(from, Port(port), &bytes, self);
        } else {
            app.notice(notice, self);
        }
    }

    /// Takes the oldest notice that the application has not received. Only for the host and the simulator.
    #[doc(hidden)]
    pub fn next_notice(&mut self) -> Option<Notice<'static>> {
        self.backend.notices().pop_front()
    }

    /// Returns the id of this member.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.node().id()
    }

    /// Returns the index of this process in a simulation. **In production it is always 0**, so use
    /// [`id`](Self::id) to distinguish members.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// Returns the time from the start of this process to the current input, on its local clock. The clock may drift.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.now
    }

    /// Returns the time since 1970 on the wall clock. Unlike [`now`](Self::now), it can jump in either
    /// direction.
    #[must_use]
    #[doc(alias("SystemTime", "unix time"))]
    pub fn wall_clock(&self) -> Duration {
        Duration::from_nanos(self.backend.wall_nanos())
    }

    /// Returns the fencing token if this member is the leader now. It reads the clock afresh, so call it
    /// before each step of a leader's duty.
    #[must_use]
    #[doc(alias = "is_leader")]
    pub fn leader_token(&self) -> Option<u64> {
        self.node().election().token(self.backend.token_time()?)
    }

    /// Returns the node, from which you can read the member list, the store and the current leader.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.node.as_ref().expect("the backend returns the node after each command")
    }

    /// Sends a command to the node. The resulting notices are delivered after this call.
    ///
    /// # Errors
    /// Fails if the node rejects the command.
    pub fn command(&mut self, command: Command) -> Result<Answer, Rejected> {
        if let Command::Unlock(name) = &command {
            self.state.deferred.cancel_lock(name);
        } else if let Command::UnwatchRegisters(prefix) = &command {
            self.state.deferred.cancel_watch(prefix);
        }

        let copy = self.state.is_starting.then(|| command.clone());
        let result = self.backend.command(self.node, command);
        if let (Err(rejected), Some(command), Some(node)) = (&result, copy, self.node.as_deref()) {
            return self.state.deferred.keep(command, rejected.clone(), node);
        }

        // The command may have been a join.
        self.state.deferred.resume(self.node, self.backend);
        result
    }

    /// Broadcasts a message to all members, including this one.
    ///
    /// # Errors
    /// Fails if the node rejects the message, for example because it has not joined yet. In [`App::start`],
    /// the message waits for the join instead.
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

    /// Returns the keys of the KV store that have changed since the start or the previous call, with their
    /// current values. Call it at each [`Notice::KvChanged`].
    ///
    /// # Errors
    /// Fails if more than `limits::CHANGES_MAX` changes have passed. Read your keys again with [`Node::kv`];
    /// the next call continues from here.
    #[doc(alias = "watch")]
    pub fn kv_changes(&mut self) -> Result<Vec<Change<'static>>, Resync> {
        let cursor = self.node().kv().cursor();
        let since = self.state.kv_cursor.replace(cursor).unwrap_or(cursor);
        Ok(self.node().kv().changes("", since)?.into_iter().map(Change::into_owned).collect())
    }

    /// Submits a request to the [registers](crate::registers). Exactly one [`Notice::Register`] with the
    /// returned id follows, unless the process crashes. The cluster needs voters.
    ///
    /// # Errors
    /// Fails if the request is too large, if too many requests are in flight, or if the cluster has no
    /// leases.
    pub fn register(&mut self, request: RegisterRequest) -> Result<RequestId, Rejected> {
        let answer = self.command(Command::Register(request))?;
        let Answer::Requested(id) = answer else { unreachable!("a register request returns its id") };
        Ok(id)
    }

    /// Watches the registers that start with `prefix`. [`Notice::RegistersChanged`] reports their current values, and then
    /// those after each change, until [`Command::UnwatchRegisters`].
    ///
    /// # Errors
    /// Fails if the prefix is too long, if 64 prefixes are watched, or if the cluster has no leases.
    pub fn watch_registers(&mut self, prefix: impl Into<String>) -> Result<(), Rejected> {
        self.command(Command::WatchRegisters(prefix.into())).map(drop)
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
        self.node().locks().token(name, self.backend.token_time()?)
    }

    /// Opens a shard set, or changes its settings. [`Notice::Shard`] reports the shards that this member
    /// gains, must release or has lost. The cluster needs voters.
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
        self.node().shards(set)?.token(shard, self.backend.token_time()?)
    }

    /// Returns the fence for register requests about a shard, while this member holds it. Unlike
    /// [`shard_token`](Self::shard_token), it stays available for the last writes of a hand-over.
    #[must_use]
    pub fn shard_fence(&self, set: &str, shard: u16) -> Option<Fence> {
        let token = self.node().shards(set)?.final_token(shard, self.backend.token_time()?)?;
        Some(Fence::shard(set, shard, token))
    }

    /// Sends a request to the owner of its key. Exactly one [`Notice::RequestEnded`] with the returned id follows.
    ///
    /// # Errors
    /// Fails if the request is too long, the set is not open, or the node is about to stop.
    pub fn request(&mut self, request: ShardRequest) -> Result<requests::RequestId, Rejected> {
        let answer = self.command(Command::Request(request))?;
        let Answer::RequestStarted(id) = answer else { unreachable!("a request returns its id") };
        Ok(id)
    }

    /// Gives up a request of this member, which then gets no notice. Its owner may still handle it.
    pub fn cancel_request(&mut self, id: requests::RequestId) {
        // Ignore the result, because only a stopped node rejects this command.
        drop(self.command(Command::CancelRequest(id)));
    }

    /// Takes a request that waits for a shard of this member: the oldest, or under overload the newest. No
    /// [`Notice::RequestTaken`] follows.
    ///
    /// [`Notice::RequestWaiting`] is repeated only after the queue was empty or this method has returned `None`, so
    /// call it again whenever the shard can take more work.
    ///
    /// `request.remaining(cx.now())` is the time that is left for the reply. [`Notice::RequestCancelled`] reports
    /// that the sender no longer waits.
    pub fn take_request(&mut self, set: &str, shard: u16) -> Option<TakenRequest> {
        let token = self.shard_token(set, shard)?;
        let earlier = self.backend.notices().len();
        self.command(Command::TakeRequest { set: set.to_owned(), shard, token }).ok()?;

        let notices = self.backend.notices();
        let offset = notices.range(earlier..).position(|notice| matches!(notice, Notice::RequestTaken(_)))?;
        if let Some(Notice::RequestTaken(request)) = notices.remove(earlier + offset) {
            Some(request)
        } else {
            None
        }
    }

    /// Replies to a taken request. The call has no effect if the request has ended.
    pub fn reply(&mut self, id: requests::RequestId, reply: RequestReply) {
        // Ignore the result, because only a stopped node rejects this command.
        drop(self.command(Command::AnswerRequest { id, reply }));
    }

    /// Schedules a call of [`App::wake`] after this time, replacing any earlier timer.
    pub fn wake_in(&mut self, after: Duration) {
        self.state.wake = Some(self.now + after.max(Duration::from_nanos(1)));
    }

    /// Sends a datagram to another application. It may be lost, delayed, duplicated or corrupted. Do not rely
    /// on its encryption. Do not use port 0, which belongs to the node.
    ///
    /// **To the address of a known member**, the nodes carry it to [`App::datagram`], and a reply to `from`
    /// returns in the same way. The payload may have at most `mtu` less 97 bytes. A
    /// congested node drops such datagrams in favour of its own messages.
    ///
    /// **Any other datagram** leaves through the event loop's socket for `port`. A member's own socket
    /// ignores it.
    pub fn send(&mut self, port: Port, to: SocketAddr, bytes: &[u8]) {
        let node = self.node.as_deref().filter(|_| port != BRUIT_PORT);
        let member = node.and_then(|node| self.state.receiver(to, bytes.len(), node));
        self.backend.send(self.node, port, to, member, bytes);
    }

    /// Starts writing a file to the disk of this process. [`App::written`] is called when the file is
    /// durable; a crash before that loses the write.
    ///
    /// A host keeps the file in its state directory, and **stops if it has none**. Names of up to 80 bytes are portable.
    /// The host adds a checksum, keeps a copy in memory, and logs and retries a failed write.
    pub fn write(&mut self, file: impl Into<String>, bytes: impl Into<Vec<u8>>) {
        self.backend.write(file.into(), bytes.into());
    }

    /// Returns the durable content of a file, or `None` if no write to the file is durable yet.
    #[must_use]
    pub fn read(&self, file: &str) -> Option<&[u8]> {
        self.backend.read(file)
    }

    /// Returns a random number generator that is derived from the seed of the run. A host seeds it from the
    /// operating system.
    pub fn random(&mut self) -> &mut Random {
        self.backend.random()
    }

    /// Adds a line of text to the timeline of the run, for example to record a response to a client. Checks
    /// can read the note with `Cluster::notes`, even after a crash. A host logs it through `tracing`.
    pub fn note(&mut self, text: impl Into<String>) {
        self.backend.note(text.into());
    }
}
