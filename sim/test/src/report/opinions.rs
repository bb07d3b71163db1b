//! Records the changes of each member's view.

use bruit_core::{MemberChange, MemberState, NodeId, Notice, Time};

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::process::Process;

/// The state of a member in another member's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum Opinion {
    Alive = 0,
    Suspect = 1,
    Down = 2,
    Left = 3,
    /// The observer has no record of the member.
    Unknown = 4,
    /// The observer has restarted and knows no other member. `Change::subject` is ignored for this value.
    Blank = 5,
}

/// One change in an observer's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) at: Time,
    pub(super) subject: Index,
    pub(super) to: Opinion,
}

/// The maximum number of recorded changes. Each takes 16 bytes.
const CHANGES_MAX: usize = 2_000_000;

/// The changes of each observer, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Opinions {
    pub(super) by_observer: Vec<Vec<Change>>,
    count: usize,
    /// The time at which recording stopped because [`CHANGES_MAX`] was reached.
    pub(super) full_since: Option<Time>,
}

impl From<MemberState> for Opinion {
    fn from(state: MemberState) -> Self {
        match state {
            MemberState::Alive => Self::Alive,
            MemberState::Suspect => Self::Suspect,
            MemberState::Down => Self::Down,
            MemberState::Left => Self::Left,
        }
    }
}

impl Opinions {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events change an opinion")]
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        match happening {
            Happening::Started { node } | Happening::Restarted { node, .. } => {
                self.push(*node, Change { at: cluster.now(), subject: *node, to: Opinion::Blank });
                let members = cluster.node(*node).into_iter().flat_map(|node| node.members());
                for member in members {
                    self.record(*node, member.id, member.state.into(), cluster);
                }
            }
            Happening::Notice { node, notice: Notice::Member { change, member } } => {
                let to = match change {
                    MemberChange::Forgotten => Opinion::Unknown,
                    MemberChange::Updated => return,
                    _ => member.state.into(),
                };
                self.record(*node, member.id, to, cluster);
            }
            _ => {}
        }
    }

    fn record<P: Process>(&mut self, observer: Index, id: NodeId, to: Opinion, cluster: &Cluster<P>) {
        if let Some(subject) = cluster.find(id).filter(|subject| *subject != observer) {
            self.push(observer, Change { at: cluster.now(), subject, to });
        }
    }

    fn push(&mut self, observer: Index, change: Change) {
        if self.count == CHANGES_MAX {
            self.full_since.get_or_insert(change.at);
            return;
        }

        self.count += 1;
        if self.by_observer.len() <= observer.get() {
            self.by_observer.resize_with(observer.get() + 1, Vec::new);
        }
        self.by_observer[observer.get()].push(change);
    }
}
