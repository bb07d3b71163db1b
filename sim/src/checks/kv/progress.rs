//! CK8: a small KV write reaches every member in bounded time, whatever else the cluster is sending.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::{Answer, Command, Time, Version, Write};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The time in which a write arrives if nothing is lost, even during a flood (rule C13).
const PROMPT: Duration = Duration::from_secs(2);
/// The time that members have after a change before their writes are checked.
const SETTLE: Duration = Duration::from_secs(5);
/// The largest value of a small write.
const SMALL: usize = 1_024;

/// CK8: follows one write per member at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteProgress {
    /// The key of the current command, if it is a small write.
    candidate: Option<String>,
    followed: BTreeMap<Index, Followed>,
    /// When each key last got a write that removes its value, immediately or by a TTL.
    removed: BTreeMap<String, Time>,
    /// The bytes of all values written to the KV store and to member maps.
    bytes: u64,
}

#[derive(Clone, Debug)]
struct Followed {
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
        let is_small =
            |write: &Write| write.ttl.is_none() && write.value.as_ref().is_some_and(|it| it.len() <= SMALL);
        self.candidate =
            writes.first().filter(|_| writes.iter().all(is_small)).map(|write| write.key.clone());
    }

    /// Returns how long a write may take if it has to wait for anti-entropy across a broken link, or for
    /// other traffic under a configured rate limit.
    fn further_delay(&self, has_broken_link: bool, scene: &CheckContext<'_>) -> Duration {
        let (bounds, members) =
            (&scene.bounds.broadcast, u32::try_from(scene.nodes.len()).unwrap_or(u32::MAX));
        let is_limited = scene.config.broadcast.rate_bytes_max < u32::MAX;
        let queued = if is_limited { self.bytes + scene.messages.bytes() } else { 0 };
        bounds.transfer(queued, members) + if has_broken_link { bounds.hop } else { Duration::ZERO }
    }

    fn verify(&mut self, writer: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(write) = self.followed.remove(&writer) else { return Ok(()) };
        let before = Time::ZERO + write.at.since(Time::ZERO).saturating_sub(SETTLE);
        let Some(steady) = scene.steady_since(before) else { return Ok(()) };
        // A delete with a later timestamp can have been written earlier, on a clock that is ahead.
        if self.removed.get(&write.key).is_some_and(|at| *at >= steady.since.min(before))
            || !steady.members.contains(&writer)
        {
            return Ok(());
        }
        let has_it = |index: Index| {
            let kv = scene.node(index).map(bruit_core::Node::kv).filter(|kv| kv.is_kept());
            kv.is_none_or(|kv| kv.entry(&write.key).is_some_and(|entry| entry.version >= write.version))
        };
        let Some(missing) = steady.members.iter().copied().find(|index| !has_it(*index)) else {
            scene.judges();
            return Ok(());
        };
        let due = write.at + self.further_delay(steady.has_broken_link, scene);
        if scene.at < due {
            self.followed.insert(writer, Followed { due, ..write });
            return Ok(());
        }
        let (key, took) = (write.key, scene.at.since(write.at));
        Err(scene.violation(
            missing,
            format!("write of {key} by {writer} has not arrived after {took:.1?} without a fault"),
        ))
    }
}

impl Check<CheckContext<'_>> for WriteProgress {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { command: Command::Kv(writes) | Command::Write(writes), .. } = *happening {
            self.bytes +=
                writes.iter().flat_map(|write| &write.value).map(|value| value.len() as u64).sum::<u64>();
        }
        match *happening {
            Happening::Command { command: Command::Kv(writes), .. } => self.on_write(writes, scene.at),
            Happening::Answered { node, answer: Ok(Answer::Kv { version, .. }) } => {
                if let Some(key) = self.candidate.take() {
                    let due = scene.at + PROMPT + scene.bounds.broadcast.ask * 2;
                    self.followed.entry(node).or_insert(Followed {
                        key,
                        version: *version,
                        at: scene.at,
                        due,
                    });
                }
            }
            Happening::Handled { node } if self.followed.get(&node).is_some_and(|it| it.due <= scene.at) => {
                return self.verify(node, scene);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{Command, Write};

    use crate::checks::fixture::Fixture;

    #[test]
    fn a_write_that_does_not_arrive_is_found() {
        let history = |fault: fn(&mut Fixture) -> &mut Fixture| {
            let mut history = Fixture::new(2, "CK8");
            history.acquainted().after(Duration::from_secs(10));
            history.writes_kv(0, &Command::Kv(vec![Write::put("k", "v")]));
            fault(&mut history).after(Duration::from_secs(1)).handles(0).is_silent();
            history.after(Duration::from_secs(20)).handles(0);
            history
        };
        history(|history| history).fires("write of k by n1 has not arrived");
        history(|history| history.cut(0, 1)).is_silent();
    }
}
