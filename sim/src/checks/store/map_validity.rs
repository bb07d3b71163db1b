//! CK2: a member map contains only values that its owner wrote under that key, and a deleted or overwritten
//! value never reappears (rules D1, D4 and D8).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::store::{Change, Cursor};
use bruit_core::{Command, NodeId, Notice, Version, Write};

use crate::base::{Index, of_bytes};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CK2: checks each change that a node exposes.
#[derive(Clone, Debug, Default)]
pub(crate) struct MapValidity {
    /// The command that each process has not answered yet.
    asked: BTreeMap<Index, Vec<Write>>,
    /// The hashes of all values that were written, by writer and key.
    written: BTreeSet<(NodeId, String, u64)>,
    readers: BTreeMap<Index, Reader>,
}

/// The values that one process has exposed since it started.
#[derive(Clone, Debug)]
struct Reader {
    cursor: Cursor,
    /// The version of each owner's map at which a key was last seen to change.
    seen: BTreeMap<NodeId, BTreeMap<String, Version>>,
}

impl MapValidity {
    fn on_changes(&mut self, node: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(inside) = scene.node(node) else { return Ok(()) };
        let store = inside.store();
        // A shard set writes its record without a command.
        let records = store.current(inside.id(), "bruit.shards/");
        self.written
            .extend(records.map(|it| (inside.id(), it.key.clone().into_owned(), of_bytes(&it.bytes))));
        let new = || Reader { cursor: store.cursor(), seen: BTreeMap::new() };
        let reader = self.readers.entry(node).or_insert_with(new);
        let changes = store.changes("", reader.cursor).unwrap_or_else(|_| {
            let maps = store.snapshot().into_iter();
            let values = maps.flat_map(|(owner, map)| map.into_values().map(move |value| (owner, value)));
            values
                .map(|(owner, value)| Change { owner, key: value.key.clone(), value: Some(value) })
                .collect()
        });
        reader.cursor = store.cursor();
        for Change { owner, key, value } in changes {
            // Two processes of one id may write the same version until they meet.
            if scene.world.processes(owner).len() > 1 {
                continue;
            }
            let Some(at) = store.version(owner) else {
                reader.seen.remove(&owner);
                continue;
            };
            let seen = reader.seen.entry(owner).or_default().entry(key.clone().into_owned()).or_default();
            let Some(value) = value else {
                *seen = at.max(*seen);
                continue;
            };
            scene.judges();
            if !self.written.contains(&(owner, key.clone().into_owned(), of_bytes(&value.bytes))) {
                return Err(scene.violation(node, format!("{owner} never wrote the value of {key}")));
            }
            if value.version < *seen {
                let text = format!("{key} of {owner} went back to version {}, after {seen}", value.version);
                return Err(scene.violation(node, text));
            }
            *seen = value.version;
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for MapValidity {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Command { node, command: Command::Write(writes) } => {
                self.asked.insert(node, writes.clone());
            }
            Happening::Answered { node, answer } => {
                let writes = self.asked.remove(&node).filter(|_| answer.is_ok()).unwrap_or_default();
                let writer = scene.world.id(node);
                let values = writes.into_iter().filter_map(|Write { key, value, .. }| Some((key, value?)));
                self.written.extend(values.map(|(key, value)| (writer, key, of_bytes(&value))));
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.readers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::StoreChanged } => return self.on_changes(node, scene),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Command, Event, NodeId, Notice, Time, Write};

    use crate::checks::fixture::{Fixture, config, node};
    use crate::kernel::payload::payload;

    /// A history in which process 1 has written a value for each of these keys.
    fn written(keys: &[&str]) -> (Fixture, bruit_core::Node) {
        let (mut history, mut inside) = (Fixture::new(2, "CK2"), node(1, 1, config()));
        for (serial, key) in (1..).zip(keys) {
            let write = Command::Write(vec![Write::put(*key, payload(NodeId(1), serial, 30))]);
            history.writes(0, &write);
            inside.handle(Event::Command(write), Time::ZERO);
        }
        (history, inside)
    }

    #[test]
    fn a_value_that_was_never_written_or_not_for_this_key_is_found() {
        for value in [vec![7; 30], payload(NodeId(1), 1, 30)] {
            let (mut history, mut inside) = written(&["k"]);
            history.becomes(0, inside.clone()).notices(0, &Notice::StoreChanged).is_silent();
            inside.handle(Event::Command(Command::Write(vec![Write::put("l", value)])), Time::ZERO);
            history.becomes(0, inside).notices(0, &Notice::StoreChanged).fires("never wrote the value of l");
        }
    }

    #[test]
    fn a_deleted_value_that_returns_is_found() {
        let (mut history, mut inside) = written(&["k", "l"]);
        let before = inside.clone();
        history.becomes(0, inside.clone()).notices(0, &Notice::StoreChanged);
        inside.handle(Event::Command(Command::Write(vec![Write::delete("k")])), Time::ZERO);
        history.becomes(0, inside).notices(0, &Notice::StoreChanged).is_silent();
        history.becomes(0, before).notices(0, &Notice::StoreChanged).fires("k of n1 went back");
    }
}
