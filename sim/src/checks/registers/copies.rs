//! CR5: a member keeps its copy of an acknowledged write, unless it archives its table and announces
//! the replacement after an operator's recovery (rule I7). This also holds while CR1 excuses a second table.
//!
//! The check searches the simulated disks for the values of keys that were written only once. It therefore
//! depends neither on the format of the slots, nor on how the core tells tables apart.

use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, Notice, Slot};

use super::data_loss::{DataLoss, forks_table};
use crate::base::{Index, hash_bytes};
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::payload::HEADER_BYTES;
use crate::kernel::{Check, Happening, Memory, Violation};

/// Limits the cost of searching a disk.
const TRACKED_WRITES_MAX: usize = 16;

/// The only write of a key.
#[derive(Clone, Debug, Default)]
struct SoleWrite {
    value: Vec<u8>,
    is_acknowledged: bool,
    /// The processes that had the value on disk when they began their latest snapshot.
    holders: SortedSet<Index>,
    /// The processes that may drop the value.
    released: SortedMap<Index, Exemption>,
}

/// Checks that no copy of the registers is erased silently (CR5). The check runs from each snapshot of a table
/// until its log is replaced, because nothing else discards what the slots contained.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptCopies {
    data_loss: DataLoss,
    /// The first fault that may have forked a table.
    fork: Option<Exemption>,
    has_stopped: bool,
    /// The register command whose answer comes next.
    submitted: Option<Command>,
    pending: SortedMap<(Index, RequestId), String>,
    written_keys: SortedSet<String>,
    deleted_prefixes: SortedSet<String>,
    /// The hashes of all long values.
    written_values: SortedSet<u64>,
    writes: SortedMap<String, SoleWrite>,
    /// The processes whose log has not been replaced since their snapshot, and the length of that log.
    outdated_logs: SortedMap<Index, usize>,
}

fn read_slots(node: Index, slots: &[Slot], cx: &CheckContext<'_>) -> Vec<u8> {
    let disk = cx.nodes.disk(node).into_iter().flatten();
    disk.filter(|(slot, _)| slots.contains(slot)).map(|(_, bytes)| bytes).collect::<Vec<_>>().concat()
}

fn contains(bytes: &[u8], value: &[u8]) -> bool {
    bytes.windows(value.len()).any(|window| window[0] == value[0] && window == value)
}

fn is_archived(node: Index, value: &[u8], cx: &CheckContext<'_>) -> bool {
    let mut copies = cx.nodes.archives(node).into_iter().flatten().flat_map(|(_, slots)| slots.values());
    copies.any(|bytes| contains(bytes, value))
}

impl KeptCopies {
    fn on_accepted(&mut self, node: Index, id: RequestId, request: &RegisterRequest) {
        for prefix in request.deleted_prefixes() {
            self.writes.retain(|key, _| !key.starts_with(prefix));
            self.deleted_prefixes.insert(prefix.to_owned());
        }
        for (key, value, _) in request.changes() {
            self.on_write(node, id, key.to_owned(), value.unwrap_or_default().to_vec());
        }
    }

    fn on_write(&mut self, node: Index, id: RequestId, key: String, value: Vec<u8>) {
        // A short value, or one that another key has too, could be on a disk that never had this write.
        let is_recognisable = value.len() >= HEADER_BYTES && self.written_values.insert(hash_bytes(&value));
        self.writes.retain(|other, write| *other != key && write.value != value);
        let may_be_deleted = self.deleted_prefixes.iter().any(|prefix| key.starts_with(prefix));
        if self.written_keys.insert(key.clone())
            && !may_be_deleted
            && is_recognisable
            && self.writes.len() < TRACKED_WRITES_MAX
        {
            self.pending.insert((node, id), key.clone());
            self.writes.insert(key, SoleWrite { value, ..SoleWrite::default() });
        }
    }

    fn release(&mut self, node: Index, exemption: Exemption) {
        for write in self.writes.values_mut() {
            write.released.insert(node, exemption);
        }
    }

    fn may_discard(&self, node: Index, slot: Slot) -> bool {
        slot == Slot::Registers || slot == Slot::RegistersLog && self.outdated_logs.contains_key(&node)
    }

    fn before_snapshot(&mut self, node: Index, slots: &[u8]) {
        for write in self.writes.values_mut() {
            if contains(slots, &write.value) {
                write.holders.insert(node);
            } else {
                write.holders.remove(&node);
            }
        }
    }

    fn check_snapshot(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // The log has the writes that have followed the snapshot's stamp.
        let slots = read_slots(node, &[Slot::Registers, Slot::RegistersLog], cx);

        for (key, write) in &self.writes {
            if !write.is_acknowledged || !write.holders.contains(&node) {
                continue;
            }
            let released = write.released.get(&node).copied();
            let is_unarchived = released == Some(Exemption::Recovery) && !is_archived(node, &write.value, cx);
            let exemption = released.filter(|_| !is_unarchived).or(self.fork).or(cx.duplicate_voter());
            if cx.finds(!contains(&slots, &write.value), exemption) {
                let text = format!(
                    "erased its copy of the acknowledged write of {key}, outside a recovery with an archive"
                );
                return cx.fail(node, text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for KeptCopies {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.fork = self.fork.or(self.data_loss.observe(event, cx.nodes).filter(|fault| forks_table(*fault)));
        if self.has_stopped {
            return Ok(());
        }

        match *event {
            Happening::Command {
                command:
                    command @ (Command::Register(_)
                    | Command::RegisterWithin { .. }
                    | Command::RecoverRegisters(_)),
                ..
            } => {
                self.submitted = Some(command.clone());
            }
            Happening::Answered { node, answer } => match (self.submitted.take(), answer) {
                (
                    Some(Command::Register(request) | Command::RegisterWithin { request, .. }),
                    Ok(Answer::Requested(id)),
                ) => self.on_accepted(node, *id, &request),
                // An application's own request is not in the trace, and may overwrite any key.
                (None, Ok(Answer::Requested(_))) => self.has_stopped = true,
                _ => {}
            },
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                if let Some(write) =
                    self.pending.remove(&(node, *id)).and_then(|key| self.writes.get_mut(&key))
                {
                    write.is_acknowledged = result.is_ok();
                }
            }
            Happening::Notice { node, notice: Notice::RegistersReplaced { .. } }
                if self.data_loss.has_requested_recovery() =>
            {
                self.release(node, Exemption::Recovery)
            }
            Happening::Crashed { node } => self.pending.retain(|(requester, _), _| *requester != node),
            Happening::Restarted { node, memory: Memory::StaleDisk } => {
                self.release(node, Exemption::RestoredLog)
            }
            Happening::Storing { node, slot, .. } if self.may_discard(node, slot) => {
                self.before_snapshot(node, &read_slots(node, &[Slot::Registers, Slot::RegistersLog], cx));
            }
            Happening::Durable { node, slot, .. } if self.may_discard(node, slot) => {
                let len = read_slots(node, &[Slot::RegistersLog], cx).len();
                let before = self.outdated_logs.insert(node, len);
                if slot == Slot::RegistersLog && before.is_some_and(|before| len < before || before == 0) {
                    self.outdated_logs.remove(&node);
                }
                return self.check_snapshot(node, cx);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::ArchiveTag;
    use bruit_core::registers::Recovery;

    use super::super::operation::RegisterResult;
    use super::*;
    use crate::checks::registers::tests::histories::{UNKNOWN, put, written};
    use crate::checks::tests::fixture::Fixture;

    const VALUE: &str = "a value that is long enough to be found";
    const REPLACED: Notice<'_> = Notice::RegistersReplaced { keys: 1 };

    fn history(result: RegisterResult) -> Fixture {
        let mut history = Fixture::new(2, "CR5");
        history.calls(0, put(VALUE), result).writes_slot(1, Slot::RegistersLog, VALUE);
        history
    }

    #[test]
    fn erased_copy_is_detected() {
        let mut erased = history(written(1));
        erased.writes_slot(1, Slot::Registers, "").assert_passes();
        erased.writes_slot(1, Slot::RegistersLog, "").assert_violation("erased its copy");
        history(written(1))
            .writes_slot(1, Slot::Registers, VALUE)
            .writes_slot(1, Slot::RegistersLog, "")
            .writes_slot(0, Slot::Registers, "")
            .assert_passes();
    }

    #[test]
    fn unacknowledged_or_overwritten_value_may_disappear() {
        history(UNKNOWN)
            .writes_slot(1, Slot::Registers, "")
            .writes_slot(1, Slot::RegistersLog, "")
            .assert_passes();
        history(written(1))
            .submits(0, put("b"))
            .writes_slot(1, Slot::Registers, "")
            .writes_slot(1, Slot::RegistersLog, "")
            .assert_passes();
    }

    #[test]
    fn replacement_needs_a_recovery_an_archive_and_a_notice() {
        let replace = |is_recovery, is_archived, is_announced| {
            let mut history = history(written(1));
            if is_recovery {
                history.accepts(0, &Command::RecoverRegisters(Recovery::Empty));
            }
            if is_archived {
                history.archives(1, ArchiveTag::ReplacedRegisters);
            }
            if is_announced {
                history.notices(1, &REPLACED);
            }
            history.writes_slot(1, Slot::Registers, "").writes_slot(1, Slot::RegistersLog, "");
            history
        };

        replace(false, true, true).assert_violation("erased");
        replace(true, false, true).assert_violation("erased");
        replace(true, true, false).assert_violation("erased");
        replace(true, true, true).assert_passes();
    }
}
