//! Tracks since when each observer has suspected each member.

use bruit_core::sorted::SortedMap;
use bruit_core::{MemberChange, NodeId, Time};

use crate::base::Index;
use crate::checks::context::change;
use crate::kernel::Happening;

#[derive(Clone, Debug, Default)]
pub(super) struct Suspicions(pub(super) SortedMap<(Index, NodeId), Time>);

impl Suspicions {
    /// Records a trace event. If the event is a notice that ends a suspicion, returns when that began.
    pub(super) fn observe(&mut self, event: &Happening<'_>, now: Time) -> Option<Time> {
        if let Happening::Crashed { node } = *event {
            self.0.retain(|(observer, _), _| *observer != node);
        }

        let (observer, change, member) = change(event)?;
        match change {
            MemberChange::Suspected => _ = self.0.insert((observer, member.id), now),
            MemberChange::Updated => {}
            _ => return self.0.remove(&(observer, member.id)),
        }
        None
    }
}
