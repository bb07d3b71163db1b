//! CK8: a small KV write reaches every member in bounded time, whatever else the cluster is sending.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::sorted::SortedMap;
use bruit_core::{Answer, Command, Time, Version, Write};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The maximum time for a write to replicate without packet loss, even during a broadcast flood (rule C13).
const REPLICATION_TIME: Duration = Duration::from_secs(2);
/// The grace period after a cluster change, during which writes are not checked.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// The maximum value size for which a write counts as small.
const SMALL_VALUE_BYTES: usize = 1_024;

/// Checks that KV writes replicate under load (CK8). The check tracks one write per member at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteProgress {
    /// The key of the current command, if it is a small write.
    small_write_key: Option<String>,
    tracked: SortedMap<Index, TrackedWrite>,
    /// When each key was last deleted or written with a TTL.
    removed: BTreeMap<String, Time>,
    /// The bytes of all values written to the KV store and to member maps.
    bytes: u64,
}

#[derive(Clone, Debug)]
struct TrackedWrite {
    key: String,
    version: Version,
    at: Time,
    /// When the write is checked next.
    due: Time,
}

impl WriteProgress {
    fn on_write(&mut self, writes: &[Write], now: Time) {
        for write in writes.iter().filter(|write| write.value.is_none() || write.ttl.is_some()) {
            self.removed.insert(write.key.clone(), now);
        }

        let is_small = |write: &Write| {
            write.ttl.is_none() && write.value.as_ref().is_some_and(|value| value.len() <= SMALL_VALUE_BYTES)
        };
        self.small_write_key =
            if writes.iter().all(is_small) { writes.first().map(|write| write.key.clone()) } else { None };
    }

    /// Returns how long a write may take if it has to wait for anti-entropy across a broken link, or for
    /// other traffic under a configured rate limit.
    fn extra_replication_time(&self, has_broken_link: bool, cx: &CheckContext<'_>) -> Duration {
        let bounds = &cx.bounds.broadcast;
        let members = u32::try_from(cx.nodes.len()).unwrap_or(u32::MAX);
        let is_limited = cx.config.broadcast.rate_bytes_max < u32::MAX;
        let queued = if is_limited { self.bytes + cx.messages.bytes } else { 0 };
        bounds.transfer(queued, members) + if has_broken_link { bounds.hop } else { Duration::ZERO }
    }

    fn verify(&mut self, writer: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(write) = self.tracked.remove(&writer) else { return Ok(()) };
        let before = write.at - SETTLE_TIME;
        let Some(steady) = cx.steady_since(before).filter(|steady| steady.members.contains(&writer)) else {
            return Ok(());
        };

        let was_removed = self.removed.get(&write.key).is_some_and(|at| *at >= steady.since.min(before));
        let exemption = Exemption::EarlierDelete.when(was_removed);
        let has_write = |index: Index| {
            let kv = cx.node(index).map(bruit_core::Node::kv).filter(|kv| kv.is_kept());
            kv.is_none_or(|kv| kv.entry(&write.key).is_some_and(|entry| entry.version >= write.version))
        };
        let Some(missing) = steady.members.iter().copied().find(|index| !has_write(*index)) else {
            cx.finds(false, exemption);
            return Ok(());
        };

        let due = write.at + self.extra_replication_time(steady.has_broken_link, cx);
        if cx.at < due {
            self.tracked.insert(writer, TrackedWrite { due, ..write });
            return Ok(());
        }

        if cx.is_excused(exemption) {
            return Ok(());
        }
        let key = write.key;
        let elapsed = cx.at.since(write.at);
        cx.fail(
            missing,
            format!("write of {key} by {writer} has not arrived after {elapsed:.1?} without a fault"),
        )
    }
}

impl Check<CheckContext<'_>> for WriteProgress {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { command: Command::Kv(writes) | Command::Write(writes), .. } = *event {
            self.bytes +=
                writes.iter().flat_map(|write| &write.value).map(|value| value.len() as u64).sum::<u64>();
        }

        match *event {
            Happening::Command { command: Command::Kv(writes), .. } => self.on_write(writes, cx.at),
            Happening::Answered { node, answer: Ok(Answer::Kv { version, .. }) } => {
                if let Some(key) = self.small_write_key.take() {
                    let due = cx.at + REPLICATION_TIME + cx.bounds.broadcast.ask * 2;
                    self.tracked.entry(node).or_insert(TrackedWrite {
                        key,
                        version: *version,
                        at: cx.at,
                        due,
                    });
                }
            }
            Happening::Handled { node }
                if self.tracked.get(&node).is_some_and(|write| write.due <= cx.at) =>
            {
                return self.verify(node, cx);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use crate::checks::tests::fixture::{Fixture, kv_put};

    #[test]
    fn unreplicated_write_is_detected() {
        let history = |fault: fn(&mut Fixture) -> &mut Fixture| {
            let mut history = Fixture::new(2, "CK8");
            history.all_members_up().after_secs(10);
            history.writes_kv(0, &kv_put("k"));
            fault(&mut history).after_secs(1).handles(0).assert_passes();
            history.after_secs(20).handles(0);
            history
        };

        history(|history| history).assert_violation("write of k by n1 has not arrived");
        history(|history| history.partitions(0, 1)).assert_passes();
    }
}
