//! The handle of a running node.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;

use bruit_core::{Command, NodeId, Rejected};

use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::driver::{FlushTarget, HOLDER_ATTEMPTS, HOLDER_TIMEOUT, LockHolder};
use crate::error::AcquireError;
use crate::handle::methods::{GOODBYE_WITHIN, LEAVE_SLACK, LeftPermanently, PING_TIMEOUT, has_given_up_vote};
use crate::handle::registers::RegisterClient;
use crate::handle::shared::Shared;
use crate::handle::voters::VoteRemoval;
use crate::monitoring::stop::StopReason;
use crate::subscriptions::messages::Messages;
use crate::subscriptions::notices::Notices;
use crate::subscriptions::responses::Responses;
use crate::udp::follow::Follow;
use crate::udp::kv::Kv;
use crate::udp::lock::Lock;
use crate::udp::registers::Registers;
use crate::udp::shards::Shards;
use crate::udp::views::{LiveViews, Views};
use crate::udp::wake::{ThreadWakeUp, flush, wait};

/// A handle to a running node.
///
/// Clones refer to the same node. Dropping the last handle stops the node without leaving the cluster, so the
/// other members treat the node as crashed.
///
/// The methods that take a timeout wait for the network or the disk, and so do [`stop`](Self::stop),
/// [`stopped`](Self::stopped), [`ping`](Self::ping), [`flush_map`](Self::flush_map),
/// [`schedules`](Self::schedules) and [`rotate_keys`](Self::rotate_keys). All others only lock the node briefly.
///
/// The methods are grouped by topic: [creating a node](#creating-a-node), [tasks](#tasks), [joining and
/// leaving](#joining-and-leaving), [membership](#membership), [broadcast](#broadcast), [queries](#queries),
/// [KV store](#kv-store), [member maps](#member-maps), [quorum and leader
/// election](#quorum-and-leader-election), [locks](#locks), [shards](#shards), [registers](#registers),
/// [encryption](#encryption), [monitoring](#monitoring) and [administration](#administration).
#[derive(Clone)]
pub struct Bruit {
    pub(crate) shared: Arc<Shared<ThreadWakeUp>>,
    thread: Arc<LoopThread>,
}

/// Stops the event loop's thread when the last handle is dropped.
#[derive(Debug)]
struct LoopThread {
    shared: Arc<Shared<ThreadWakeUp>>,
    id: ThreadId,
}

impl fmt::Debug for Bruit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bruit({})", self.local_addr())
    }
}

impl Bruit {
    pub(crate) fn new(shared: Arc<Shared<ThreadWakeUp>>, id: ThreadId) -> Self {
        let thread = LoopThread { shared: Arc::clone(&shared), id };
        Self { shared, thread: Arc::new(thread) }
    }
}

/// # Joining and leaving
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.join(["web-2.internal:7000", "web-3.internal:7000"])?;
/// if !bruit.joined(Duration::from_secs(10)) {
///     println!("no seed has responded yet; the node keeps trying");
/// }
/// bruit.leave(Duration::from_secs(5))?;
/// # Ok(())
/// # }
/// ```
impl Bruit {
    handle_methods!(@lifecycle);

    /// Waits up to `within` for the first contact with another member. Returns `false` on timeout.
    pub fn joined(&self, within: Duration) -> bool {
        wait(&self.shared, Topic::Status, within, |driver| driver.node().is_joined()).node().is_joined()
    }

    /// Leaves the cluster gracefully and stops the node.
    ///
    /// Notifies the other members and waits up to `within` for acknowledgements. Returns whether enough
    /// members (`membership.leave_acks`) acknowledged the leave, and this member's last broadcasts and map writes
    /// were handed over.
    ///
    /// Open [shard sets](Self::shards) are drained first, for at most three quarters of `within`. The limits
    /// below apply to the remaining time, and a shard that has not moved by then is lost like a lock.
    ///
    /// Drop all locks before you leave. If a [`Lock`](super::Lock) is still held, this method marks it as
    /// lost and waits for its release. The lock is released when you drop it, or after one lease duration
    /// (`election.lease`). If the lock is still not released after three quarters of `within`, the member
    /// leaves anyway. The leader then reserves the lock for one more lease duration.
    ///
    /// # Errors
    ///
    /// Fails, without any effect, if the node has not started, is already leaving, or has stopped.
    #[doc(alias = "shutdown")]
    pub fn leave(&self, within: Duration) -> Result<bool, Rejected> {
        self.shared.leave(Command::Leave { within })?;
        Ok(self.finish_leave(within))
    }

    /// Waits for a leave to complete, and returns whether it was acknowledged.
    fn finish_leave(&self, within: Duration) -> bool {
        drop(wait(&self.shared, Topic::Status, within.saturating_add(LEAVE_SLACK), Driver::is_stopped));
        self.stop();
        self.shared.lock().departed().unwrap_or(false)
    }

    /// Gives up this member's vote and leaves the cluster permanently.
    ///
    /// Waits up to `within` for this member to be removed from the voters and for its shard sets to drain,
    /// then [leaves](Self::leave) even if it is still a voter. To stay in that case, first call
    /// [`give_up_vote`](Self::give_up_vote).
    ///
    /// With lease elections, the leader performs the removal. The removal takes several
    /// seconds, because voter changes are applied one at a time. Allow a minute for `within`.
    ///
    /// After a plain `leave`, a voter still counts towards the quorum size. Restarting all members therefore
    /// does not change the [roster](crate::coordination::Roster), which lists the voters.
    ///
    /// # Errors
    ///
    /// Fails, without any effect, if this member is the only voter, or if no majority of the other voters is
    /// running. Also fails if this node has not joined, does not have the latest roster, is already leaving,
    /// or has stopped. A plain `leave` may still succeed.
    pub fn leave_permanently(&self, within: Duration) -> Result<LeftPermanently, Rejected> {
        self.shared.leave(Command::LeavePermanently { within })?;
        let acknowledged = self.finish_leave(within.saturating_add(GOODBYE_WITHIN));
        Ok(LeftPermanently::new(acknowledged, self.read(|node| node.quorum().votes(node.id()))))
    }

    /// Waits up to `within` for this member's removal from the voters, and returns whether it is complete.
    /// The member keeps running, with its locks and shards.
    ///
    /// The request is withdrawn on timeout.
    /// **A removal may still be in flight then**, so the member can lose its vote afterwards.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # fn example(bruit: &bruit::Bruit) -> Result<(), bruit::errors::Rejected> {
    /// let within = Duration::from_secs(60);
    /// if bruit.give_up_vote(within)? {
    ///     bruit.leave_permanently(within)?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`leave_permanently`](Self::leave_permanently).
    pub fn give_up_vote(&self, within: Duration) -> Result<bool, Rejected> {
        let removal = VoteRemoval::request(&self.shared)?;
        drop(wait(&self.shared, Topic::Status, within, has_given_up_vote));
        Ok(removal.finish())
    }

    /// Stops the node immediately, without notifying the other members, and releases its address. All tokens
    /// end, and all handles reject commands.
    ///
    /// Every call waits until the state is persisted. If a write takes more than ten seconds, the wait ends
    /// with [`Trouble::DiskHung`](crate::errors::Trouble::DiskHung).
    pub fn stop(&self) {
        self.thread.stop();
    }

    /// Waits until the member has stopped, and returns why.
    ///
    /// A member stops by itself if an operator removes it, if another process takes its name, or if it fails. **A
    /// service should exit then**, so that its supervisor starts it again. Otherwise it keeps running without work.
    pub fn stopped(&self) -> StopReason {
        self.stopped_within(Duration::MAX).unwrap_or(StopReason::Requested)
    }

    /// Waits up to `within` like [`stopped`](Self::stopped). Returns `None` on timeout.
    #[must_use]
    pub fn stopped_within(&self, within: Duration) -> Option<StopReason> {
        let driver = wait(&self.shared, Topic::End, within, Driver::has_ended);
        driver.stop_reason().filter(|_| driver.has_ended())
    }
}

/// # Membership
///
/// Membership is eventually consistent. These methods read this member's local view. During a partition, each
/// side considers the members on the other side Down.
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.set_tags([("role", "db")])?;
/// for member in bruit.live_members() {
///     println!("{} at {}", member.name, member.addr);
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    handle_methods!(@members);
}

/// # Broadcast
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let messages = bruit.messages("chat");
/// bruit.broadcast("chat", "hello")?;
/// for message in messages {
///     println!("{}: {}", message.origin, String::from_utf8_lossy(&message.payload));
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    broadcast_methods!();
    reader_methods!(@messages);
}

/// # Queries
///
/// A query is a request to many members. Each member receives a [`Notice::Query`](crate::Notice::Query) and
/// calls [`respond`](Self::respond).
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::{Bruit, Query};
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let query = Query::new("uptime", "").within(Duration::from_secs(2));
/// for response in bruit.query(query)? {
///     println!("{}: {:?}", response.from, response.payload());
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    reader_methods!(@queries);
}

/// # KV store
///
/// bruit has two separate stores. Both are eventually consistent, and a key written to one is not visible in
/// the other.
///
/// | | KV store | Member maps |
/// |---|---|---|
/// | Write with | [`bruit.kv().put(key, value)`](Kv::put) | [`bruit.put(key, value)`](Self::put) |
/// | Read with | [`bruit.kv().get(key)`](Kv::get) | [`bruit.get(owner, key)`](Self::get) |
/// | Values per key | one for the cluster; the last write wins | one per member |
/// | When the writer leaves | the value stays | the value is removed with the member |
/// | Use for | configuration, feature flags | a member's load, version or shards |
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.kv().put("flags/dark-mode", "on")?;
/// let flag = bruit.kv().get("flags/dark-mode");
/// # Ok(())
/// # }
/// ```
impl Bruit {
    handle_methods!(@kv);
}

/// # Member maps
///
/// Each member has a map that only it can write and that all members can read. **These methods do not access
/// the [KV store](Self::kv).**
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// bruit.put("load", "0.7")?; // describes this member only
/// for member in bruit.live_members() {
///     println!("{}: {:?}", member.name, bruit.get(member.id, "load"));
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    store_methods!();

    /// Waits until this member's disk has all writes to its map so far, so that its crash does not undo them.
    ///
    /// Without a flush, a write is stored after `store.persist_after`. A restart restores no value that is transient
    /// or has a TTL. Concurrent flushes share one disk write. A member without a state directory returns
    /// immediately. For the KV store, use [`Kv::flush`].
    ///
    /// # Errors
    /// The disk has failed or has not responded within 8 s, or the member has stopped. The writes stay visible, and
    /// may be stored later.
    #[doc(alias = "fsync")]
    pub fn flush_map(&self) -> io::Result<()> {
        flush(&self.shared, FlushTarget::Map)
    }
}

/// # Quorum and leader election
///
/// Set the voters with [`Builder::voters`](super::Builder::voters). A leader holds a lease from a majority of
/// the voters. If the leader fails or is isolated by a partition, failover happens once its lease expires.
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// # fn write_report(token: u64) {}
/// if let Some(token) = bruit.token() {
///     write_report(token); // the storage must reject lower fencing tokens
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    leader_methods!(@leader);
    leader_methods!(@candidacy);
}

/// # Locks
///
/// [`spawn_singleton`](Self::spawn_singleton) runs a job on one member at a time. Use a lock directly to
/// protect shorter work.
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// # fn step(token: u64) {}
/// let lock = bruit.acquire("report", Duration::from_secs(60))?;
/// while let Some(token) = lock.token() {
///     step(token); // the storage must reject lower fencing tokens
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    /// Waits up to `within` for the distributed lock with this name, and returns it held. Dropping the
    /// [`Lock`] releases it. A lock can be lost, so call [`Lock::token`] before each unit of work.
    ///
    /// # Errors
    ///
    /// Fails on timeout, if the node stops, and for the same reasons as [`lock`](Self::lock).
    pub fn acquire(&self, name: impl Into<String>, within: Duration) -> Result<Lock, AcquireError> {
        self.lock(name)?.acquired(within)
    }

    /// Acquires a lock like [`acquire`](Self::acquire), with the shorter TTL of [`lock_for`](Self::lock_for).
    ///
    /// # Errors
    ///
    /// Fails like `acquire`, or if `ttl` is out of range.
    pub fn acquire_for(
        &self,
        name: impl Into<String>,
        ttl: Duration,
        within: Duration,
    ) -> Result<Lock, AcquireError> {
        self.lock_for(name, ttl)?.acquired(within)
    }

    /// Acquires a lock like [`acquire`](Self::acquire) if it is free, and returns `None` if it has a holder.
    ///
    /// # Errors
    ///
    /// Fails with [`TimedOut`](AcquireError::TimedOut) if no leader decides within one lease, for example during a
    /// failover. Also fails for the same reasons as [`lock`](Self::lock).
    #[doc(alias = "try_lock")]
    pub fn try_acquire(&self, name: impl Into<String>) -> Result<Option<Lock>, AcquireError> {
        self.lock(name)?.attempted()
    }

    /// Asks the leader for the holder of a lock, without queueing for it.
    ///
    /// The result can be outdated at once, and a new leader learns of a holder only at its next renewal. Use it to
    /// route or to monitor, and never for mutual exclusion.
    ///
    /// # Errors
    ///
    /// Fails with [`TimedOut`](AcquireError::TimedOut) if no leader responds within five seconds. Also fails if the
    /// cluster has no leases, or the node has stopped.
    pub fn holder(&self, name: &str) -> Result<Option<LockHolder>, AcquireError> {
        for _ in 0..HOLDER_ATTEMPTS {
            let call = self.shared.change(|driver, out| driver.ask_for_holder(name, out));
            let Some(result) = call.wait_timeout(HOLDER_TIMEOUT) else { continue };
            return Ok(result?);
        }
        Err(AcquireError::TimedOut(self.shared.lock().holder_wait()))
    }

    leader_methods!(@locks);
}

/// # Shards
///
/// A shard set spreads work over the members. Each shard has at most one owner, and moves when members join,
/// leave or fail. [`spawn_shards`](Self::spawn_shards) runs a task for each shard that this member owns.
/// To choose members for a key without exclusion, use [`View::owners`](crate::membership::View::owners).
///
/// ```no_run
/// # use bruit::{Bruit, ShardSet};
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// # fn step(shard: u16, token: u64) {}
/// for shard in bruit.shards(ShardSet::new("orders", 64))? {
///     std::thread::spawn(move || {
///         while let Some(token) = shard.token() {
///             step(shard.number(), token); // the storage must reject lower fencing tokens
///         }
///     }); // dropping the shard hands it over
/// }
/// # Ok(())
/// # }
/// ```
impl Bruit {
    shard_methods!(@open);
}

/// # Registers
///
/// ```no_run
/// # use bruit::{Bruit, Expect};
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let registers = bruit.registers();
/// let version = registers.put("schema", "6")?;
/// registers.put_if("schema", "7", Expect::Version(version))?; // compare-and-set
/// # Ok(())
/// # }
/// ```
impl Bruit {
    /// Returns a handle to the registers: linearizable, durable keys that any member can read and write.
    #[doc(alias("cas", "linearizable", "checkpoint"))]
    #[must_use]
    pub fn registers(&self) -> Registers {
        Registers::new(RegisterClient::new(&self.shared))
    }
}

/// # Encryption
///
/// Enable encryption with [`Builder::keyring`](super::Builder::keyring). Keys can be rotated while the
/// cluster runs.
///
/// ```no_run
/// # use bruit::Bruit;
/// # use bruit::settings::Retire;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// let (new_key, _replaced) = bruit.rotate_keys(Retire::Later)?;
/// println!("distributing key {new_key}");
/// # Ok(())
/// # }
/// ```
impl Bruit {
    handle_methods!(@encryption);
}

/// # Monitoring
///
/// These methods expose notices, status and counters, and give low-level access to the node.
///
/// ```no_run
/// # use bruit::Bruit;
/// # fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
/// println!("{:?}, {} live members", bruit.readiness(), bruit.status().members);
/// print!("{}", bruit.metrics().to_prometheus());
/// # Ok(())
/// # }
/// ```
impl Bruit {
    reader_methods!(@notices);
    handle_methods!(@node);

    /// Keeps the locks of this process reserved until they expire, even if it exits. Only for the agent.
    #[doc(hidden)]
    #[must_use]
    pub fn reserve_locks_after_exit(&self) -> bool {
        self.shared.lock().reserve_locks_after_exit()
    }

    /// Measures the round-trip time to a node, with up to three attempts 100 ms apart. Returns `None` if the
    /// node does not respond.
    ///
    /// # Errors
    ///
    /// Fails if the local node rejects the ping or has stopped.
    pub fn ping(&self, id: NodeId, addr: SocketAddr) -> Result<Option<Duration>, Rejected> {
        let ping = self.shared.start_ping(id, addr)?;
        let mut driver =
            wait(&self.shared, Topic::Status, PING_TIMEOUT, |driver| driver.ping_end(ping).is_some());
        Ok(driver.take_ping(ping).flatten())
    }
}

impl LoopThread {
    fn stop(&self) {
        self.shared.ask_to_stop();

        // The event loop's thread must not wait for itself. It runs this code if a tracing callback drops the
        // last handle.
        if self.id == thread::current().id() {
            self.shared.halt();
        } else {
            drop(wait(&self.shared, Topic::Status, Duration::MAX, Driver::has_ended));
        }
    }
}

impl Drop for LoopThread {
    fn drop(&mut self) {
        self.stop();
    }
}
