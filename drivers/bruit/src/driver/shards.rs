//! The shard sets that the application uses through handles.
//!
//! The driver keeps the shards that the application has not taken yet, so a slow reader misses none. If such
//! a shard must move or is lost, no work has started on it, and the driver releases it.

use bruit_core::shards::{self, ShardChange, ShardSet};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, Event, Outbox, Rejected};

use super::Driver;

#[derive(Debug, Default)]
struct HandledSet {
    /// The number that identifies the application's handle to the shard set. It is `None` if the handle has
    /// been dropped and the set is closing.
    handle: Option<u64>,
    /// The fencing token of each shard that this member has gained but the application has not taken yet.
    gained: SortedMap<u16, u64>,
    /// The weight to restore, while the set has weight 0 because its runtime is blocked.
    suspended_weight: Option<u16>,
}

#[derive(Debug, Default)]
pub(super) struct ShardUsers {
    sets: SortedMap<String, HandledSet>,
    /// The release commands to run after the current event.
    releases: Vec<Command>,
    last_handle: u64,
    /// The shards that have a task. A task that cannot be cancelled can outlive its shard, and even its set.
    tasks: SortedSet<(String, u16)>,
    /// Why the driver gives up a shard, while the node handles that command.
    pub(super) abandon_reason: Option<&'static str>,
}

impl ShardUsers {
    pub(super) fn on_change(&mut self, name: &str, shard: u16, change: ShardChange) {
        let Some(set) = self.sets.get_mut(name) else { return };
        if let ShardChange::Gained { token } = change {
            set.gained.insert(shard, token);
        } else if let Some(token) = set.gained.remove(&shard) {
            self.releases.push(Command::ReleaseShard { set: name.to_owned(), shard, token });
        }
    }

    pub(super) fn has_handle(&self, name: &str) -> bool {
        self.sets.contains_key(name)
    }

    pub(super) fn on_closed(&mut self, name: &str) {
        self.sets.remove(name);
    }
}

impl Driver {
    /// Opens a set, and returns the number of its handle. If the set is still closing, the close is
    /// cancelled.
    pub(crate) fn open_shards(&mut self, options: ShardSet, out: &mut Outbox) -> Result<u64, Rejected> {
        let name = options.name.clone();
        if !self.is_closing_shards(&name)
            && let Some(open) = self.running_shards(&name)
        {
            return Err(Rejected::ShardsOpen { count: open.options().count, name });
        }

        self.run_shard_command(Command::OpenShards(options), out)?;
        self.shard_users.last_handle += 1;
        let set = self.shard_users.sets.entry(name).or_default();
        set.handle = Some(self.shard_users.last_handle);
        set.suspended_weight = None;
        Ok(self.shard_users.last_handle)
    }

    pub(crate) fn close_shards(&mut self, name: &str, handle: u64, out: &mut Outbox) {
        if let Some(set) = self.shard_users.sets.get_mut(name).filter(|set| set.handle == Some(handle)) {
            set.handle = None;
            // The error can be ignored, because only a stopped node rejects a close.
            let _ = self.run_shard_command(Command::CloseShards(name.to_owned()), out);
        }
    }

    pub(crate) fn is_closing_shards(&self, name: &str) -> bool {
        self.shard_users.sets.get(name).is_some_and(|set| set.handle.is_none())
    }

    /// Returns whether a handle other than this one has the set open.
    pub(super) fn is_reopened(&self, name: &str, handle: u64) -> bool {
        self.shard_users.sets.get(name).and_then(|set| set.handle).is_some_and(|current| current != handle)
    }

    /// Returns a set unless it is closed or the node has stopped.
    pub(crate) fn running_shards(&self, name: &str) -> Option<shards::View<'_>> {
        let set = self.node.shards(name);
        if self.is_stopped() { None } else { set }
    }

    /// Returns the shard set that `handle` opened. Returns `None` if another handle has since reopened it.
    pub(crate) fn shards_of(&self, name: &str, handle: u64) -> Option<shards::View<'_>> {
        self.shard_users.sets.get(name).filter(|set| set.handle == Some(handle))?;
        self.running_shards(name)
    }

    pub(crate) fn has_gained_shard(&self, name: &str) -> bool {
        self.shard_users.sets.get(name).is_some_and(|set| !set.gained.is_empty())
    }

    /// Takes the number and the fencing token of a newly gained shard, for the application to work on.
    pub(crate) fn take_shard(&mut self, name: &str) -> Option<(u16, u64)> {
        self.shard_users.sets.get_mut(name)?.gained.pop_first()
    }

    /// Records that a shard has a task. Returns false if an earlier task of that shard still runs.
    pub(crate) fn begin_shard_task(&mut self, set: &str, shard: u16) -> bool {
        self.shard_users.tasks.insert((set.to_owned(), shard))
    }

    pub(crate) fn end_shard_task(&mut self, set: &str, shard: u16) {
        self.shard_users.tasks.remove(&(set.to_owned(), shard));
    }

    /// Gives up a shard whose work may still be running. `reason` is for the log.
    pub(crate) fn abandon_shard(
        &mut self,
        set: &str,
        shard: u16,
        token: u64,
        reason: &'static str,
        out: &mut Outbox,
    ) {
        self.shard_users.abandon_reason = Some(reason);
        // The error can be ignored, because only a stopped node rejects the command.
        let _ = self.run_shard_command(Command::AbandonShard { set: set.to_owned(), shard, token }, out);
        self.shard_users.abandon_reason = None;
    }

    /// Changes the weight of an open set. While its runtime is blocked, the change only takes effect afterwards.
    pub(crate) fn set_shard_weight(
        &mut self,
        name: &str,
        weight: u16,
        out: &mut Outbox,
    ) -> Result<(), Rejected> {
        if let Some(suspended) =
            self.shard_users.sets.get_mut(name).and_then(|set| set.suspended_weight.as_mut())
        {
            *suspended = weight;
            return Ok(());
        }

        let options = self.running_shards(name).ok_or(Rejected::Stopped)?.options().clone();
        self.run_shard_command(Command::OpenShards(options.weight(weight)), out)
    }

    /// Gives up all shards of a set whose tasks cannot run, and takes no further ones.
    pub(super) fn suspend_shards(&mut self, name: &str, out: &mut Outbox) {
        let Some(open) = self.running_shards(name) else { return };
        let weight = open.options().weight;
        let owned: Vec<_> = open.owned().collect();

        // A set that is closing or leaving has weight 0 already, and must not be opened again.
        if !self.is_closing_shards(name)
            && self.set_shard_weight(name, 0, out).is_ok()
            && let Some(set) = self.shard_users.sets.get_mut(name)
        {
            set.suspended_weight = Some(weight);
        }
        for (shard, token) in owned {
            self.abandon_shard(name, shard, token, "the runtime of its task is blocked", out);
        }
    }

    pub(super) fn resume_shards(&mut self, name: &str, out: &mut Outbox) {
        let set = self.shard_users.sets.get_mut(name).filter(|set| set.handle.is_some());
        if let Some(weight) = set.and_then(|set| set.suspended_weight.take()) {
            // An error means that the node is leaving or has stopped.
            let _ = self.set_shard_weight(name, weight, out);
        }
    }

    pub(super) fn release_untaken_shards(&mut self, out: &mut Outbox) {
        for release in std::mem::take(&mut self.shard_users.releases) {
            // The error can be ignored, because only a stopped node rejects a release.
            let _ = self.run_shard_command(release, out);
        }
    }

    pub(crate) fn run_shard_command(&mut self, command: Command, out: &mut Outbox) -> Result<(), Rejected> {
        self.step(Event::Command(command), out).expect("every command returns a result").map(drop)
    }
}
