//! The agent's handlers for KV store requests.

use std::time::{Duration, Instant};
use std::{iter, thread};

use bruit::core::{Answer, Command, Expect, Rejected, Write};
use bruit::data::KvUpdate;

use crate::base::label::quoted;
use crate::member::control::Caller;
use crate::member::handler::RequestHandler;
use crate::protocol::maps::{KvView, WatchStart, WriteView};
use crate::protocol::packed::PackedEntries;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{BUSY_DELETE_TIMEOUT, INITIAL_SYNC_TIMEOUT, Reply};

/// The pause before a delete that was refused as busy is repeated.
const BUSY_RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl RequestHandler {
    /// Writes to the KV store. A conditional write first waits for the initial KV sync.
    pub(crate) fn kv_write(&self, writes: Vec<WriteView>, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let if_changed = writes.iter().any(|write| write.if_changed);
        if if_changed && !writes.iter().all(|write| write.if_changed) {
            return Err(Refusal::invalid("if_changed must be set for all writes of a request, or for none"));
        }

        let writes = writes.into_iter().map(WriteView::write).collect::<Result<Vec<_>, _>>()?;
        if if_changed || writes.iter().any(|write| write.expect != Expect::Anything) {
            self.bruit.kv().complete(INITIAL_SYNC_TIMEOUT);
        }

        let expects_absent = writes.iter().any(|write| write.expect == Expect::Nothing);
        let command = if if_changed { Command::KvIfChanged(writes) } else { Command::Kv(writes) };
        match self.write_when_free(&command, caller) {
            Ok(Answer::Kv { version, replaced }) => {
                let without = self.bruit.read(|node| node.kv().members_without());
                Ok(Reply::KvWritten { version: version.to_string(), replaced, without })
            }
            Ok(other) => Err(format!("unexpected result from the node: {other:?}").into()),
            Err(Rejected::Conflict { key, version: Some(version) }) if expects_absent => {
                let text = format!("{} already has a value, at version {version}", quoted(&key));
                Err(Refusal::new(Code::Conflict, text))
            }
            Err(rejected) => Err(self.refusal_for(&rejected)),
        }
    }

    /// Runs a write, and repeats it while its deletes must wait for earlier ones to reach the other members.
    fn write_when_free(&self, command: &Command, caller: &Caller<'_>) -> Result<Answer, Rejected> {
        let started = Instant::now();
        loop {
            match self.bruit.command(command.clone()) {
                Err(Rejected::Busy { .. })
                    if started.elapsed() < BUSY_DELETE_TIMEOUT && !caller.has_hung_up() =>
                {
                    thread::sleep(BUSY_RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }

    /// Imports a batch of a backup. Put-if-absent writes to existing keys are skipped and counted.
    pub(crate) fn kv_import(&self, writes: Vec<WriteView>) -> Result<Reply, Refusal> {
        let writes = writes.into_iter().map(WriteView::write).collect::<Result<Vec<_>, _>>()?;
        self.bruit.kv().complete(INITIAL_SYNC_TIMEOUT);

        let count = writes.len();
        let new: Vec<Write> = self.bruit.read(|node| {
            let is_kept =
                |write: &Write| write.expect == Expect::Nothing && node.kv().get(&write.key).is_some();
            writes.into_iter().filter(|write| !is_kept(write)).collect()
        });
        let kept = count - new.len();

        if !new.is_empty() {
            self.bruit.command(Command::Kv(new)).map_err(|rejected| self.refusal_for(&rejected))?;
        }
        Ok(Reply::KvImported { kept })
    }

    pub(crate) fn kv_usage(&self) -> Reply {
        self.bruit.kv().complete(INITIAL_SYNC_TIMEOUT);
        self.bruit.read(|node| Reply::KvUsage {
            bytes: node.kv().usage().bytes,
            quota_bytes: node.config().store.quota_bytes,
        })
    }

    pub(crate) fn kv_get(&self, key: &str) -> Result<Reply, Refusal> {
        let kv = self.bruit.kv();
        // A recently started member may not have the key yet, so retry after the initial KV sync.
        let entry = kv.entry(key).or_else(|| {
            kv.complete(INITIAL_SYNC_TIMEOUT);
            kv.entry(key)
        });

        let entry = entry.ok_or_else(|| {
            let not_synced = self.require_initial_sync().err();
            not_synced.unwrap_or_else(|| {
                Refusal::new(Code::NotFound, format!("key {} not found in the KV store", quoted(key)))
            })
        })?;
        Ok(Reply::KvEntry(KvView::of(&entry)))
    }

    /// Lists the keys with this prefix. Fails instead of returning a partial list, because the client may
    /// save the list as a backup.
    pub(crate) fn kv_list(&self, prefix: &str) -> Result<Reply, Refusal> {
        self.bruit.kv().complete(INITIAL_SYNC_TIMEOUT);
        self.require_initial_sync()?;
        Ok(Reply::PackedKvEntries(self.packed_entries(prefix)))
    }

    fn packed_entries(&self, prefix: &str) -> PackedEntries {
        self.bruit.read(|node| node.kv().list(prefix).collect())
    }

    /// Fails until the initial KV sync is complete.
    fn require_initial_sync(&self) -> Result<(), Refusal> {
        let is_complete = self.bruit.read(|node| node.kv().is_complete());
        if is_complete { Ok(()) } else { Err(self.refusal_for(&Rejected::Incomplete)) }
    }

    /// Streams the changes to keys with this prefix, until the client disconnects or the node stops.
    pub(crate) fn kv_watch(
        &self,
        prefix: &str,
        start: WatchStart,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        if start == WatchStart::Values {
            // Wait for the initial KV sync. Otherwise a client that mirrors the store would treat the missing
            // keys as deleted.
            self.bruit.kv().complete(INITIAL_SYNC_TIMEOUT);
            self.require_initial_sync()?;
        }

        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;

        // The watch starts first, so it may repeat a listed change, but misses none.
        let mut watch = self.bruit.kv().watch(prefix).changes_only();
        let current = (start == WatchStart::Values).then(|| self.packed_entries(prefix));

        let send = |reply| caller.reply(reply);
        send(Reply::Listening {})?;
        if let Some(entries) = current {
            send(Reply::Initial { values: entries.len() })?;
            for entry in entries.iter() {
                send(Reply::KvChanged(entry))?;
            }
        }

        while let Some(update) = subscription.next_item(|within| watch.next_within(within), &self.bruit)? {
            for reply in replies(update) {
                send(reply)?;
            }
        }
        Ok(Reply::Ended {})
    }
}

/// Converts a KV update into replies for a watching client. A client that has fallen behind gets
/// `MissedChanges` and then all current values, from which it rebuilds its state.
fn replies(update: KvUpdate) -> Vec<Reply> {
    match update {
        KvUpdate::All(entries) => {
            let missed = Reply::MissedChanges { values: entries.len() };
            let values = entries.iter().map(|entry| Reply::KvChanged(KvView::of(entry)));
            iter::once(missed).chain(values).collect()
        }
        KvUpdate::Changed(change) => vec![Reply::KvChanged(KvView::from_change(&change))],
    }
}

#[cfg(test)]
mod tests {
    use bruit::core::limits::CHANGES_MAX;
    use bruit::core::{Boot, Config, Event, Node, NodeId, Time};
    use bruit::internal::KvFollower;

    use super::*;

    /// Returns the replies to a watcher of `flags/` that lags by `changes` changes. The first change deletes
    /// `flags/victim`.
    fn replies_after(changes: usize) -> Vec<String> {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        let execute = |node: &mut Node, command| drop(node.handle(Event::Command(command), Time::ZERO));
        execute(&mut node, Command::Join { seeds: Vec::new() });
        let put = |key: &str, value: String| Write::put(key, value);
        execute(
            &mut node,
            Command::Kv(vec![put("flags/stays", "x".to_owned()), put("flags/victim", "x".to_owned())]),
        );

        let mut follower = KvFollower::new("flags/".to_owned());
        follower.next(node.kv());
        execute(&mut node, Command::Kv(vec![Write::delete("flags/victim")]));
        for number in 1..changes {
            execute(&mut node, Command::Kv(vec![put("busy", number.to_string())]));
        }

        let received = iter::from_fn(|| follower.next(node.kv())).flat_map(replies);
        received
            .map(|reply| {
                if let Reply::KvChanged(KvView { key, value, .. }) = &reply {
                    format!("{key} {}", value.is_some())
                } else {
                    format!("{reply:?}")
                }
            })
            .collect()
    }

    #[test]
    fn slow_kv_watcher_is_told_that_it_missed_changes() {
        assert_eq!(replies_after(CHANGES_MAX), ["flags/victim false"]);
        assert_eq!(replies_after(CHANGES_MAX + 1), ["MissedChanges { values: 1 }", "flags/stays true"]);
    }
}
