//! CK2: a member map contains only values that its owner wrote under that key, and a deleted or overwritten
//! value never reappears (rules D1, D4 and D8).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::store::{Change, Cursor};
use bruit_core::{Answer, Command, NodeId, Notice, Version, Write};

use crate::base::{Index, hash_bytes};
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that maps contain only written values (CK2). The check inspects each change that a node exposes.
#[derive(Clone, Debug, Default)]
pub(crate) struct MapValidity {
    /// The writes of the command that each process is handling.
    pending_writes: SortedMap<Index, Vec<Write>>,
    /// The hashes of all values that were written, by writer and key.
    written: SortedSet<(NodeId, String, u64)>,
    /// The keys that were written or deleted, by writer and epoch.
    changed: SortedSet<(NodeId, u64, String)>,
    readers: SortedMap<Index, Reader>,
}

/// The values that one process has exposed since it started.
#[derive(Clone, Debug)]
struct Reader {
    cursor: Cursor,
    /// The version of each owner's map at which a key was last seen to change.
    seen: SortedMap<NodeId, SortedMap<String, Version>>,
}

impl MapValidity {
    fn on_changes(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node_state) = cx.node(node) else { return Ok(()) };
        let store = node_state.store();

        // A shard set writes to the member map without a write command, so its values are recorded here.
        let records = store.current(node_state.id(), "bruit.shards/");
        self.written.extend(
            records
                .map(|record| (node_state.id(), record.key.clone().into_owned(), hash_bytes(&record.bytes))),
        );

        let new = || Reader { cursor: store.cursor(), seen: SortedMap::new() };
        let reader = self.readers.entry(node).or_insert_with(new);
        // If the cursor is no longer valid, every current value counts as a change.
        let changes = store.changes("", reader.cursor).unwrap_or_else(|_| {
            let maps = store.snapshot().into_iter();
            let values = maps.flat_map(|(owner, map)| map.into_values().map(move |value| (owner, value)));
            values
                .map(|(owner, value)| Change { owner, key: value.key.clone(), value: Some(value) })
                .collect()
        });
        reader.cursor = store.cursor();

        for Change { owner, key, value } in changes {
            let exemption = Exemption::DuplicateId.when(cx.world.processes(owner).len() > 1);
            let Some(map_version) = store.version(owner) else {
                reader.seen.remove(&owner);
                continue;
            };
            let seen = reader.seen.entry(owner).or_default().entry(key.clone().into_owned()).or_default();
            let Some(value) = value else {
                *seen = map_version.max(*seen);
                continue;
            };

            let is_written =
                self.written.contains(&(owner, key.clone().into_owned(), hash_bytes(&value.bytes)));
            if cx.finds(!is_written, exemption) {
                return cx.fail(node, format!("{owner} never wrote the value of {key}"));
            }

            // A withheld value has no version of its own, and may arrive after the owner's new writes to other
            // keys (rule E17).
            let is_withheld = value.version == Version { number: 0, ..*seen }
                && !self.changed.contains(&(owner, seen.epoch, key.clone().into_owned()));
            if is_withheld {
                continue;
            }
            if value.version < *seen && !cx.is_excused(exemption) {
                let text = format!("{key} of {owner} went back to version {}, after {seen}", value.version);
                return cx.fail(node, text);
            }
            *seen = value.version;
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for MapValidity {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command: Command::Write(writes) } => {
                self.pending_writes.insert(node, writes.clone());
            }
            Happening::Answered { node, answer } => {
                let writes = self.pending_writes.remove(&node).unwrap_or_default();
                if answer.is_err() {
                    return Ok(());
                }

                let writer = cx.world.id(node);
                if let Ok(Answer::Written(version)) = answer {
                    self.changed
                        .extend(writes.iter().map(|write| (writer, version.epoch, write.key.clone())));
                }

                let values = writes.into_iter().filter_map(|Write { key, value, .. }| Some((key, value?)));
                self.written.extend(values.map(|(key, value)| (writer, key, hash_bytes(&value))));
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.readers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::StoreChanged } => return self.on_changes(node, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Answer, Command, Event, NodeId, Notice, Time, Version, Write};

    use crate::checks::tests::fixture::{Fixture, config, node};
    use crate::kernel::payload::payload;

    /// Returns a history in which process 1 has written a value for each of these keys.
    fn written(keys: &[&str]) -> (Fixture, bruit_core::Node) {
        let mut history = Fixture::new(2, "CK2");
        let mut node_state = node(1, 1, config());
        for (serial, key) in (1..).zip(keys) {
            let write = Command::Write(vec![Write::put(*key, payload(NodeId(1), serial, 30))]);
            history.receives_command(0, &write).answers(0, Ok(Answer::Written(Version::default())));
            node_state.handle(Event::Command(write), Time::ZERO);
        }
        (history, node_state)
    }

    #[test]
    fn value_never_written_under_the_key_is_detected() {
        for value in [vec![7; 30], payload(NodeId(1), 1, 30)] {
            let (mut history, node_state) = written(&["k"]);
            history.sets_node(0, node_state).notices(0, &Notice::StoreChanged).assert_passes();
            history.executes(0, Command::Write(vec![Write::put("l", value)]));
            history.notices(0, &Notice::StoreChanged).assert_violation("never wrote the value of l");
        }
    }

    #[test]
    fn reappearance_of_a_deleted_value_is_detected() {
        let (mut history, mut node_state) = written(&["k", "l"]);
        let before = node_state.clone();
        history.sets_node(0, node_state.clone()).notices(0, &Notice::StoreChanged);
        node_state.handle(Event::Command(Command::Write(vec![Write::delete("k")])), Time::ZERO);
        history.sets_node(0, node_state).notices(0, &Notice::StoreChanged).assert_passes();
        history.sets_node(0, before).notices(0, &Notice::StoreChanged).assert_violation("k of n1 went back");
    }
}
