//! Methods that pass voters, keys and the results of name lookups to the node as commands.

use std::net::SocketAddr;

use bruit_core::quorum::Voters;
use bruit_core::{Command, Discovery, Event, KeyChange, Keyring, Outbox};

use super::Driver;
use crate::base::trouble::Trouble;
use crate::monitoring::health::WarningId;

/// The state of the initial DNS lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    Idle,
    /// The lookup has started, but the node does not know that yet. It is notified before its next event.
    Unreported,
    Reported,
}

impl Driver {
    /// Sets the initial voters. All members must use the same list. Has no effect if a roster exists.
    pub(crate) fn name_voters(&mut self, names: Vec<String>) {
        self.monitoring.voters.clone_from(&names);
        let command = Command::NameVoters(Voters::new(names));
        if let Some(Err(rejected)) = self.step(Event::Command(command), &mut Outbox::new()) {
            self.report_trouble(Trouble::VotersRefused(rejected));
        }
    }

    /// Works like [`name_voters`](Self::name_voters), but this member never creates the first roster.
    pub(crate) fn await_roster_of(&mut self, names: Vec<String>) {
        // Only a member that is in its own list creates a roster. The rest of the list still makes lock
        // requests wait for a roster, instead of failing.
        let has_roster = self.node().quorum().roster().is_some();
        let is_kept = |name: &&String| has_roster || bruit_core::NodeId::from_name(name) != self.node().id();
        self.name_voters(names.iter().filter(is_kept).cloned().collect());
        self.monitoring.voters = names;
    }

    /// Records that DNS names or the peers file are being resolved for the first time. A node that joins
    /// waits for [`peers_are_found`](Self::peers_are_found). See [`Discovery`].
    pub(crate) const fn look_for_peers(&mut self) {
        self.lookup = Lookup::Unreported;
    }

    /// Records that the first lookup has completed. A source may have failed to answer.
    pub(crate) fn end_first_lookup(&mut self, have_answered: bool, out: &mut Outbox) {
        self.lookup = Lookup::Idle;
        self.set_answered(have_answered, out);
    }

    /// Sets whether all peer sources have produced a result. Until they have, the node cannot know whether it
    /// is the first member.
    pub(crate) fn set_answered(&mut self, have_answered: bool, out: &mut Outbox) {
        if self.lookup == Lookup::Idle {
            self.report(if have_answered { Discovery::Complete } else { Discovery::Failed }, out);
        }
    }

    /// Replaces the node's peers, immediately or when the node starts.
    pub(crate) fn set_peers(&mut self, peers: Vec<SocketAddr>, out: &mut Outbox) {
        self.report(Discovery::Found(peers), out);
    }

    /// Sets the node's encryption keys.
    pub(crate) fn set_keyring(&mut self, keyring: Keyring, out: &mut Outbox) {
        self.monitoring.warnings.end(WarningId::KeyFileUnusable);
        // The error can be ignored, because only a stopped node rejects a keyring.
        drop(self.step(Event::Command(Command::SetKeyring(keyring)), out));
    }

    pub(super) fn on_key_change(&mut self, change: KeyChange) {
        self.key_changes.retain(|earlier| *earlier != change && self.node.awaits_key_change(earlier));
        self.key_changes.push(change);
    }

    /// Returns the changes that a key rotation requires in the node's keyring.
    pub(crate) fn key_changes(&self) -> impl Iterator<Item = &KeyChange> {
        self.key_changes.iter().filter(|change| self.node.awaits_key_change(change))
    }

    pub(super) fn report_lookup(&mut self, out: &mut Outbox) {
        if self.lookup == Lookup::Unreported {
            self.lookup = Lookup::Reported;
            self.report(Discovery::Started, out);
        }
    }

    fn report(&mut self, report: Discovery, out: &mut Outbox) {
        if !self.is_stopped()
            && let Some(Err(rejected)) = self.step(Event::Command(Command::Discovery(report)), out)
        {
            self.report_trouble(Trouble::PeersRefused(rejected));
        }
    }
}
