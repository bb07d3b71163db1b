//! Executes a read on the leader's table, and chooses how its result travels (rules I10, I17 and I18).

use super::env::Env;
use super::list::FrozenList;
use super::message::{Blob, Outcome, Reader, SPAN_BYTES, Span, Stamp};
use super::replica::Replica;
use super::sessions::{QueuedRequest, Sessions};
use super::uploads::Uploads;
use crate::base::id::NodeId;

/// Returns the result of a read while no table exists.
pub(super) fn read_nothing(queued: &QueuedRequest) -> Outcome {
    let rows = Blob::Inline(alloc::vec::Vec::new());
    match queued.reader {
        Reader::Watch { .. } => {
            Outcome::Changes { span: Span { after: None, stamp: Stamp::default(), count: 0 }, rows }
        }
        Reader::Application if queued.request.is_list() => Outcome::Listed(rows),
        Reader::Application => Outcome::Value(None),
    }
}

/// What a read needs of the leader.
pub(super) struct Reads<'a> {
    pub(super) replica: &'a Replica,
    pub(super) sessions: &'a Sessions,
    pub(super) uploads: &'a mut Uploads,
}

impl Reads<'_> {
    pub(super) fn execute(self, queued: &QueuedRequest, env: &mut Env<'_>) -> Outcome {
        // A member of 0.2.0 cannot repeat a read that has found no room.
        let without_room =
            if env.has_channel(queued.client.member) { Outcome::Deferred } else { Outcome::Expired };
        self.read(queued, env).unwrap_or(without_room)
    }

    /// Returns `None` if the member has no room for the result.
    fn read(mut self, queued: &QueuedRequest, env: &mut Env<'_>) -> Option<Outcome> {
        let (member, key) = (queued.client.member, &queued.request.key);
        if let Reader::Watch { since } = queued.reader {
            let (span, list) = self.changes(key, since);
            return self.offer(member, list, SPAN_BYTES, env).map(|rows| Outcome::Changes { span, rows });
        }

        if queued.request.is_list() {
            let list = FrozenList::of_page(self.replica.table.rows(), key, queued.request.page());
            return self.offer(member, list, 0, env).map(Outcome::Listed);
        }

        let register = self.replica.table.get(key);
        let is_long = register.is_some_and(|register| register.value.len() > env.limits.inline_bytes);
        (!is_long || self.has_room_for_long_result(member, env)).then(|| Outcome::Value(register.cloned()))
    }

    /// Returns the changes of a prefix since a state, or else all its rows.
    fn changes(&self, prefix: &str, since: Option<Stamp>) -> (Span, FrozenList) {
        let Replica { table, changes, .. } = self.replica;
        let after = since.filter(|since| changes.leads_to(*since, table.stamp));
        let span = Span { after, stamp: table.stamp, count: table.rows().extent(prefix, usize::MAX).1.rows };

        // Deletions can make the changes larger than any download.
        let all = FrozenList::new(table.rows(), prefix);
        match after.and_then(|after| changes.changes(table.rows(), prefix, after, all.len())) {
            Some(rows) => (span, FrozenList::of_all(rows)),
            None => (Span { after: None, ..span }, all),
        }
    }

    /// Returns a list as it is sent, or `None` if its member has no room for it.
    fn offer(
        &mut self,
        member: NodeId,
        list: FrozenList,
        extra_bytes: usize,
        env: &mut Env<'_>,
    ) -> Option<Blob> {
        if list.len() + extra_bytes <= env.limits.inline_bytes {
            Some(Blob::Inline(list.encode()))
        } else if member == env.me || list.len() <= env.limits.long_list_bytes && env.has_channel(member) {
            self.has_room_for_long_result(member, env).then(|| Blob::Inline(list.encode()))
        } else {
            self.uploads.offer_list(member, list, self.replica.written_bytes, env)
        }
    }

    fn has_room_for_long_result(&self, member: NodeId, env: &Env<'_>) -> bool {
        let unsent_bytes = self.sessions.unsent_long_bytes(member, env);
        if member == env.me {
            // The leader's own results are copied at once, which takes time and memory.
            return unsent_bytes < env.limits.upload_bytes / 2;
        }
        env.has_room_for_long_result(member, unsent_bytes)
    }
}
