//! A member as the application sees it, and its changes. Plain data.

use alloc::borrow::Cow;
use core::net::SocketAddr;

use crate::api::route::Route;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::base::tags::Tags;
use crate::wire::{RecordParts, VariableFields};

/// A cluster member, as seen in the local view.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Member<'a> {
    /// The member's id.
    pub id: NodeId,
    /// The member's name, at most 64 bytes.
    pub name: Cow<'a, str>,
    /// The member's advertised address. Datagrams are sent there unless `route` specifies otherwise.
    pub addr: SocketAddr,
    /// The member's failure zone, at most 32 bytes. Empty if it has none.
    pub zone: Cow<'a, str>,
    /// Opaque application metadata, at most 512 bytes.
    pub meta: Cow<'a, [u8]>,
    /// The member's tags, such as `role=db`.
    pub tags: Tags<'a>,
    /// The member's highest known incarnation.
    pub incarnation: Incarnation,
    /// A random number that identifies the member's process. It changes when the member restarts
    /// ([`MemberChange::Restarted`]).
    pub boot: u64,
    /// The state of the member in the local view.
    pub state: MemberState,
    /// The minimum and maximum protocol versions that the member supports.
    pub protocol: (u8, u8),
    /// How this node reaches the member. Meaningless for this node itself and for Down or Left members.
    pub route: Route,
}

impl<'a> Member<'a> {
    pub(crate) fn new(record: &RecordParts<'a>, incarnation: Incarnation, state: MemberState) -> Self {
        let VariableFields { name, zone, meta, tags } = record.variable_fields();
        Self {
            id: record.id,
            name: Cow::Borrowed(name),
            addr: record.addr,
            zone: Cow::Borrowed(zone),
            meta: Cow::Borrowed(meta),
            tags: Tags::trusted(tags),
            incarnation,
            boot: record.rank.boot,
            state,
            protocol: record.profile.protocol(),
            route: Route::Direct,
        }
    }

    /// Copies any borrowed data and returns an owned member.
    #[must_use]
    pub fn into_owned(self) -> Member<'static> {
        Member {
            id: self.id,
            name: Cow::Owned(self.name.into_owned()),
            addr: self.addr,
            zone: Cow::Owned(self.zone.into_owned()),
            meta: Cow::Owned(self.meta.into_owned()),
            tags: self.tags.into_owned(),
            incarnation: self.incarnation,
            boot: self.boot,
            state: self.state,
            protocol: self.protocol,
            route: self.route,
        }
    }
}

/// A change to a member in the local view.
///
/// The sequence of changes for a member starts with `Up`, followed by any number of `Suspected`, `Refuted`,
/// `Updated` and `Restarted`. The sequence ends with `Down` or `Left`. `Left` can also follow `Down`, if an
/// operator removed the member or its leave announcement arrived late. The next change is either `Up` or
/// `Forgotten`.
///
/// One event can cause several changes, such as `Up` and `Suspected` for a member that returns while under
/// suspicion. Each notice shows the state after its own change. If a Down member restarts and then returns,
/// either its `Up` notice has a different [`Member::boot`] or a `Restarted` notice follows.
///
/// This node reports itself as `Up` when it claims its id at start-up, `Updated` when its own data changes,
/// and `Left` when it leaves or is removed. Other members' suspicions of this node are not reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum MemberChange {
    /// The member has joined or rejoined.
    Up,
    /// The address, metadata, tags, zone or name of the member changed.
    Updated,
    /// The member restarted before it was detected as failed, and has lost its in-memory state. Its address,
    /// metadata and tags may also have changed.
    ///
    /// This is also reported when a cloned process picks a new boot number (rule A2c). It can follow `Up`
    /// when a member with a roster leaves and joins again, because that takes a new boot number too.
    Restarted,
    /// The member is suspected of having failed.
    Suspected,
    /// The suspicion was refuted: the member is alive.
    Refuted,
    /// The member is considered failed.
    Down,
    /// The member has left, or was removed.
    Left,
    /// The Down or Left member was dropped from the view, after half of `membership.forget_after`, or earlier
    /// beyond `membership.tombstones_max`.
    Forgotten,
}
