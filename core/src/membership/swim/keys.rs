//! The encryption keys that each member accepts, as advertised in its record (rule F3).

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Members;
use super::table::Entry;
use crate::api::keyring::Keyring;
use crate::base::id::{MemberState, NodeId};
use crate::transport::context::Ctx;
use crate::transport::link::Receiver;
use crate::wire::KeyIds;

impl Members {
    /// Publishes the ids of the keys that this node accepts.
    pub(crate) fn set_key_ids(&mut self, keyring: &Keyring, cx: &mut Ctx<'_>) {
        let key_ids = if keyring.has_keys() { KeyIds::new(keyring.ids()) } else { KeyIds::UNSEALED };
        if self.local.key_ids != key_ids {
            self.local.key_ids = key_ids;
            self.publish_change(cx);
        }
    }

    /// Returns the ids of the keys that a member accepts, or `None` if its record is unknown.
    pub(crate) fn key_ids(&self, id: NodeId) -> Option<KeyIds> {
        self.table.get(id).and_then(Entry::key_ids)
    }

    /// Returns the key ids of every other live member.
    pub(crate) fn live_key_ids(&self) -> impl Iterator<Item = Option<KeyIds>> {
        let others = self.table.live_entries().filter(|entry| entry.id() != self.local.id);
        others.map(Entry::key_ids)
    }

    /// Picks up to `count` random responsive members whose key ids satisfy `is_missing_key`, with their
    /// addresses.
    pub(crate) fn choose_members_missing_key(
        &mut self,
        count: usize,
        is_missing_key: impl Fn(&KeyIds) -> bool,
    ) -> Vec<(NodeId, SocketAddr)> {
        let Self { table, rng, .. } = self;
        let mut chosen = Vec::new();
        let is_lacking = |entry: Entry<'_>| {
            let is_responsive = entry.state() == MemberState::Alive && entry.reach().failed_probes == 0;
            is_responsive
                && !entry.needs_record()
                && entry.key_ids().is_some_and(|reads| is_missing_key(&reads))
        };
        table.choose_where(count, rng, &mut chosen, is_lacking);

        let with_addr = |id| Some((id, table.get(id)?.send_addr()?));
        chosen.into_iter().filter_map(with_addr).collect()
    }

    /// Returns whether `boot` is the current process of a known member.
    pub(crate) fn is_current_boot(&self, id: NodeId, boot: u64) -> bool {
        self.table.get(id).is_some_and(|entry| entry.process() == boot)
    }

    /// Returns the information that the link layer needs to encrypt a datagram for a member.
    pub(crate) fn receiver(&self, id: NodeId) -> Receiver {
        let Some(entry) = self.table.get(id) else { return Receiver::UNKNOWN };
        let is_responsive =
            entry.state() == MemberState::Alive && entry.reach().failed_probes == 0 && !entry.needs_record();
        Receiver {
            boot: entry.process(),
            accepted_keys: entry.key_ids(),
            is_live: entry.is_live(),
            is_responsive,
        }
    }
}
