//! Executes a read on the leader's table, and chooses how its result travels (rules I10, I17 and I18).

use super::env::Env;
use super::list::FrozenList;
use super::message::{Blob, Outcome, Reader, SPAN_BYTES, Span, Stamp};
use super::replica::Replica;
use super::sessions::{QueuedRequest, Sessions};
use super::uploads::Uploads;
use crate::api::rows::Rows;
use crate::base::id::NodeId;

/// Changes are collected in one step, so a watch that has missed more gets a list.
const CHANGE_BYTES_MAX: usize = 8 << 20;

/// Returns the result of a read while no table exists.
pub(super) fn read_nothing(queued: &QueuedRequest) -> Outcome {
    let rows = Blob::Inline(alloc::vec::Vec::new());
    match queued.reader {
        Reader::Watch { .. } => {
            Outcome::Changes { span: Span { after: None, stamp: Stamp::default(), count: 0 }, rows }
        }
        Reader::Application | Reader::Snapshot if queued.request.is_list() => Outcome::Listed(rows),
        Reader::Application | Reader::Snapshot => Outcome::Value(None),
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
            let (span, rows) = self.changes(key, since);
            return self.offer(member, rows, SPAN_BYTES, env).map(|rows| Outcome::Changes { span, rows });
        }

        if queued.request.is_list() {
            let (after, count) = queued.request.page();
            let rows = self.replica.table.rows().page(key, after, count);
            return self.offer(member, rows, 0, env).map(Outcome::Listed);
        }

        let register = self.replica.table.get(key);
        let is_long = register.is_some_and(|register| register.value.len() > env.limits.inline_bytes);
        (!is_long || self.has_room_for_long_result(member, env)).then(|| Outcome::Value(register.cloned()))
    }

    /// Returns the changes of a prefix since a state, or else all its rows.
    fn changes(&self, prefix: &str, since: Option<Stamp>) -> (Span, Rows) {
        let Replica { table, changes, .. } = self.replica;
        let after = since.filter(|since| changes.leads_to(*since, table.stamp));
        let (_, all) = table.rows().extent(prefix, usize::MAX);
        let span = Span { after, stamp: table.stamp, count: all.rows };

        // Deletions can make the changes larger than any download.
        match after
            .and_then(|after| changes.changes(table.rows(), prefix, after, all.bytes.min(CHANGE_BYTES_MAX)))
        {
            Some(rows) => (span, rows),
            None => (Span { after: None, ..span }, table.rows().page(prefix, None, usize::MAX)),
        }
    }

    /// Returns a list as it is sent, or `None` if its member has no room for it.
    fn offer(&mut self, member: NodeId, rows: Rows, extra_bytes: usize, env: &mut Env<'_>) -> Option<Blob> {
        let len = rows.size().bytes;
        if member == env.me {
            let is_short = len + extra_bytes <= env.limits.inline_bytes;
            return (is_short || self.has_room_for_long_result(member, env)).then_some(Blob::Local(rows));
        }

        let list = FrozenList::new(rows);
        if len + extra_bytes <= env.limits.inline_bytes {
            Some(Blob::Inline(list.encode()))
        } else if len <= env.limits.long_list_bytes && env.has_channel(member) {
            self.has_room_for_long_result(member, env).then(|| Blob::Inline(list.encode()))
        } else {
            self.uploads.offer_list(member, list, self.replica.tail.written_bytes, env)
        }
    }

    fn has_room_for_long_result(&self, member: NodeId, env: &Env<'_>) -> bool {
        let unsent_bytes = self.sessions.unsent_long_bytes(member, env);
        if member == env.me {
            // The leader's own results may be copied at once, which takes time and memory.
            return unsent_bytes < env.limits.upload_bytes / 2;
        }
        env.has_room_for_long_result(member, unsent_bytes)
    }
}
