//! CK5: what a key shows is its last write, and nothing older returns, nor what nobody has written (rules D9 to D11). A write that has
//! reached a member stays as long as that member goes on, whatever happens to its writer.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::kv::{Change, Cursor, Keys};
use bruit_core::{Answer, Command, Expect, Notice, Version, Write};

use crate::base::{Index, of_bytes};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CK5: judges each change that a node shows, and in the end the writes of all processes that still run.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastWrite {
    /// The command that each process has not answered yet.
    asked: BTreeMap<Index, Vec<Write>>,
    /// The hashes of all values that were written, by key. A value may be shown before its write is answered.
    values: BTreeSet<(String, u64)>,
    /// The stamps of all writes after which a key has no value, or has none some time.
    ends: BTreeMap<String, Vec<u64>>,
    /// The stamp of the last write of each process for each key, and whether it gave the key a value that stays.
    written: BTreeMap<Index, BTreeMap<String, (u64, bool)>>,
    readers: BTreeMap<Index, Reader>,
    /// The processes that were told that there are other members.
    waiting: BTreeSet<Index>,
}

/// What one process has shown since its start.
#[derive(Clone, Debug)]
struct Reader {
    cursor: Cursor,
    /// The latest version of each key that it has shown.
    seen: BTreeMap<String, Version>,
}

impl LastWrite {
    /// Who waits for others and knows none has no part of the cluster, so it takes no write with a condition (rule D16).
    fn may_compare(&self, node: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let compares = |writes: &Vec<Write>| writes.iter().any(|write| write.expect != Expect::Anything);
        let is_alone = || scene.node(node).is_some_and(|inside| inside.members().count() <= 1);
        if self.waiting.contains(&node) && self.asked.get(&node).is_some_and(compares) && is_alone() {
            scene.judges();
            return Err(scene.violation(node, "accepted a conditional write before contacting any member"));
        }
        Ok(())
    }

    fn on_written(&mut self, node: Index, stamp: u64) {
        for Write { key, value, ttl, .. } in self.asked.remove(&node).unwrap_or_default() {
            let stays = value.is_some() && ttl.is_none();
            if !stays {
                self.ends.entry(key.clone()).or_default().push(stamp);
            }
            self.written.entry(node).or_default().insert(key, (stamp, stays));
        }
    }

    /// What this process has seen before means nothing any more.
    fn forget(&mut self, node: Index) {
        self.readers.remove(&node);
        self.written.remove(&node);
        self.waiting.remove(&node);
    }

    /// Whether the key had no value some time at this stamp or after it.
    fn has_ended(&self, key: &str, stamp: u64) -> bool {
        self.ends.get(key).is_some_and(|ends| ends.iter().any(|end| *end >= stamp))
    }

    /// What a process has shown, it shows in the end, unless something later has replaced it.
    fn is_kept(&self, node: Index, kv: Keys<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        for (key, seen) in self.readers.get(&node).into_iter().flat_map(|reader| &reader.seen) {
            scene.judges();
            let shown = kv.entry(key).map(|entry| entry.version);
            if !shown.map_or_else(|| self.has_ended(key, seen.epoch), |shown| shown >= *seen) {
                return Err(scene.violation(node, format!("lost {key}, which it had at {seen}")));
            }
        }
        Ok(())
    }

    fn on_changes(&mut self, node: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(inside) = scene.node(node) else { return Ok(()) };
        let kv = inside.kv();
        let new = || Reader { cursor: kv.cursor(), seen: BTreeMap::new() };
        let reader = self.readers.entry(node).or_insert_with(new);
        let changes = kv.changes("", reader.cursor).unwrap_or_else(|_| {
            kv.list("").map(|entry| Change { key: entry.key.clone(), value: Some(entry) }).collect()
        });
        reader.cursor = kv.cursor();
        for Change { key, value } in changes {
            let Some(value) = value else { continue };
            scene.judges();
            if !self.values.contains(&(key.clone().into_owned(), of_bytes(&value.bytes))) {
                return Err(scene.violation(node, format!("{key} has a value that was never written")));
            }
            let seen = reader.seen.entry(key.clone().into_owned()).or_default();
            if value.version < *seen {
                let text = format!("{key} went back to {}, after {seen}", value.version);
                return Err(scene.violation(node, text));
            }
            *seen = value.version;
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for LastWrite {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Command { node, command: Command::Kv(writes) } => {
                let values = writes.iter().filter_map(|write| Some((&write.key, write.value.as_ref()?)));
                self.values.extend(values.map(|(key, value)| (key.clone(), of_bytes(value))));
                self.asked.insert(node, writes.clone());
            }
            Happening::Answered { node, answer: Ok(Answer::Kv { version, .. }) } => {
                self.may_compare(node, scene)?;
                self.on_written(node, version.epoch);
            }
            Happening::Command { node, command: Command::ExpectMembers { within } }
                if *within == Duration::MAX =>
            {
                self.waiting.insert(node);
            }
            Happening::Command { node, command: Command::Discovery(bruit_core::Discovery::Started) } => {
                self.waiting.insert(node);
            }
            Happening::Answered { node, answer: Err(_) } => _ = self.asked.remove(&node),
            Happening::Crashed { node }
            | Happening::Restarted { node, .. }
            | Happening::Notice { node, notice: Notice::LeftAside { .. } } => self.forget(node),
            Happening::Notice { node, notice: Notice::KvChanged } => return self.on_changes(node, scene),
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        for node in self.readers.keys().copied().filter(|node| scene.nodes.is_member(*node)) {
            if let Some(kv) = scene.node(node).map(bruit_core::Node::kv).filter(|kv| kv.is_kept()) {
                self.is_kept(node, kv, scene)?;
            }
        }
        for (node, keys) in self.written.iter().filter(|(node, _)| scene.nodes.is_member(**node)) {
            let Some(kv) = scene.node(*node).map(bruit_core::Node::kv).filter(|kv| kv.is_kept()) else {
                continue;
            };
            for (key, (stamp, stays)) in keys {
                scene.judges();
                let shown = kv.entry(key).map(|entry| entry.version.epoch);
                let is_later = match shown {
                    Some(shown) => shown >= *stamp,
                    None => !stays || self.has_ended(key, *stamp),
                };
                if !is_later {
                    let text = format!("wrote {key} at {stamp}, but still shows the previous value");
                    return Err(scene.violation(*node, text));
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

    use crate::checks::fixture::{Fixture, config, node};

    fn put(key: &str) -> Event<'static> {
        Event::Command(Command::Kv(vec![Write::put(key, "v")]))
    }

    #[test]
    fn a_value_that_returns_is_found() {
        let (mut history, mut inside) = (Fixture::new(1, "CK5"), node(1, 1, config()));
        history.becomes(0, inside.clone()).notices(0, &Notice::KvChanged);
        inside.handle(put("k"), Time::ZERO);
        history.writes_kv(0, &Command::Kv(vec![Write::put("k", "v")]));
        let before = inside.clone();
        inside.handle(put("k"), Time::ZERO);
        history.becomes(0, inside).notices(0, &Notice::KvChanged).is_silent();
        history.becomes(0, before).notices(0, &Notice::KvChanged).fires("k went back to");
    }

    #[test]
    fn a_value_that_nobody_has_written_is_found() {
        let (mut history, mut inside) = (Fixture::new(1, "CK5"), node(1, 1, config()));
        history.becomes(0, inside.clone()).notices(0, &Notice::KvChanged);
        inside.handle(put("k"), Time::ZERO);
        history
            .becomes(0, inside)
            .notices(0, &Notice::KvChanged)
            .fires("k has a value that was never written");
    }

    #[test]
    fn a_value_that_a_member_has_had_and_lacks_is_found() {
        let (mut history, mut inside) = (Fixture::new(1, "CK5"), node(1, 1, config()));
        let before = inside.clone();
        history.becomes(0, before.clone()).notices(0, &Notice::KvChanged);
        inside.handle(put("k"), Time::ZERO);
        history.writes_kv(0, &Command::Kv(vec![Write::put("k", "v")]));
        history.becomes(0, inside).notices(0, &Notice::KvChanged).is_silent();
        history.becomes(0, before).ends().fires("lost k, which it had at");
    }

    #[test]
    fn a_write_with_a_condition_of_one_that_has_met_nobody_is_found() {
        let (mut history, inside) = (Fixture::new(1, "CK5"), node(1, 1, config()));
        history.becomes(0, inside).commanded(0, &Command::ExpectMembers { within: Duration::MAX });
        history.writes_kv(0, &Command::Kv(vec![Write::put("k", "v")])).is_silent();
        let write = Write::put("k", "v").expect(Expect::Nothing);
        history.writes_kv(0, &Command::Kv(vec![write])).fires("before contacting any member");
    }

    #[test]
    fn a_write_that_has_no_effect_is_found() {
        let (mut history, inside) = (Fixture::new(1, "CK5"), node(1, 1, config()));
        let write = Command::Kv(vec![Write::put("k", "v")]);
        history.becomes(0, inside).writes_kv(0, &write).ends().fires("wrote k at 7");
    }
}
