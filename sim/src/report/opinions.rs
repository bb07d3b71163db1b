//! What each member holds of each other one, as changes over time.

use bruit_core::{MemberChange, MemberState, NodeId, Notice, Time};

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::process::Process;

/// What a member holds of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Opinion {
    Alive = 0,
    Suspect = 1,
    Down = 2,
    Left = 3,
    /// It knows nothing of it.
    Unknown = 4,
    /// The member has restarted and knows no other member. The subject is unused.
    Blank = 5,
}

/// A change of an opinion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) at: Time,
    pub(super) of: Index,
    pub(super) to: Opinion,
}

/// The most changes that are kept, 16 bytes each.
const CHANGES_MAX: usize = 2_000_000;

/// The changes of each observer, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Opinions {
    pub(super) of: Vec<Vec<Change>>,
    count: usize,
    /// Since when no more changes were kept, if there were too many.
    pub(super) full: Option<Time>,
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
    #[expect(clippy::wildcard_enum_match_arm, reason = "few happenings change an opinion")]
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        match happening {
            Happening::Started { node } | Happening::Restarted { node, .. } => {
                self.push(*node, Change { at: cluster.now(), of: *node, to: Opinion::Blank });
                let members = cluster.node(*node).into_iter().flat_map(|node| node.members());
                members.for_each(|member| self.hold(*node, member.id, member.state.into(), cluster));
            }
            Happening::Notice { node, notice: Notice::Member { change, member } } => {
                let to = match change {
                    MemberChange::Forgotten => Opinion::Unknown,
                    MemberChange::Updated => return,
                    _ => member.state.into(),
                };
                self.hold(*node, member.id, to, cluster);
            }
            _ => {}
        }
    }

    fn hold<P: Process>(&mut self, observer: Index, id: NodeId, to: Opinion, cluster: &Cluster<P>) {
        if let Some(of) = cluster.find(id).filter(|of| *of != observer) {
            self.push(observer, Change { at: cluster.now(), of, to });
        }
    }

    fn push(&mut self, observer: Index, change: Change) {
        if self.count == CHANGES_MAX {
            self.full.get_or_insert(change.at);
            return;
        }
        self.count += 1;
        if self.of.len() <= observer.get() {
            self.of.resize_with(observer.get() + 1, Vec::new);
        }
        self.of[observer.get()].push(change);
    }
}
