//! Tracks the admission decisions of each process's application.

use bruit_core::NodeId;
use bruit_core::sorted::{SortedMap, SortedSet};

use crate::base::Index;

/// The admission decisions of one process.
#[derive(Clone, Debug, Default)]
struct Decisions {
    /// The members that the application has vetoed.
    vetoed: SortedSet<NodeId>,
    /// The members that were vetoed or awaited admission at any time since the process started. The node may
    /// have discarded their broadcasts.
    hidden: SortedSet<NodeId>,
}

/// The admission decisions of all processes. A process that resumes from a snapshot has the decisions in that
/// snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admissions {
    current: SortedMap<Index, Decisions>,
    /// The decisions in the latest snapshot of each id.
    saved: SortedMap<NodeId, Decisions>,
    /// The decisions before the command that a node is handling, if that command is a decision.
    before_command: Option<Decisions>,
}

impl Admissions {
    pub(super) fn ask(&mut self, observer: Index, id: NodeId) {
        self.current.entry(observer).or_default().hidden.insert(id);
    }

    pub(super) fn veto(&mut self, observer: Index, id: NodeId) {
        let decisions = self.current.entry(observer).or_default();
        self.before_command = Some(decisions.clone());
        decisions.hidden.insert(id);
        decisions.vetoed.insert(id);
    }

    pub(super) fn accept(&mut self, observer: Index, id: NodeId) {
        if let Some(decisions) = self.current.get_mut(&observer) {
            self.before_command = Some(decisions.clone());
            decisions.vetoed.remove(&id);
        }
    }

    /// Keeps the decision in the current command, if it has one.
    pub(super) fn confirm(&mut self) {
        self.before_command = None;
    }

    /// Reverts the decision in the current command, if it has one. A decision counts from the command on,
    /// because its notices precede the result.
    pub(super) fn revert(&mut self, observer: Index) {
        if let Some(before) = self.before_command.take() {
            self.current.insert(observer, before);
        }
    }

    pub(super) fn crash(&mut self, observer: Index) {
        self.current.remove(&observer);
    }

    /// Records a snapshot of a process with this id.
    pub(super) fn save(&mut self, observer: Index, id: NodeId) {
        self.saved.insert(id, self.current.get(&observer).cloned().unwrap_or_default());
    }

    /// Records that a process resumes from the latest snapshot of its id.
    pub(super) fn resume(&mut self, observer: Index, id: NodeId) {
        if let Some(saved) = self.saved.get(&id) {
            self.current.insert(observer, saved.clone());
        }
    }

    pub(crate) fn has_vetoed(&self, observer: Index, id: NodeId) -> bool {
        self.current.get(&observer).is_some_and(|decisions| decisions.vetoed.contains(&id))
    }

    /// Returns whether the application of `observer` has vetoed this member or was asked to admit it. The
    /// member's broadcasts may then be neither delivered nor reported as lost.
    pub(crate) fn has_hidden(&self, observer: Index, id: NodeId) -> bool {
        self.current.get(&observer).is_some_and(|decisions| decisions.hidden.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resumed_process_keeps_the_vetoes_of_its_snapshot() {
        let observer = Index(0);
        let copy = Index(5);
        let local_id = NodeId(1);
        let mut admissions = Admissions::default();
        admissions.veto(observer, NodeId(2));
        admissions.save(observer, local_id);
        admissions.accept(observer, NodeId(2));
        admissions.ask(observer, NodeId(3));

        let known = |admissions: &Admissions, process| {
            [2, 3]
                .map(NodeId)
                .map(|id| (admissions.has_vetoed(process, id), admissions.has_hidden(process, id)))
        };
        assert_eq!(known(&admissions, observer), [(false, true), (false, true)]);

        admissions.crash(observer);
        assert_eq!(known(&admissions, observer), [(false, false); 2]);

        admissions.resume(observer, local_id);
        admissions.resume(copy, local_id);
        for process in [observer, copy] {
            assert_eq!(known(&admissions, process), [(true, true), (false, false)]);
        }
    }
}
