//! Counts how often a run reaches the limits of the core. A limit that no run reaches is untested.

use core::cell::RefCell;
use std::rc::Rc;

use bruit_core::locks::LockState;
use bruit_core::{Answer, Field, Node, Notice, Rejected};

use crate::checks::is_last_tiny_token;
use crate::kernel::{Applied, Check, Cluster, Happening, Violation};

/// Counts how often a run reaches the members' limits. It never fails the run. Clones share their counts.
#[derive(Clone, Debug, Default)]
pub(super) struct LimitProbe(Rc<RefCell<Applied>>);

impl LimitProbe {
    /// Adds this probe's counts to the simulator's counts in `applied`.
    pub(super) fn add_to(&self, mut applied: Applied) -> Applied {
        let counts = self.0.borrow();
        applied.kv_writes = counts.kv_writes;
        applied.limit_cache_bytes = counts.limit_cache_bytes;
        applied.limit_pending_bytes = counts.limit_pending_bytes;
        applied.limit_quota = counts.limit_quota;
        applied.limit_quota_after_merge = counts.limit_quota_after_merge;
        applied.limit_member_locks = counts.limit_member_locks;
        applied.limit_leader_locks = counts.limit_leader_locks;
        applied.limit_lock_tokens = counts.limit_lock_tokens;
        applied.limit_queries = counts.limit_queries;
        applied.limit_register_round = counts.limit_register_round;
        applied
    }
}

impl Check<Cluster<Node>> for LimitProbe {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events show a limit")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let counts = &mut *self.0.borrow_mut();
        match *happening {
            Happening::Answered { answer, .. } => match answer {
                Ok(Answer::Kv { .. }) => counts.kv_writes += 1,
                Err(Rejected::Busy { .. }) => counts.limit_pending_bytes += 1,
                Err(Rejected::OverQuota { .. }) => counts.limit_quota += 1,
                Err(Rejected::TooMany { what: Field::Locks, .. }) => counts.limit_member_locks += 1,
                Err(Rejected::TooMany { what: Field::Queries, .. }) => counts.limit_queries += 1,
                _ => {}
            },
            Happening::Notice { notice: Notice::Lock { state: LockState::Held { token }, .. }, node } => {
                let is_tiny = cluster.node(node).is_some_and(|node| node.locks().has_tiny_limits());
                counts.limit_lock_tokens += u64::from(is_tiny && is_last_tiny_token(*token));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let counts = &mut *self.0.borrow_mut();
        for (_, node) in cluster.nodes() {
            let config = node.config();
            // A cache evicts whole messages, so it counts as full when it is slightly below its limit.
            let is_full = node.usage().cached_bytes >= config.broadcast.cache_bytes_max as usize / 10 * 9;
            counts.limit_cache_bytes += u64::from(is_full);
            counts.limit_quota_after_merge +=
                u64::from(node.kv().usage().bytes > config.store.quota_bytes as usize);
            counts.limit_leader_locks += node.stats().locks_refused;
            counts.limit_register_round += node.stats().register_rounds_enlarged;
        }
        Ok(())
    }
}
