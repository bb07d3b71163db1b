//! The threads and tasks that wait for a node.
//!
//! A change wakes only the waiters of its topic, and wakes them in the order of their creation, so that a
//! simulated run is reproducible.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use bruit_core::requests::RequestId;
use bruit_core::sorted::SortedMap;
use bruit_core::store::Cursor;
use bruit_core::{Node, Notice};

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
    /// A disk write of the KV store or the local map has succeeded or failed.
    DataStored,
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
    /// The keys with this prefix.
    Keys(KeySpace, String),
    /// The turn of one local user of a lock.
    LockUser(u64),
    /// The watch of the registers with this prefix.
    Registers(String),
}

/// A store whose keys can be watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum KeySpace {
    /// The member maps.
    Maps,
    /// The KV store.
    Kv,
}

impl KeySpace {
    fn cursor(self, node: &Node) -> Cursor {
        match self {
            Self::Maps => node.store().cursor(),
            Self::Kv => node.kv().cursor(),
        }
    }

    /// Returns the keys that have changed since a cursor, or `None` if the node no longer knows them all.
    fn changed_keys(self, node: &Node, since: Cursor) -> Option<Vec<Cow<'_, str>>> {
        Some(match self {
            Self::Maps => {
                node.store().changes("", since).ok()?.into_iter().map(|change| change.key).collect()
            }
            Self::Kv => node.kv().changes("", since).ok()?.into_iter().map(|change| change.key).collect(),
        })
    }
}

/// The waiters of one node. They have their own mutex, so a [`Waiter`] can be dropped while the driver is
/// locked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiters(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    topics: SortedMap<Topic, SortedMap<u64, Waker>>,
    created: u64,
    /// The number of existing watches on each key space, whether or not they wait.
    key_watches: SortedMap<KeySpace, usize>,
    /// For each store with registered watchers, the position up to which no change has concerned them.
    examined: SortedMap<KeySpace, Cursor>,
    /// That position for each watcher that has been woken, and has not read its changes yet.
    skipped: SortedMap<u64, Cursor>,
    /// The wake-ups that are due, in order. It is `Some` only while a [`DeferredWakes`] exists.
    deferred: Option<Vec<Waker>>,
}

impl Registry {
    /// Removes the waiters of a topic, and returns their wakers.
    fn take(&mut self, topic: &Topic) -> SortedMap<u64, Waker> {
        let wakers = self.topics.remove(topic).unwrap_or_default();
        if let Topic::Keys(space, _) = topic
            && let Some(examined) = self.examined.get(space)
        {
            self.skipped.extend(wakers.keys().map(|number| (*number, *examined)));
        }
        wakers
    }

    fn watched(&self, space: KeySpace) -> impl Iterator<Item = &Topic> {
        let topics = self.topics.range(Topic::Keys(space, String::new())..).map(|(topic, _)| topic);
        topics.take_while(move |topic| matches!(topic, Topic::Keys(other, _) if *other == space))
    }

    /// Removes the watchers of the keys that have changed, and returns their wakers.
    fn take_watchers(&mut self, space: KeySpace, node: &Node) -> SortedMap<u64, Waker> {
        let mut wakers = SortedMap::new();
        let examined = self.examined.get(&space).copied().filter(|_| self.watched(space).next().is_some());
        let Some(examined) = examined else { return wakers };

        match space.changed_keys(node, examined) {
            Some(keys) => {
                for key in keys {
                    // The cost depends on the length of the key, and not on the number of watchers.
                    let mut topic = Topic::Keys(space, key.into_owned());
                    wakers.extend(self.take(&topic));
                    while let Topic::Keys(_, prefix) = &mut topic
                        && prefix.pop().is_some()
                    {
                        wakers.extend(self.take(&topic));
                    }
                }
            }
            None => {
                for topic in self.watched(space).cloned().collect::<Vec<_>>() {
                    wakers.extend(self.take(&topic));
                }
            }
        }

        self.examined.insert(space, space.cursor(node));
        wakers
    }
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, topic: Topic) -> Waiter {
        let mut registry = self.lock();
        registry.created += 1;
        if let Topic::Keys(space, _) = topic {
            *registry.key_watches.entry(space).or_default() += 1;
        }
        Waiter { waiters: self.clone(), topic, number: registry.created }
    }

    pub(crate) fn has_key_watch(&self, space: KeySpace) -> bool {
        self.lock().key_watches.get(&space).is_some_and(|count| *count > 0)
    }

    pub(crate) fn wake(&self, topic: &Topic) {
        let Some(wakers) = self.lock().topics.remove(topic) else { return };
        self.wake_tasks(wakers.into_values());
    }

    pub(crate) fn wake_all(&self) {
        let mut registry = self.lock();
        let topics: Vec<Topic> = registry.topics.keys().cloned().collect();
        let wakers: Vec<Waker> = topics.iter().flat_map(|topic| registry.take(topic).into_values()).collect();
        drop(registry);
        self.wake_tasks(wakers);
    }

    fn wake_watchers(&self, space: KeySpace, node: &Node) {
        let wakers = self.lock().take_watchers(space, node);
        self.wake_tasks(wakers.into_values());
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
    pub(crate) fn on_notice(&self, notice: &Notice<'_>, node: &Node) {
        match notice {
            Notice::Member { .. } => {
                self.wake(&Topic::Members);
                self.wake(&Topic::Maps);
            }
            Notice::StoreChanged => {
                self.wake(&Topic::Maps);
                self.wake_watchers(KeySpace::Maps, node);
            }
            Notice::KvChanged => {
                self.wake(&Topic::Kv);
                self.wake_watchers(KeySpace::Kv, node);
            }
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
pub(crate) struct Waiter {
    waiters: Waiters,
    topic: Topic,
    number: u64,
}

impl Waiter {
    /// Wakes `waker` once, at the next change. Keep the driver locked from the check of the condition until
    /// this call, or a change can be missed.
    pub(crate) fn register(&self, waker: &Waker) {
        self.waiters.lock().topics.entry(self.topic.clone()).or_default().insert(self.number, waker.clone());
    }

    /// Registers a watcher that has read all changes of its keys.
    pub(crate) fn watch(&self, waker: &Waker, node: &Node) {
        if let Topic::Keys(space, _) = self.topic {
            let mut registry = self.waiters.lock();
            if registry.watched(space).next().is_none() {
                registry.examined.insert(space, space.cursor(node));
            }
        }
        self.register(waker);
    }

    /// Returns the position up to which no change has concerned this watcher, if it has waited since its last
    /// read. It must continue from there, or the changes of other keys would make it fall behind.
    #[must_use]
    pub(crate) fn take_skipped(&self) -> Option<Cursor> {
        let Topic::Keys(space, _) = self.topic else { return None };
        let mut registry = self.waiters.lock();

        let is_waiting =
            registry.topics.get(&self.topic).is_some_and(|wakers| wakers.contains_key(&self.number));
        let skipped = registry.skipped.remove(&self.number);
        if is_waiting { registry.examined.get(&space).copied() } else { skipped }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut registry = self.waiters.lock();
        registry.skipped.remove(&self.number);
        if let Topic::Keys(space, _) = self.topic {
            registry.key_watches.entry(space).and_modify(|count| *count -= 1);
        }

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

    use bruit_core::limits::CHANGES_MAX;
    use bruit_core::{Boot, Command, Config, Event, NodeId, Time, Write};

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

        waiters.wake(&Topic::Kv);
        assert!(woken.try_iter().eq([0, 2]));

        drop(all);
        assert!(waiters.lock().topics.is_empty());
    }

    #[test]
    fn a_write_wakes_only_the_watchers_of_its_key_and_the_others_do_not_fall_behind() {
        let boot = Boot::new(NodeId(1), "one", ([127, 0, 0, 1], 1).into(), 1, [1; 32]);
        let mut node =
            Node::new(boot, Config::local("test"), Time::ZERO).expect("the configuration is valid");
        let waiters = Waiters::default();
        let (sender, woken) = channel();
        let watchers = ["a/", "b/", ""].map(|prefix| waiters.add(Topic::Keys(KeySpace::Kv, prefix.into())));
        for (index, watcher) in watchers.iter().enumerate() {
            watcher.watch(&Arc::new(Reporter(index, sender.clone())).into(), &node);
        }

        let mut put = |key: &str| {
            let before = node.kv().cursor();
            node.handle(Event::Command(Command::Kv(vec![Write::put(key, "x")])), Time::ZERO);
            waiters.on_notice(&Notice::KvChanged, &node);
            before
        };
        for _ in 0..=CHANGES_MAX {
            put("a/key");
        }
        assert!(woken.try_iter().eq([0, 2]));

        let before_its_key = put("b/key");
        assert!(woken.try_iter().eq([1]));
        assert_eq!(watchers[1].take_skipped(), Some(before_its_key));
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
