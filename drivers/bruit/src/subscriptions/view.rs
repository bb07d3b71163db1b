//! An immutable snapshot of the local membership view, which all readers share.

use std::sync::OnceLock;

use bruit_core::{Member, Node, NodeId, Placement};

/// An immutable snapshot of the local membership view.
///
/// It contains what [`Notice::Member`](bruit_core::Notice::Member) has reported: each member's state,
/// address, name, zone, metadata, tags and boot. Each member's incarnation number is the value at its last
/// reported change, and may be out of date.
#[derive(Debug)]
pub struct View {
    version: u64,
    me: NodeId,
    members: Vec<Member<'static>>,
    /// The positions of the live members, which are a small part of `members` under churn.
    live: Vec<usize>,
    /// The placement with equal weights, built at its first use.
    placement: OnceLock<Placement>,
}

impl View {
    pub(crate) fn of(node: &Node, version: u64) -> Self {
        let members: Vec<_> = node.members().map(Member::into_owned).collect();
        let live = (0..members.len()).filter(|index| members[*index].state.is_live()).collect();
        Self { version, me: node.id(), members, live, placement: OnceLock::new() }
    }

    /// Returns the number of member changes, of any kind, before this snapshot.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns all members, ordered by id. Members that are Down or Left are included until they are
    /// forgotten.
    #[must_use]
    pub fn members(&self) -> &[Member<'static>] {
        &self.members
    }

    /// Returns the members that are Alive or Suspect, including this one, ordered by id.
    pub fn live_members(&self) -> impl Iterator<Item = &Member<'static>> {
        self.live.iter().map(|index| &self.members[*index])
    }

    /// Returns this member's own entry in the view. Returns `None` during startup, until the node has checked
    /// that no other process uses its name.
    #[must_use]
    pub fn me(&self) -> Option<&Member<'static>> {
        self.member(self.me)
    }

    /// Returns the member with this id, in any state.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<&Member<'static>> {
        let index = self.members.binary_search_by_key(&id, |member| member.id);
        index.ok().map(|index| &self.members[index])
    }

    /// Returns the member with this name, in any state. If several members have the name, a live member is
    /// preferred.
    #[must_use]
    pub fn member_by_name(&self, name: &str) -> Option<&Member<'static>> {
        let has_name = |member: &&Member<'static>| member.name == name;
        self.live_members().find(has_name).or_else(|| self.members.iter().find(has_name))
    }

    /// Chooses `n` live members for a key, or all of them if there are fewer. The members have equal weights,
    /// and are taken from different zones first.
    ///
    /// Members with the same view choose the same owners. This is not exclusive: see [`Placement`].
    #[doc(alias("consistent hashing", "rendezvous hashing", "hash ring"))]
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, n: usize) -> Vec<&Member<'static>> {
        let ids = self.placement.get_or_init(|| self.placement(|_| 1)).owners(key, n);
        ids.into_iter().filter_map(|id| self.member(id)).collect()
    }

    /// Returns a placement of keys on the live members. `weight` returns the weight of a member, or 0 to
    /// exclude it.
    #[must_use]
    pub fn placement(&self, mut weight: impl FnMut(&Member<'_>) -> u16) -> Placement {
        Placement::new(self.live_members().map(|member| (member.id, &member.zone, weight(member))))
    }
}
