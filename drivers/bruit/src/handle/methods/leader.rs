//! The handle's methods for quorum, leader election and locks.

/// Defines the quorum, leader and lock methods of a driver's handle. An optional argument selects one group
/// of methods.
macro_rules! leader_methods {
    (@leader) => {
        /// Explains why a command was rejected, using member names. If only the leader can run the command,
        /// the explanation names the leader.
        #[must_use]
        pub fn explain(&self, rejected: &bruit_core::Rejected) -> String {
            self.read(|node| node.explain(rejected))
        }

        /// Returns the quorum state: whether this member sees a majority of the voters.
        ///
        /// Use it to detect that this member is on the minority side of a partition. The quorum state is
        /// advisory: to rule out split brain, use [`token`](Self::token) or a [`lock`](Self::lock). To see
        /// the reason for the state, and the status of each node in the [roster](crate::coordination::Roster), call
        /// `node.quorum()` in [`read`](Self::read).
        #[doc(alias = "partition", alias = "split brain")]
        #[must_use]
        pub fn quorum_state(&self) -> bruit_core::quorum::QuorumState {
            self.read(|node| node.quorum().quorum_state())
        }

        /// Returns the current leader, as known to this member.
        #[doc(alias = "failover", alias = "leader election")]
        #[must_use]
        pub fn leadership(&self) -> bruit_core::election::Leadership {
            let driver = self.shared.lock();
            if driver.has_panicked() {
                return bruit_core::election::Leadership::Vacant;
            }
            driver.node().election().leadership()
        }

        /// Returns the fencing token if this member is currently the leader. See
        /// [`ElectionConfig`](crate::settings::ElectionConfig).
        ///
        /// Call this before each leader-only operation, and pass the token to the resource that you write to.
        /// The resource must reject tokens lower than the highest that it has seen.
        ///
        /// The result depends on the local clock, which stops while a hypervisor pauses the virtual machine.
        /// After such a pause, this method can return a token for the rest of the lease even though another
        /// member is the leader. Only the resource's token check protects against this.
        #[doc(alias = "fencing token", alias = "split brain", alias = "is_leader")]
        #[must_use]
        pub fn token(&self) -> Option<u64> {
            let driver = self.shared.lock();
            if driver.is_stopped() {
                return None;
            }
            driver.node().election().token(self.clock().now())
        }
    };
    (@locks) => {
        /// Requests the distributed lock with this name. At most one member holds a lock at a time.
        ///
        /// This method queues the request and returns immediately. Use [`Lock::wait`](super::Lock::wait) to
        /// wait for the lock, and drop the [`Lock`](super::Lock) to release it. [`acquire`](Self::acquire)
        /// requests and waits in one call.
        ///
        /// The voters must [grant leases](crate::settings::ElectionMode::Lease). This member does not have to be a
        /// voter.
        ///
        /// A name has 1 to 255 bytes, and a member can hold or await 1,024 locks, not counting shards. Beyond
        /// 131,072 holders and waiters in the cluster, further requests keep waiting, and `locks_refused`
        /// counts them. Even a free lock takes a round trip, so a wait with a timeout of zero fails.
        ///
        /// A crashed holder that restarts on its state directory frees its locks one lease after that start.
        /// That needs Linux and no reboot in between. It does not apply to the leader, or to an agent that
        /// has given a client a deadline.
        ///
        /// If a holder does not report to a new leader, its lock stays blocked for 4/3 of the TTL, rounded up
        /// to whole leases. So do the other names in the same one of 1,024 hash buckets: about 9% of all
        /// names if a crashed leader held 100 locks. If a voter that elected the new leader has only just
        /// restarted, or if the voters have just changed, all free locks wait for about four leases.
        ///
        /// # Errors
        ///
        /// Fails if the cluster has no voters that grant leases yet, if the name is empty or too long, if
        /// this member holds or has requested too many locks, or if it has not joined.
        pub fn lock(&self, name: impl Into<String>) -> Result<Lock, bruit_core::Rejected> {
            crate::handle::lock::LockUse::begin(std::sync::Arc::clone(&self.shared), name.into())
                .map(Lock::new)
        }

        /// Requests a lock like [`lock`](Self::lock), with a shorter time to live (TTL) for faster failover.
        ///
        /// If this member crashes, the next member acquires the lock after about 4/3 of `ttl`. In return, the
        /// lock is lost if no leader has renewed it for `ttl`, and its work must then stop within a third of
        /// `ttl`. A lock whose TTL is shorter than two leases (`election.lease`) may not survive a crash of
        /// the leader. Requests for the same name may have different TTLs.
        ///
        /// Prefer one TTL for each name: a new leader waits for the longest TTL among a missing holder and
        /// its waiters. A holder renews six times per TTL, so a shorter TTL causes more traffic.
        ///
        /// If the voters have a shorter lease than this member, their maximum TTL and time to stop apply.
        ///
        /// # Errors
        ///
        /// Fails like [`lock`](Self::lock). Also fails unless `ttl` is between four times
        /// `membership.probe_timeout` and three times `election.lease`, which is the default.
        #[doc(alias = "TTL")]
        pub fn lock_for(
            &self,
            name: impl Into<String>,
            ttl: std::time::Duration,
        ) -> Result<Lock, bruit_core::Rejected> {
            crate::handle::lock::LockUse::begin_for(std::sync::Arc::clone(&self.shared), name.into(), ttl)
                .map(Lock::new)
        }
    };
    (@candidacy) => {
        /// Steps down as leader, and withdraws from elections until [`stand`](Self::stand) is called.
        ///
        /// # Errors
        ///
        /// Fails if elections are disabled on this node, or if it has stopped.
        #[doc(alias = "failover", alias = "step down")]
        pub fn resign(&self) -> Result<(), bruit_core::Rejected> {
            self.command(bruit_core::Command::Resign).map(drop)
        }

        /// Makes this member a candidate again after [`resign`](Self::resign).
        ///
        /// # Errors
        ///
        /// Fails if elections are disabled on this node, or if it has stopped.
        pub fn stand(&self) -> Result<(), bruit_core::Rejected> {
            self.command(bruit_core::Command::Stand).map(drop)
        }
    };
}
