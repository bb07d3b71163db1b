//! CK7: a node restored from a member's disk has every KV value and delete that is older than
//! `store.persist_after` (rule D14).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::kv::{Cursor, Keys};
use bruit_core::{Boot, Node, Notice, Slot, Time, Version};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// The time between two restores of one disk. A restore costs as much as a process start.
const INTERVAL: Duration = Duration::from_secs(4);

/// CK7: marks a point in a member's change log, and restores its disk once `persist_after` has passed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durability(BTreeMap<Index, Process>);

#[derive(Clone, Debug, Default)]
struct Process {
    /// The position in the change log, and the local time by which everything before it must be written.
    mark: Option<(Cursor, Time)>,
    has_changed: bool,
    next_mark: Time,
    /// The latest write of each slot that is not durable yet.
    writing: Vec<(Slot, u64)>,
    /// Whether the process did not start from the current content of its disk.
    is_exempt: bool,
}

impl Process {
    fn on_handled(&mut self, index: Index, node: &Node, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let now = scene.nodes.local_now(index);
        match self.mark {
            None if self.has_changed && now >= self.next_mark => {
                self.mark = Some((node.kv().cursor(), now + scene.config.store.persist_after));
                self.has_changed = false;
            }
            Some((cursor, due))
                if due < now && self.writing.is_empty() && node.next_wake().is_none_or(|wake| wake > now) =>
            {
                self.mark = None;
                self.next_mark = now + INTERVAL;
                return verify(index, node, cursor, scene);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the values without a TTL. A restored node hides the others until a member confirms them.
fn permanent(kv: Keys<'_>) -> BTreeMap<String, Version> {
    kv.list("")
        .filter(|entry| entry.life.is_none())
        .map(|entry| (entry.key.into_owned(), entry.version))
        .collect()
}

fn verify(index: Index, node: &Node, cursor: Cursor, scene: &CheckContext<'_>) -> Result<(), Violation> {
    let (Some(disk), Ok(changes)) = (scene.nodes.disk(index), node.kv().changes("", cursor)) else {
        return Ok(());
    };
    let mut boot = Boot::new(node.id(), "restored", bruit_core::virtual_addr(1), 1, [0; 32]);
    let is_kv = |slot| matches!(slot, Slot::Kv | Slot::KvRecent | Slot::KvLatest);
    boot.restore(|slot| {
        disk.iter().find(|(of, _)| *of == slot && is_kv(slot)).map(|(_, bytes)| bytes.clone())
    });
    let restored = Node::new(boot, scene.config.clone(), Time::ZERO)
        .map_err(|error| scene.violation(index, format!("disk cannot be restored: {error}")))?;
    scene.judges();
    let recent: BTreeSet<&str> = changes.iter().map(|change| &*change.key).collect();
    let (live, stored) = (permanent(node.kv()), permanent(restored.kv()));
    let differs = |key: &&String| !recent.contains(key.as_str()) && live.get(*key) != stored.get(*key);
    let Some(key) = live.keys().chain(stored.keys()).find(differs) else { return Ok(()) };
    let show = |version: Option<&Version>| version.map_or_else(|| "absent".to_owned(), Version::to_string);
    let (live, stored) = (show(live.get(key)), show(stored.get(key)));
    Err(scene.violation(
        index,
        format!("disk is behind after `persist_after`: {key} is {live} in memory, {stored} on disk"),
    ))
}

impl Check<CheckContext<'_>> for Durability {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice: Notice::KvChanged }
                if !scene.config.store.persist_after.is_zero() =>
            {
                self.0.entry(node).or_default().has_changed = true;
            }
            Happening::Storing {
                node,
                slot: slot @ (Slot::Kv | Slot::KvRecent | Slot::KvLatest),
                serial,
            } => {
                let writing = &mut self.0.entry(node).or_default().writing;
                writing.retain(|(other, _)| *other != slot);
                writing.push((slot, serial));
            }
            Happening::Durable { node, slot, serial } => {
                self.0
                    .entry(node)
                    .and_modify(|process| process.writing.retain(|write| *write != (slot, serial)));
            }
            Happening::Crashed { node } => _ = self.0.remove(&node),
            Happening::Restarted { node, memory: Memory::StaleDisk | Memory::Snapshot }
            | Happening::Cloned { node, .. } => {
                self.0.entry(node).or_default().is_exempt = true;
            }
            Happening::Handled { node } => {
                let process = self.0.get_mut(&node).filter(|process| !process.is_exempt);
                if let Some((process, inside)) = process.zip(scene.node(node))
                    && scene.nodes.is_member(node)
                {
                    return process.on_handled(node, inside, scene);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{Command, Event, Notice, Time, Write};

    use crate::checks::fixture::{Fixture, config, node};

    #[test]
    fn a_value_that_is_not_on_disk_is_found() {
        let mut inside = node(1, 1, config());
        inside.handle(Event::Command(Command::Kv(vec![Write::put("k", "v")])), Time::ZERO);
        let mut history = Fixture::new(1, "CK7");
        history.notices(0, &Notice::KvChanged).becomes(0, inside.clone()).is_silent();
        let later = Duration::from_secs(2);
        inside.handle(Event::Tick, Time::ZERO + later);
        history.after(later).becomes(0, inside).fires("absent on disk");
    }
}
