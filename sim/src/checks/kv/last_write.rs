//! CK5: each key shows its last write. An older value never reappears, and no value appears that was never
//! written (rules D9 to D11). A write that has reached a member survives while that member runs, even if the
//! writer fails.

use core::time::Duration;

use bruit_core::kv::{Change, Cursor, Keys};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, Expect, Node, Notice, Version, Write};

use crate::base::{Index, hash_bytes};
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that the last KV write wins (CK5). The check inspects each KV change of a node, and at the end the
/// writes of all running processes.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastWrite {
    /// The writes of the command that each process is handling.
    pending_writes: SortedMap<Index, Vec<Write>>,
    /// The hashes of all written values, by key. A value may be visible before its command returns.
    values: SortedSet<(String, u64)>,
    /// The timestamps of all deletes and all writes with a TTL, by key.
    removals: SortedMap<String, Vec<u64>>,
    /// The timestamp of each process's last write to each key, and whether it wrote a value without a TTL.
    written: SortedMap<Index, SortedMap<String, (u64, bool)>>,
    readers: SortedMap<Index, Reader>,
    /// The processes that expect other members to exist.
    expecting_peers: SortedSet<Index>,
}

/// The KV changes that one process has exposed since it started.
#[derive(Clone, Debug)]
struct Reader {
    cursor: Cursor,
    /// The latest version of each key.
    seen: SortedMap<String, Version>,
}

impl LastWrite {
    /// Checks an accepted write. A member that expects peers but knows none has no cluster data yet, so it
    /// must reject conditional writes (rule D16).
    fn check_conditional_write(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let is_conditional =
            |writes: &Vec<Write>| writes.iter().any(|write| write.expect != Expect::Anything);
        let is_alone = || cx.node(node).is_some_and(|node_state| node_state.members().count() <= 1);
        if self.expecting_peers.contains(&node)
            && self.pending_writes.get(&node).is_some_and(is_conditional)
            && is_alone()
        {
            cx.count_evaluation();
            return cx.fail(node, "accepted a conditional write before contacting any member");
        }
        Ok(())
    }

    fn on_written(&mut self, node: Index, timestamp: u64) {
        for Write { key, value, ttl, .. } in self.pending_writes.remove(&node).unwrap_or_default() {
            let is_permanent = value.is_some() && ttl.is_none();
            if !is_permanent {
                self.removals.entry(key.clone()).or_default().push(timestamp);
            }
            self.written.entry(node).or_default().insert(key, (timestamp, is_permanent));
        }
    }

    /// Discards the history of a process that has crashed, restarted or archived its state.
    fn forget(&mut self, node: Index) {
        self.readers.remove(&node);
        self.written.remove(&node);
        self.expecting_peers.remove(&node);
    }

    /// Returns whether the key was deleted or written with a TTL, at or after this timestamp.
    fn is_removed_since(&self, key: &str, timestamp: u64) -> bool {
        self.removals
            .get(key)
            .is_some_and(|removals| removals.iter().any(|removed_at| *removed_at >= timestamp))
    }

    /// Checks that a process still has every value that it has exposed, unless a later write replaced the
    /// value.
    fn check_values_retained(
        &self,
        node: Index,
        kv: Keys<'_>,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        for (key, seen) in self.readers.get(&node).into_iter().flat_map(|reader| &reader.seen) {
            cx.count_evaluation();
            let shown = kv.entry(key).map(|entry| entry.version);
            if !shown.map_or_else(|| self.is_removed_since(key, seen.epoch), |shown| shown >= *seen) {
                return cx.fail(node, format!("lost {key}, which it had at {seen}"));
            }
        }
        Ok(())
    }

    fn on_changes(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node_state) = cx.node(node) else { return Ok(()) };
        let kv = node_state.kv();
        let new = || Reader { cursor: kv.cursor(), seen: SortedMap::new() };
        let reader = self.readers.entry(node).or_insert_with(new);

        // If the cursor is no longer valid, every current value counts as a change.
        let changes = kv.changes("", reader.cursor).unwrap_or_else(|_| {
            kv.list("").map(|entry| Change { key: entry.key.clone(), value: Some(entry) }).collect()
        });
        reader.cursor = kv.cursor();

        for Change { key, value } in changes {
            let Some(value) = value else { continue };
            cx.count_evaluation();
            if !self.values.contains(&(key.clone().into_owned(), hash_bytes(&value.bytes))) {
                return cx.fail(node, format!("{key} has a value that was never written"));
            }

            let seen = reader.seen.entry(key.clone().into_owned()).or_default();
            if value.version < *seen {
                let text = format!("{key} went back to {}, after {seen}", value.version);
                return cx.fail(node, text);
            }
            *seen = value.version;
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for LastWrite {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command: Command::Kv(writes) } => {
                let values = writes.iter().filter_map(|write| Some((&write.key, write.value.as_ref()?)));
                self.values.extend(values.map(|(key, value)| (key.clone(), hash_bytes(value))));
                self.pending_writes.insert(node, writes.clone());
            }
            Happening::Answered { node, answer: Ok(Answer::Kv { version, .. }) } => {
                self.check_conditional_write(node, cx)?;
                self.on_written(node, version.epoch);
            }
            Happening::Command { node, command: Command::ExpectMembers { within } }
                if *within == Duration::MAX =>
            {
                self.expecting_peers.insert(node);
            }
            Happening::Command { node, command: Command::Discovery(bruit_core::Discovery::Started) } => {
                self.expecting_peers.insert(node);
            }
            Happening::Answered { node, answer: Err(_) } => _ = self.pending_writes.remove(&node),
            Happening::Crashed { node }
            | Happening::Restarted { node, .. }
            | Happening::Notice { node, notice: Notice::Archived { .. } } => self.forget(node),
            Happening::Notice { node, notice: Notice::KvChanged } => return self.on_changes(node, cx),
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let kv_of = |node| cx.node(node).map(Node::kv).filter(|kv| kv.is_kept() && cx.nodes.is_member(node));
        for (node, kv) in self.readers.keys().filter_map(|node| Some((*node, kv_of(*node)?))) {
            self.check_values_retained(node, kv, cx)?;
        }

        for (node, keys) in &self.written {
            let Some(kv) = kv_of(*node) else { continue };
            for (key, (timestamp, is_permanent)) in keys {
                cx.count_evaluation();
                let shown = kv.entry(key).map(|entry| entry.version.epoch);
                let is_later = match shown {
                    Some(shown) => shown >= *timestamp,
                    None => !is_permanent || self.is_removed_since(key, *timestamp),
                };
                if !is_later {
                    let text = format!("wrote {key} at {timestamp}, but still shows the previous value");
                    return cx.fail(*node, text);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{Command, Event, Expect, Notice, Time, Write};

    use crate::checks::tests::fixture::{Fixture, config, kv_put, node};

    const CHANGED: &Notice<'_> = &Notice::KvChanged;

    /// Returns a history in which the only process has written and exposed the key `k`.
    fn written() -> Fixture {
        let mut history = Fixture::new(1, "CK5");
        history.notices(0, CHANGED).writes_kv(0, &kv_put("k"));
        history.executes(0, kv_put("k")).notices(0, CHANGED).assert_passes();
        history
    }

    #[test]
    fn regression_to_an_older_value_is_detected() {
        let mut older = node(1, 1, config());
        older.handle(Event::Command(kv_put("k")), Time::ZERO);

        let mut history = written();
        history.executes(0, kv_put("k")).notices(0, CHANGED).assert_passes();
        history.sets_node(0, older).notices(0, CHANGED).assert_violation("k went back to");
    }

    #[test]
    fn value_that_no_member_wrote_is_detected() {
        written()
            .executes(0, kv_put("l"))
            .notices(0, CHANGED)
            .assert_violation("l has a value that was never written");
    }

    #[test]
    fn lost_value_is_detected() {
        written().sets_node(0, node(1, 1, config())).ends().assert_violation("lost k, which it had at");
    }

    #[test]
    fn conditional_write_accepted_before_any_peer_is_known_is_detected() {
        let mut history = Fixture::new(1, "CK5");
        history.receives_command(0, &Command::ExpectMembers { within: Duration::MAX });
        history.writes_kv(0, &kv_put("k")).assert_passes();
        let write = Write::put("k", "v").expect(Expect::Nothing);
        history.writes_kv(0, &Command::Kv(vec![write])).assert_violation("before contacting any member");
    }

    #[test]
    fn write_without_effect_is_detected() {
        Fixture::new(1, "CK5").writes_kv(0, &kv_put("k")).ends().assert_violation("wrote k at 7");
    }
}
