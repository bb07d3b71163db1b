//! CK7: a node restored from a member's disk has every KV value and delete that is older than
//! `store.persist_after` (rule D14). A value with a TTL returns until that has passed (rule D11).

use core::time::Duration;

use bruit_core::kv::{Cursor, Keys};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::{KvEntries, slot_records};
use bruit_core::{Boot, Command, Event, Node, Notice, Slot, Time, Version};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// The minimum time between two checks of one disk. Each check restores a node, which costs as much as a
/// process start.
const RESTORE_INTERVAL: Duration = Duration::from_secs(4);
/// A value with a shorter TTL may expire before the restart.
const LIFE_MIN: Duration = Duration::from_secs(2);
/// A downtime that outlasts the TTLs of all plans.
const DOWNTIME: Duration = Duration::from_secs(100 * 24 * 3_600);

/// Checks that KV writes reach the disk in time (CK7). The check notes a member's changes so far, waits for
/// `persist_after`, and then looks for those changes in a node restored from the member's disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durability(SortedMap<Index, DiskState>);

#[derive(Clone, Debug, Default)]
struct DiskState {
    /// A position in the change log, and the local time by which all earlier changes must be on disk.
    checkpoint: Option<(Cursor, Time)>,
    has_changed: bool,
    next_checkpoint: Time,
    /// The latest write of each slot that is not durable yet.
    pending_writes: Vec<(Slot, u64)>,
    /// The reason why the process did not start from its current disk content.
    exemption: Option<Exemption>,
}

impl DiskState {
    fn on_handled(&mut self, index: Index, node: &Node, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let now = cx.nodes.local_now(index);
        match self.checkpoint {
            None if self.has_changed && now >= self.next_checkpoint => {
                self.checkpoint = Some((node.kv().cursor(), now + cx.config.store.persist_after));
                self.has_changed = false;
            }
            Some((cursor, due))
                if due < now
                    && self.pending_writes.is_empty()
                    && node.next_wake().is_none_or(|wake| wake > now) =>
            {
                self.checkpoint = None;
                self.next_checkpoint = now + RESTORE_INTERVAL;
                return cx.unless(self.exemption, |cx| verify(index, node, cursor, cx));
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the values without a TTL. A restored node hides the others until its initial sync has ended.
fn versions_without_ttl(kv: Keys<'_>) -> SortedMap<String, Version> {
    kv.list("")
        .filter(|entry| entry.life.is_none())
        .map(|entry| (entry.key.into_owned(), entry.version))
        .collect()
}

/// Creates a node from the KV files of a disk, with this wall clock.
fn restore(
    index: Index,
    disk: &[(Slot, Vec<u8>)],
    wall_clock: u64,
    cx: &CheckContext<'_>,
) -> Result<Node, Violation> {
    let mut boot =
        Boot::new(cx.world.id(index), "restored", bruit_core::virtual_addr(1), wall_clock, [0; 32]);
    boot.restore(|slot| kv_slot(disk).filter(|_| slot == Slot::Kv).map(<[u8]>::to_vec));
    Node::new(boot, cx.config.clone(), Time::ZERO)
        .map_err(|error| cx.violation(index, format!("disk cannot be restored: {error}")))
}

fn kv_slot(disk: &[(Slot, Vec<u8>)]) -> Option<&[u8]> {
    disk.iter().find(|(slot, _)| *slot == Slot::Kv).map(|(_, content)| &content[..])
}

/// Returns the wall clock of each record that has a value with a TTL.
fn records(disk: &[(Slot, Vec<u8>)]) -> impl Iterator<Item = (u64, KvEntries<'_>)> {
    let records = kv_slot(disk).and_then(|content| slot_records(content).ok()).into_iter().flatten();
    records.filter_map(|record| KvEntries::read(record).ok()).filter_map(|it| Some((it.written_at?, it)))
}

/// Checks that the values with a TTL return after an immediate restart, and not after a long downtime.
fn verify_ttls(
    index: Index,
    node: &Node,
    disk: &[(Slot, Vec<u8>)],
    recent: &SortedSet<&str>,
    cx: &CheckContext<'_>,
) -> Result<(), Violation> {
    let is_lasting = |life| (LIFE_MIN..DOWNTIME / 2).contains(&life);
    let mut values =
        node.kv().list("").filter(|it| it.life.is_some_and(is_lasting) && !recent.contains(&*it.key));
    let Some(first) = values.next() else { return Ok(()) };

    let restart_at = |wall_clock: u64| {
        let mut restarted = restore(index, disk, wall_clock, cx)?;
        for command in [Command::NewCluster, Command::Join { seeds: Vec::new() }] {
            restarted.handle(Event::Command(command), Time::ZERO);
        }
        Ok::<_, Violation>(restarted)
    };

    let last_clock = records(disk).map(|(clock, _)| clock).max();
    if restart_at(last_clock.unwrap_or(1) + DOWNTIME.as_secs() * 1_000_000_000)?
        .kv()
        .get(&first.key)
        .is_some()
    {
        return cx.fail(index, format!("{} would return after its TTL", first.key));
    }

    // The wall clock may have been set between the records, so each value counts from the clock of its own.
    let clocks: SortedMap<&str, u64> = records(disk)
        .flat_map(|(clock, entries)| entries.iter().map(move |item| (item.key, clock)))
        .collect();
    let mut restarts = SortedMap::new();
    for value in [first].into_iter().chain(values) {
        let clock = clocks.get(&*value.key).copied().unwrap_or(1);
        if !restarts.contains_key(&clock) {
            restarts.insert(clock, restart_at(clock)?);
        }
        if restarts[&clock].kv().get(&value.key).is_none() {
            return cx.fail(index, format!("{} would not survive a restart within its TTL", value.key));
        }
    }
    Ok(())
}

fn verify(index: Index, node: &Node, cursor: Cursor, cx: &CheckContext<'_>) -> Result<(), Violation> {
    let (Some(disk), Ok(changes)) = (cx.nodes.disk(index), node.kv().changes("", cursor)) else {
        return Ok(());
    };

    cx.count_evaluation();
    let recent: SortedSet<&str> = changes.iter().map(|change| &*change.key).collect();
    verify_ttls(index, node, &disk, &recent, cx)?;

    let restored = restore(index, &disk, 1, cx)?;
    let live = versions_without_ttl(node.kv());
    let stored = versions_without_ttl(restored.kv());
    let differs = |key: &&String| !recent.contains(key.as_str()) && live.get(*key) != stored.get(*key);
    let Some(key) = live.keys().chain(stored.keys()).find(differs) else { return Ok(()) };

    let show = |version: Option<&Version>| version.map_or_else(|| "absent".to_owned(), Version::to_string);
    let live = show(live.get(key));
    let stored = show(stored.get(key));
    cx.fail(
        index,
        format!("disk is behind after `persist_after`: {key} is {live} in memory, {stored} on disk"),
    )
}

impl Check<CheckContext<'_>> for Durability {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::KvChanged }
                if !cx.config.store.persist_after.is_zero() =>
            {
                self.0.entry(node).or_default().has_changed = true;
            }
            Happening::Storing { node, slot: slot @ Slot::Kv, serial } => {
                let pending_writes = &mut self.0.entry(node).or_default().pending_writes;
                pending_writes.retain(|(other, _)| *other != slot);
                pending_writes.push((slot, serial));
            }
            Happening::Durable { node, slot, serial } => {
                self.0
                    .entry(node)
                    .and_modify(|process| process.pending_writes.retain(|write| *write != (slot, serial)));
            }
            Happening::Crashed { node } => _ = self.0.remove(&node),
            Happening::Restarted { node, memory: Memory::StaleDisk } => {
                self.0.entry(node).or_default().exemption = Some(Exemption::RestoredBackup);
            }
            Happening::Restarted { node, memory: Memory::Snapshot } | Happening::Cloned { node, .. } => {
                self.0.entry(node).or_default().exemption =
                    cx.snapshot(node).or(cx.duplicate(cx.world.id(node)));
            }
            Happening::Handled { node } => {
                if let Some((process, node_state)) = self.0.get_mut(&node).zip(cx.node(node))
                    && cx.nodes.is_member(node)
                {
                    return process.on_handled(node, node_state, cx);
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

    use crate::checks::tests::fixture::{Fixture, config, node};

    #[test]
    fn value_missing_from_disk_is_detected() {
        let mut node_state = node(1, 1, config());
        node_state.handle(Event::Command(Command::Kv(vec![Write::put("k", "v")])), Time::ZERO);
        let mut history = Fixture::new(1, "CK7");
        history.notices(0, &Notice::KvChanged).sets_node(0, node_state.clone()).assert_passes();

        let later = Duration::from_secs(2);
        node_state.handle(Event::Tick, Time::ZERO + later);
        history.after(later).sets_node(0, node_state).assert_violation("absent on disk");
    }

    #[test]
    fn value_with_a_ttl_that_a_restart_would_lose_is_detected() {
        let mut node_state = node(1, 1, config());
        let write = Write::put("k", "v").ttl(Duration::from_secs(60));
        node_state.handle(Event::Command(Command::Kv(vec![write])), Time::ZERO);
        let mut history = Fixture::new(1, "CK7");
        history.notices(0, &Notice::KvChanged).sets_node(0, node_state.clone());

        let later = Duration::from_secs(2);
        node_state.handle(Event::Tick, Time::ZERO + later);
        history.after(later).sets_node(0, node_state).assert_violation("would not survive a restart");
    }
}
