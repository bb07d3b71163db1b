//! Holds the reads of a key while a shared write contains an update that has ended as unknown.
//!
//! The caller learns the outcome by reading the key, so the write must not take effect after that read. The node
//! ensures this for the writes that it reports as unknown itself (rule I8).

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bruit_core::Time;
use bruit_core::registers::{Dequeued, RegisterRequest, RequestQueue};
use bruit_core::sorted::SortedMap;

#[derive(Debug)]
pub(super) struct UnsettledWrites<T> {
    reads_by_key: SortedMap<Arc<str>, RequestQueue<T>>,
}

impl<T> UnsettledWrites<T> {
    pub(super) const fn new() -> Self {
        Self { reads_by_key: SortedMap::new() }
    }

    pub(super) fn insert(&mut self, key: Arc<str>, empty: RequestQueue<T>) {
        self.reads_by_key.entry(key).or_insert(empty);
    }

    /// Returns the queue in which a request must wait, if there is one.
    pub(super) fn queue_for(&mut self, request: &RegisterRequest) -> Option<&mut RequestQueue<T>> {
        let from = request.key.as_str();
        let (key, _) = self.reads_by_key.range::<str, _>((Included(from), Unbounded)).next()?;
        let is_read =
            if request.is_list() { key.starts_with(from) } else { **key == *from && !request.is_write() };

        let key = is_read.then(|| Arc::clone(key))?;
        self.reads_by_key.get_mut(&key)
    }

    /// Returns the reads that have waited for the write to a key, which has ended.
    pub(super) fn settle(&mut self, key: &str) -> impl Iterator<Item = T> + use<T> {
        self.reads_by_key.remove(key).into_iter().flat_map(|mut reads| reads.drain())
    }

    pub(super) fn pop_expired(&mut self, now: Time) -> Option<T> {
        let (Dequeued::Expired(read) | Dequeued::Ready(read)) =
            self.reads_by_key.values_mut().find_map(|reads| reads.pop(false, now))?;
        Some(read)
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.reads_by_key.values().filter_map(RequestQueue::next_deadline).min()
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        std::mem::take(&mut self.reads_by_key).into_values().flat_map(|mut reads| reads.drain())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_the_reads_of_the_key_wait_for_its_write() {
        let mut writes = UnsettledWrites::new();
        writes.insert("a/1".into(), RequestQueue::new(Duration::from_secs(1)));

        let [get, list] = [RegisterRequest::get, RegisterRequest::list];
        let requests = [get("a/1"), list("a/"), get("a/"), list("b"), RegisterRequest::put("a/1", "")];
        for (index, request) in requests.iter().enumerate() {
            if let Some(queue) = writes.queue_for(request) {
                queue.push(index, None, Time::ZERO);
            }
        }
        assert_eq!(writes.settle("a/1").collect::<Vec<_>>(), [0, 1]);
        assert!(writes.queue_for(&requests[0]).is_none());
    }
}
