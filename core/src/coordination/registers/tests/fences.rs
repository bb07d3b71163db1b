//! Fencing tokens, their eviction, and the holders that they must not block (rule I9).

use std::string::{String, ToString as _};
use std::vec::Vec;

use super::{Cluster, roster_of};
use crate::api::command::Command;
use crate::api::error::Rejected;
use crate::base::id::Slot;
use crate::coordination::registers::{Fence, RegisterError, RegisterRequest};
use crate::membership::quorum::RosterChange;
use crate::node::Node;

fn fenced_put(lock: &str, token: u64) -> RegisterRequest {
    RegisterRequest::put("key", "fenced").fenced(Fence::lock(lock, token))
}

impl Cluster {
    fn with_few_fences() -> Self {
        let mut cluster = Self::new();
        cluster.restart_as(&[1, 2, 3], Node::with_tiny_limits);
        cluster
    }

    pub(super) fn token(&self, id: u64, lock: &str) -> Option<u64> {
        self.lan.nodes[&id].locks().token(lock, self.lan.now)
    }

    pub(super) fn lease(&self) -> u64 {
        self.lan.nodes[&self.leader()].election().token(self.lan.now).expect("it leads")
    }

    pub(super) fn acquire(&mut self, id: u64, lock: &str) -> u64 {
        self.lan.command(id, Command::Lock(lock.into()));
        for _ in 0..400 {
            self.lan.run(100);
            if let Some(token) = self.token(id, lock) {
                return token;
            }
        }
        panic!("the lock is not granted");
    }

    /// Lets member 4 acquire and release a lock, and returns its token.
    fn acquire_and_release(&mut self, lock: &str) -> u64 {
        let token = self.acquire(4, lock);
        self.lan.command(4, Command::Unlock(lock.into()));
        self.lan.run(100);
        token
    }

    fn stored_fence(&self, id: u64, lock: &str) -> Option<u64> {
        let mut fences = self.lan.nodes[&id].registers().fences();
        fences.find(|fence| *fence == Fence::lock(lock, fence.token)).map(|fence| fence.token)
    }

    /// Runs more jobs, each under its own lock, than the table has fences.
    fn evict_fences(&mut self) {
        for number in 0..8 {
            let lock = format!("job {number}");
            let token = self.acquire(4, &lock);
            assert!(self.request(fenced_put(&lock, token)).is_ok());
            self.lan.command(4, Command::Unlock(lock));
        }
    }
}

// Rule I9.
#[test]
fn fenced_read_blocks_earlier_holders_of_the_same_lock() {
    let mut cluster = Cluster::new();
    assert!(cluster.request(RegisterRequest::get("absent").fenced(Fence::lock("job", 8))).is_ok());

    assert_eq!(cluster.request(fenced_put("job", 7)), Err(RegisterError::Fenced { by: 8 }));
    assert_eq!(cluster.value(), "first");
    assert!(cluster.request(fenced_put("job", 8)).is_ok());
    assert!(cluster.request(fenced_put("other job", 7)).is_ok());
}

// Rule I9.
#[test]
fn grant_raises_the_stored_fence_without_a_request_of_the_new_holder() {
    for holder in [4, 3] {
        let mut cluster = Cluster::new();
        let earlier = cluster.acquire_and_release("job");
        assert!(cluster.request(fenced_put("job", earlier)).is_ok());

        let later = cluster.acquire(holder, "job");
        cluster.lan.command(holder, Command::Unlock("job".into()));
        cluster.lan.run(100);
        cluster.crash(3);
        cluster.lan.run(25_000);

        assert_eq!(cluster.request(fenced_put("job", earlier)), Err(RegisterError::Fenced { by: later }));
    }
}

// Rule I9.
#[test]
fn first_fence_of_a_held_lock_is_that_of_its_holder() {
    let mut cluster = Cluster::new();
    let earlier = cluster.acquire_and_release("job");
    let later = cluster.acquire(1, "job");
    assert_eq!(cluster.stored_fence(3, "job"), None, "a lock without fenced requests costs no write");

    assert_eq!(cluster.request(fenced_put("job", earlier)), Err(RegisterError::Fenced { by: later }));
    cluster.lan.command(1, Command::Unlock("job".into()));
    cluster.lan.run(100);
    assert_eq!(cluster.request(fenced_put("job", earlier)), Err(RegisterError::Fenced { by: later }));
}

// Rule I9.
#[test]
fn first_claim_raises_a_fence_that_the_previous_leader_has_not_stored() {
    let mut cluster = Cluster::new();
    let earlier = cluster.acquire_and_release("job");
    assert!(cluster.request(fenced_put("job", earlier)).is_ok());

    let writes = cluster.lan.stored.len();
    let later = cluster.acquire(4, "job");
    cluster.roll_back_registers(&[1, 2, 3], writes);
    for id in [1, 2, 3] {
        cluster.start(id, |node| node);
    }
    assert_eq!(cluster.stored_fence(3, "job"), Some(earlier));
    cluster.lan.run(25_000);

    assert_eq!(cluster.stored_fence(1, "job"), Some(later));
}

// Rule I9.
#[test]
fn new_leader_refuses_the_token_of_its_predecessor() {
    let mut cluster = Cluster::new();
    let earlier = RegisterRequest::put("key", "late").fenced(Fence::leader(cluster.lease()));
    cluster.lan.command(3, Command::Resign);
    cluster.lan.run(5_000);

    assert_eq!(cluster.request(earlier), Err(RegisterError::Fenced { by: cluster.lease() }));
}

// Rules I9 and E34.
#[test]
fn raised_fence_does_not_depose_its_leader_in_the_next_term() {
    let mut cluster = Cluster::with_few_fences();
    let earlier = cluster.acquire_and_release("job");
    assert!(cluster.request(fenced_put("job", earlier)).is_ok());
    cluster.acquire(4, "job");

    let lease = cluster.lease();
    let first = cluster.put("first term");

    // The results fill the table of the sessions, which ends the term.
    for number in 0..60 {
        cluster.submit(1 + number % 4, Command::Register(RegisterRequest::put(number.to_string(), "")));
    }
    cluster.lan.run(15_000);

    assert!(cluster.put("next term").epoch > first.epoch);
    assert_eq!(cluster.lease(), lease);
}

// Rule I9.
#[test]
fn many_grants_share_their_entries() {
    let mut cluster = Cluster::new();
    let locks: Vec<String> = (0..60).map(|number| format!("shard {number}")).collect();
    for lock in &locks {
        cluster.submit(4, Command::Register(fenced_put(lock, 1)));
    }
    cluster.lan.run(1_000);

    let before = cluster.put("before");
    for lock in &locks {
        cluster.lan.command(4, Command::Lock(lock.clone()));
    }
    cluster.acquire(4, "last");
    let after = cluster.put("after");

    for lock in &locks {
        assert_eq!(cluster.stored_fence(1, lock), cluster.token(4, lock), "{lock}");
    }
    assert!(after.number - before.number < 30, "{before} to {after}");
}

// Rule I9.
#[test]
fn stale_token_is_refused_after_its_fence_is_evicted() {
    let mut cluster = Cluster::with_few_fences();
    for (lock, token) in [("busy", 1), ("idle", 20), ("c", 30), ("d", 40), ("busy", 1), ("e", 50)] {
        assert!(cluster.request(fenced_put(lock, token)).is_ok());
    }

    for lock in ["idle", "never used"] {
        assert_eq!(cluster.request(fenced_put(lock, 19)), Err(RegisterError::Fenced { by: 20 }));
    }
    assert!(cluster.request(fenced_put("busy", 1)).is_ok());
}

// Rule I9.
#[test]
fn new_tokens_exceed_stored_fences_after_the_clocks_go_back() {
    let mut cluster = Cluster::unused(|lan| lan.run(1_000_000));
    let token_of = |cluster: &Cluster| cluster.lan.nodes[&cluster.leader()].election().token(cluster.lan.now);
    let old = token_of(&cluster).expect("it leads");
    assert!(cluster.request(fenced_put("job", old)).is_ok());

    cluster
        .lan
        .stored
        .retain(|(_, slot, ..)| !matches!(slot, Slot::Epoch | Slot::SeenSet | Slot::Ballot | Slot::Map));
    cluster.lan.in_flight.clear();
    cluster.lan.now = crate::base::time::Time::ZERO;
    cluster.restart(&[1, 2, 3, 4]);

    assert!(token_of(&cluster) > Some(old));
}

#[test]
fn token_that_was_not_issued_is_not_recorded() {
    let mut cluster = Cluster::new();
    let token = cluster.acquire(4, "job");

    for fence in [Fence::lock("job", token + 1), Fence::leader(token), Fence { lock: Fence::TABLE_ID, token }]
    {
        let result = cluster.request(RegisterRequest::get("key").fenced(fence));
        assert_eq!(result, Err(Rejected::UnissuedToken(fence.token).into()));
    }
    assert!(cluster.request(fenced_put("job", token)).is_ok());
}

#[test]
fn eviction_spares_the_leader_the_holders_and_the_table_id() {
    let mut cluster = Cluster::with_few_fences();
    let history = |cluster: &Cluster| cluster.lan.nodes[&1].registers().replicas()[0].history;
    let id = history(&cluster);
    let token = cluster.acquire(4, "long");
    assert!(cluster.request(fenced_put("long", token)).is_ok());
    cluster.evict_fences();

    assert!(cluster.request(fenced_put("long", token)).is_ok());
    assert!(cluster.request(RegisterRequest::get("key").fenced(Fence::leader(cluster.lease()))).is_ok());
    assert_eq!(history(&cluster), id);
}

#[test]
fn fenced_holder_loses_its_lock_and_gets_a_usable_token() {
    let mut cluster = Cluster::with_few_fences();
    let token = cluster.acquire(4, "long");
    cluster.evict_fences();

    core::assert_matches!(cluster.request(fenced_put("long", token)), Err(RegisterError::Fenced { .. }));
    assert_eq!(cluster.token(4, "long"), None);
    let token = cluster.acquire(4, "long");
    assert!(cluster.request(fenced_put("long", token)).is_ok());
}

#[test]
fn holder_under_a_forced_roster_fences_the_earlier_holders() {
    let mut cluster = Cluster::new();
    cluster.lan.side.insert(3, 1);
    cluster.lan.run(15_000);
    cluster.acquire(4, "job");
    let earlier = cluster.acquire(4, "job");
    assert!(cluster.request(fenced_put("job", earlier)).is_ok());
    cluster.lan.command(4, Command::Unlock("job".into()));

    cluster.lan.command(3, Command::ChangeRoster(RosterChange::Force(roster_of(&[3]))));
    cluster.lan.run(10_000);
    cluster.lan.side.clear();
    cluster.lan.run(60_000);

    let later = cluster.acquire(3, "job");
    assert!(cluster.request(fenced_put("job", later)).is_ok());
    assert_eq!(cluster.request(fenced_put("job", earlier)), Err(RegisterError::Fenced { by: later }));
}

// Rule E34.
#[test]
fn forced_leader_takes_a_new_lease_above_a_claimed_token() {
    for voters in [&[3][..], &[3, 5, 6]] {
        let mut cluster = Cluster::unused(|_| {});
        for id in [5, 6] {
            cluster.start(id, |node| node);
        }
        cluster.lan.run(4_000);
        cluster.lan.side.extend([(3, 1), (5, 1), (6, 1)]);
        cluster.force(3, voters);

        // The previous majority elects its leader later, and so with a higher token.
        cluster.restart(&[1, 2]);
        let held = cluster.acquire(4, "job");
        cluster.lan.side.clear();
        cluster.lan.run(60_000);

        assert!(cluster.lease() > held);
    }
}
