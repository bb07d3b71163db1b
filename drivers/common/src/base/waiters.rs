//! The threads and tasks that wait for a node.
//!
//! A change wakes only the waiters of its topic, and wakes them in the order of their creation, so that a
//! simulated run is reproducible.

#![cfg_attr(not(feature = "udp"), allow(dead_code, unreachable_pub, reason = "only the UDP drivers wait"))]

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use bruit_core::Notice;
use bruit_core::requests::RequestId;

/// The part of a node that a caller waits for. The stop of the node concerns every topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Topic {
    /// Any notice, command or change of the phase.
    Status,
    /// The membership view.
    Members,
    /// The member maps, or the view.
    Maps,
    /// The KV store.
    Kv,
    /// The lock with this name.
    Lock(String),
    /// The shard set with this name.
    Shards(String),
    /// One shard of a set.
    Shard(String, u16),
    /// One shard of a set, or its requests.
    Requests(String, u16),
    /// Only the stop.
    End,
    /// The cancellation of a taken request.
    Cancellation(RequestId),
}

/// The waiters of one node. They have their own mutex, so a [`Waiter`] can be dropped while the driver is
/// locked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiters(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    topics: BTreeMap<Topic, BTreeMap<u64, Waker>>,
    created: u64,
    /// The wake-ups that are due, in order. It is `Some` only while a [`DeferredWakes`] exists.
    deferred: Option<Vec<Waker>>,
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, topic: Topic) -> Waiter {
        let mut registry = self.lock();
        registry.created += 1;
        Waiter { waiters: self.clone(), topic, number: registry.created }
    }

    pub(crate) fn wake(&self, topic: &Topic) {
        let Some(wakers) = self.lock().topics.remove(topic) else { return };
        self.wake_tasks(wakers.into_values());
    }

    pub(crate) fn wake_all(&self) {
        let topics = std::mem::take(&mut self.lock().topics);
        self.wake_tasks(topics.into_values().flat_map(BTreeMap::into_values));
    }

    pub(crate) fn wake_tasks(&self, wakers: impl IntoIterator<Item = Waker>) {
        if let Some(deferred) = &mut self.lock().deferred {
            return deferred.extend(wakers);
        }
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Delays all wake-ups until the result is dropped, which should be after the driver is unlocked. Waking a
    /// task of another thread takes a system call, and that task would then block on the driver.
    pub(crate) fn defer(&self) -> DeferredWakes<'_> {
        self.lock().deferred.get_or_insert_default();
        DeferredWakes(self)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other notices change only the status")]
    pub(crate) fn on_notice(&self, notice: &Notice<'_>) {
        match notice {
            Notice::Member { .. } => {
                self.wake(&Topic::Members);
                self.wake(&Topic::Maps);
            }
            Notice::StoreChanged => self.wake(&Topic::Maps),
            Notice::KvChanged => self.wake(&Topic::Kv),
            Notice::Lock { name, .. } => self.wake(&Topic::Lock(name.to_string())),
            Notice::Shards { set, .. } => self.wake(&Topic::Shards(set.to_string())),
            Notice::Shard { set, shard, .. } => {
                self.wake(&Topic::Shard(set.to_string(), *shard));
                self.wake(&Topic::Requests(set.to_string(), *shard));
                self.wake(&Topic::Shards(set.to_string()));
            }
            _ => {}
        }
    }
}

/// Wakes the deferred tasks when it is dropped, so that even a panic loses no wake-up.
#[must_use = "dropping it ends the delay"]
pub(crate) struct DeferredWakes<'a>(&'a Waiters);

impl Drop for DeferredWakes<'_> {
    fn drop(&mut self) {
        let deferred = self.0.lock().deferred.take();
        deferred.into_iter().flatten().for_each(Waker::wake);
    }
}

/// One caller's interest in a topic. Dropping it removes its waker.
pub struct Waiter {
    waiters: Waiters,
    topic: Topic,
    number: u64,
}

impl Waiter {
    /// Wakes `waker` once, at the next change. Keep the driver locked from the check of the condition until
    /// this call, or a change can be missed.
    pub fn register(&self, waker: &Waker) {
        self.waiters.lock().topics.entry(self.topic.clone()).or_default().insert(self.number, waker.clone());
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut registry = self.waiters.lock();
        let Some(wakers) = registry.topics.get_mut(&self.topic) else { return };
        wakers.remove(&self.number);
        if wakers.is_empty() {
            registry.topics.remove(&self.topic);
        }
    }
}

impl fmt::Debug for Waiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topic.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::task::Wake;

    use super::*;

    struct Reporter(usize, Sender<usize>);

    impl Wake for Reporter {
        fn wake(self: Arc<Self>) {
            self.1.send(self.0).expect("the test receives");
        }
    }

    #[test]
    fn a_change_wakes_only_the_waiters_for_its_topic() {
        let waiters = Waiters::default();
        let (sender, woken) = channel();
        let all = [Topic::Kv, Topic::Lock("job".into()), Topic::Kv].map(|topic| waiters.add(topic));
        for (index, waiter) in all.iter().enumerate().rev() {
            waiter.register(&Arc::new(Reporter(index, sender.clone())).into());
        }

        waiters.on_notice(&Notice::KvChanged);
        assert!(woken.try_iter().eq([0, 2]));

        drop(all);
        assert!(waiters.lock().topics.is_empty());
    }

    #[test]
    fn deferred_wake_ups_keep_their_order_and_later_ones_are_immediate() {
        let waiters = Waiters::default();
        let (sender, woken) = channel();
        let waker = |index| Waker::from(Arc::new(Reporter(index, sender.clone())));
        let waiter = waiters.add(Topic::Kv);
        waiter.register(&waker(1));

        let deferred = waiters.defer();
        waiters.wake_tasks([waker(0)]);
        waiters.wake(&Topic::Kv);
        assert_eq!(woken.try_iter().count(), 0);

        drop(deferred);
        waiters.wake_tasks([waker(2)]);
        assert!(woken.try_iter().eq([0, 1, 2]));
    }
}
