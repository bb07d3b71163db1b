//! Records the membership changes and broadcast deliveries of the tour.

use core::cell::RefCell;
use std::rc::Rc;

use crate::{Check, Cluster, Happening, Index, Violation};
use bruit_core::{MemberChange, MessageId, Node, NodeId, Notice, Time};

/// A change of one member's state in another member's view.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verdict {
    pub(super) at: Time,
    pub(super) observer: Index,
    pub(super) change: MemberChange,
    pub(super) subject: NodeId,
}

/// The delivery of a broadcast at one member.
#[derive(Clone, Copy, Debug)]
struct Delivery {
    to: Index,
    id: MessageId,
}

#[derive(Debug, Default)]
struct Records {
    verdicts: Vec<Verdict>,
    deliveries: Vec<Delivery>,
}

/// A check that records notices. Clones share the recording.
#[derive(Clone, Debug, Default)]
pub(super) struct Recorder(Rc<RefCell<Records>>);

impl Check<Cluster<Node>> for Recorder {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let Happening::Notice { node, notice } = happening else { return Ok(()) };
        let at = cluster.now();
        let observer = *node;
        if let Notice::Member { change, member } = notice {
            let verdict = Verdict { at, observer, change: *change, subject: member.id };
            self.0.borrow_mut().verdicts.push(verdict);
        } else if let Notice::Delivered { id, .. } = notice {
            self.0.borrow_mut().deliveries.push(Delivery { to: observer, id: *id });
        }
        Ok(())
    }
}

impl Recorder {
    /// Returns the changes of one kind at or after `since`.
    pub(super) fn verdicts(&self, since: Time, change: MemberChange) -> Vec<Verdict> {
        let records = self.0.borrow();
        let wanted = |verdict: &&Verdict| verdict.at >= since && verdict.change == change;
        records.verdicts.iter().filter(wanted).copied().collect()
    }

    /// Returns the latest broadcast that a member has delivered, which may be its own.
    pub(super) fn latest_at(&self, member: Index) -> Option<MessageId> {
        let records = self.0.borrow();
        records.deliveries.iter().rev().find(|delivery| delivery.to == member).map(|delivery| delivery.id)
    }

    /// Returns the number of members that have delivered a broadcast.
    pub(super) fn receivers(&self, id: MessageId) -> usize {
        self.0.borrow().deliveries.iter().filter(|delivery| delivery.id == id).count()
    }
}
