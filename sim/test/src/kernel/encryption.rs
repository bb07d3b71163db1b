//! Operations on an encrypted cluster: key files, key rotation and replay attacks.

use core::time::Duration;

use bruit_core::wire::{KeyIds, describe};
use bruit_core::{Command, KeyChange, KeyId, Keyring};

use super::check::Violation;
use super::happening::Happening;
use super::keys::unix_secs;
use super::recorder::{Recorded, Recorder};
use super::sim::Sim;
use crate::base::{Index, mix};
use crate::network::Datagram;
use crate::process::{Input, Process, Status};

impl<P: Process> Sim<P> {
    /// Writes the encryption key file of one process. If `node` is `None`, writes the default key file, which
    /// applies to all current and future processes that have no key file of their own.
    ///
    /// The file contains the given encryption keys, numbered 0 to 3, and specifies whether unencrypted
    /// datagrams are accepted. Running processes read the file immediately. Paused and crashed processes read
    /// it when they resume or restart.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    ///
    /// # Panics
    /// Panics if a key does not exist, or if the file would be empty or have more than four lines.
    pub fn set_key_file(
        &mut self,
        node: Option<Index>,
        keys: &[u8],
        unsealed: bool,
    ) -> Result<(), Violation> {
        self.keys.init(self.seed);
        let file = self.keys.format_file(keys, unsealed);
        match node {
            Some(node) => drop(self.keys.by_process.insert(node, file)),
            None => self.keys.common = Some(file),
        }

        let nodes: Vec<Index> = self.cluster.indices().collect();
        nodes.into_iter().try_for_each(|node| self.read_key_file(node))
    }

    /// Starts a key rotation: adds a new encryption key to the key file of a process. The new key replaces
    /// all other keys in the file.
    ///
    /// With `now`, the old keys expire as soon as all live members have the new key. Does nothing if the
    /// process has no key or its key file is full.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn rotate_keys(&mut self, node: Index, now: bool) -> Result<(), Violation> {
        let Some(current) = self.keys.keyring(node, self.cluster.now).filter(Keyring::has_keys) else {
            return Ok(());
        };
        if current.ids().count() + 1 >= Keyring::LINES_MAX {
            return Ok(());
        }

        self.applied.rotations += 1;
        let replaces = KeyIds::new(current.ids().filter(|id| *id != KeyId::UNSEALED));
        // To expire the old keys early, make the new key older than any `forget_after` setting.
        let age = Duration::from_secs(if now { 1_000 * 86_400 } else { 0 });
        let key = self.keys.generate(self.seed);
        self.change_key_file(node, &[KeyChange::Add { key, replaces, age }])
    }

    /// Applies the key changes that a node has requested to its key file.
    pub(super) fn apply_key_changes(&mut self, index: Index) -> Result<(), Violation> {
        let changes = core::mem::take(&mut self.engine.key_changes);
        if self.keys.all.is_none() { Ok(()) } else { self.change_key_file(index, &changes) }
    }

    fn change_key_file(&mut self, index: Index, changes: &[KeyChange]) -> Result<(), Violation> {
        let file = self.keys.file(index).cloned().unwrap_or_default();
        let now = unix_secs(self.cluster.now);
        let file = changes.iter().fold(file, |file, change| change.apply_to(&file, now));

        // Like a driver, keep the old file if the new one would be invalid.
        if file.parse::<Keyring>().is_err() {
            return Ok(());
        }
        self.keys.by_process.insert(index, file);
        self.read_key_file(index)
    }

    /// Passes the keyring to a starting process, before any other input.
    pub(super) fn load_initial_keys(&mut self, index: Index) {
        if let Some(keyring) = self.keys.keyring(index, self.cluster.now) {
            let digest = mix(5, keyring.ids().count() as u64);
            let command = Input::Command(Command::SetKeyring(keyring));
            self.with_process(index, digest, |process, now, io| process.handle(command, now, io));
            // Discard the outputs, because the checks have not yet seen the process start.
            self.engine.outputs.entries.clear();
        }
    }

    /// Restores the keys of a process that resumes from a snapshot, which contains only key ids.
    pub(super) fn unlock(&self, process: &mut dyn Process) {
        if let Some(all) = &self.keys.all {
            process.unlock(all);
        }
    }

    /// Reloads the key file of a running process, if the file differs from the process's keyring.
    pub(super) fn read_key_file(&mut self, index: Index) -> Result<(), Violation> {
        let Some(keyring) = self.keys.keyring(index, self.cluster.now) else { return Ok(()) };
        let current = self.cluster.node(index).and_then(|node| node.keyring());
        let is_new = current.map_or(keyring.has_keys(), |current| *current != keyring);
        if !is_new || self.cluster.status(index) != Status::Running {
            return Ok(());
        }

        let command = Command::SetKeyring(keyring);
        self.command(index, command)
    }

    /// Reports an outgoing datagram of an encrypted cluster to the checks, in its wire form.
    pub(super) fn observe_encrypted(&mut self, from: Index, bytes: &[u8]) -> Result<(), Violation> {
        if self.keys.all.is_none() {
            return Ok(());
        }
        let keys = core::mem::take(&mut self.keys.secrets);
        let result = self.observe(&Happening::Encrypted { from, bytes, keys: &keys });
        self.keys.secrets = keys;
        result
    }

    /// Starts recording delivered datagrams for [`replay`](Self::replay).
    pub fn record(&mut self) {
        self.recorder.get_or_insert_with(|| Box::new(Recorder::new(self.seed)));
    }

    pub(super) fn record_for_replay(&mut self, datagram: &Datagram, to: Index) {
        let Some(recorder) = &mut self.recorder else { return };

        // Record only datagrams that the receiver can decrypt. Resending a datagram that it could not decrypt
        // would be a late first delivery, not a replay.
        let key = describe(&datagram.bytes).map_or(KeyId::UNSEALED, |datagram| datagram.key);
        let keyring = self.cluster.node(to).and_then(|node| node.keyring());
        let is_readable =
            key != KeyId::UNSEALED && keyring.is_some_and(|keyring| keyring.ids().any(|id| id == key));
        if is_readable && !datagram.damaged {
            recorder.sample(datagram);
        }
    }

    /// Replays some of the recorded datagrams, each from its original source to the current owner of its
    /// destination address. An encrypted cluster must be unaffected by the replay.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn replay(&mut self, count: u32) -> Result<(), Violation> {
        for _ in 0..count {
            let Some(recorder) = &mut self.recorder else { return Ok(()) };
            let position = recorder.random.below(recorder.samples.len() as u64);
            let position = usize::try_from(position).expect("the position is less than a usize");
            let Some(Recorded { from, target, port, digest, bytes }) =
                recorder.samples.get(position).cloned()
            else {
                return Ok(());
            };

            let Some(to) = self.cluster.addresses.owner(target) else { continue };
            if self.cluster.status(to) != Status::Running {
                continue;
            }

            self.applied.replayed += 1;
            let readable = self.keys.readable(&bytes);
            self.observe(&Happening::Replayed { to, bytes: &readable })?;
            self.input(to, digest, Input::Datagram { from, port, bytes: &bytes })?;
        }
        Ok(())
    }
}
