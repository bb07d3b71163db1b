//! The members that have missing messages of an epoch, and the choice of the one to ask (rule C7).

use alloc::vec::Vec;

use serde::Serialize;
use smallvec::SmallVec;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::broadcast::{BroadcastCtx, has_delegates};

const SOURCES_MAX: usize = 4;
/// Where delegates forward the messages, this many attempts go to other members than the origin.
pub(crate) const ATTEMPTS_WITHOUT_ORIGIN: u8 = 3;

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Sources {
    origin: NodeId,
    /// The most recent one is last.
    members: SmallVec<NodeId, SOURCES_MAX>,
    /// Whether the origin's stream was arriving through delegates at the time of the last choice.
    spares_origin: bool,
}

impl Sources {
    pub(super) fn of(origin: NodeId) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Records that a member has some of the messages. The origin is never displaced, because it may have the
    /// only copy.
    pub(super) fn add(&mut self, id: NodeId) {
        self.members.retain(|member| *member != id);
        if self.members.len() == SOURCES_MAX {
            self.members.remove(usize::from(self.members[0] == self.origin));
        }
        self.members.push(id);
    }

    /// Like [`add`](Self::add), but displaces no member, and keeps the order.
    pub(super) fn add_if_room(&mut self, id: NodeId) {
        if !self.members.contains(&id) && self.members.len() < SOURCES_MAX {
            self.members.push(id);
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(NodeId) -> bool) {
        self.members.retain(|member| keeps(*member));
    }

    pub(super) fn latest_first(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().rev().copied()
    }

    /// A gap in an arriving stream often comes from a backlog at the origin. Each repair would lengthen that
    /// backlog, and so cause the next gap. Without delegates, the origin has sent every copy anyway, and the others
    /// lack the same messages.
    fn may_ask(&self, id: NodeId, attempts: u8) -> bool {
        !self.spares_origin || attempts >= ATTEMPTS_WITHOUT_ORIGIN || id != self.origin
    }

    /// Whether a member is known to have some of the messages, and has not been asked since.
    pub(super) fn has_next(&self) -> bool {
        !self.members.is_empty()
    }

    /// Chooses the receiver of the next request, and forgets it as a source. `failed` has got the previous
    /// request. The origin's stream counts as arriving until `relayed_until`.
    pub(super) fn take_next(
        &mut self,
        failed: Option<NodeId>,
        attempts: u8,
        relayed_until: Time,
        bcx: &mut BroadcastCtx<'_, '_>,
    ) -> Option<NodeId> {
        let is_arriving = bcx.cx.now < relayed_until;
        self.spares_origin = is_arriving && has_delegates(self.origin, bcx.settings(), bcx.peers);

        let is_origins_turn = self.spares_origin && attempts == ATTEMPTS_WITHOUT_ORIGIN;
        let origin = self.members.iter().position(|id| is_origins_turn && *id == self.origin);
        let index = origin.or_else(|| self.members.iter().rposition(|id| self.may_ask(*id, attempts)));

        let source = index.map(|index| self.members.remove(index)).filter(|id| Some(*id) != failed);
        source.or_else(|| {
            let is_eligible = |id| Some(id) != failed && self.may_ask(id, attempts) && bcx.peers.has_data(id);
            let mut chosen = Vec::new();
            bcx.peers.choose(1, bcx.rng, &mut chosen, is_eligible);
            chosen.pop()
        })
    }
}
