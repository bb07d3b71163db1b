//! Tracks the incarnations of each process's earlier boots, and checks that its current boot is distinct from
//! them.

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Incarnation, NodeId};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Memory, Violation};

/// Tracks which incarnations of a member's ended boots were seen by the applications of other members.
///
/// An incarnation belongs to an ended boot if no running process with that id has issued it in its current
/// boot. This is evaluated at each report and at each crash.
#[derive(Clone, Debug, Default)]
pub(super) struct BootHistory {
    /// The processes that were restarted.
    restarted: SortedSet<Index>,
    /// The restarted processes that can learn of their earlier boots only from other members.
    unaware_of_earlier_boots: SortedMap<Index, Exemption>,
    /// For each process, the highest counter of each epoch that its current boot has used.
    issued: SortedMap<Index, SortedMap<u64, u32>>,
    /// All incarnations that any observer has reported for each id.
    reported: SortedMap<NodeId, SortedSet<Incarnation>>,
    /// The reported incarnations that belong to ended boots.
    ended: SortedMap<NodeId, SortedSet<Incarnation>>,
    /// The highest incarnation that each running observer has reported for each id.
    highest: SortedMap<(Index, NodeId), Incarnation>,
    /// Like `highest`, but only for incarnations of ended boots.
    highest_ended: SortedMap<(Index, NodeId), Incarnation>,
}

impl BootHistory {
    /// Records that the current boot of a process uses an incarnation.
    pub(super) fn issue(&mut self, node: Index, incarnation: Incarnation) {
        let counter = self.issued.entry(node).or_default().entry(incarnation.epoch).or_insert(0);
        *counter = incarnation.counter.max(*counter);
    }

    fn is_current(&self, id: NodeId, incarnation: Incarnation, cx: &CheckContext<'_>) -> bool {
        cx.world.processes(id).iter().any(|process| {
            let used = self.issued.get(process).and_then(|epochs| epochs.get(&incarnation.epoch).copied());
            // Also ask the node itself, because its first incarnation is not recorded until it handles an
            // event.
            let now = cx.node(*process).map(bruit_core::Node::incarnation);
            let now = now.filter(|now| now.epoch == incarnation.epoch).map(|now| now.counter);
            used.max(now).is_some_and(|counter| incarnation.counter <= counter)
        })
    }

    /// Records that an observer has reported an incarnation of another member.
    pub(super) fn report(
        &mut self,
        observer: Index,
        id: NodeId,
        incarnation: Incarnation,
        cx: &CheckContext<'_>,
    ) {
        self.reported.entry(id).or_default().insert(incarnation);
        let highest = self.highest.entry((observer, id)).or_insert(incarnation);
        *highest = incarnation.max(*highest);
        if !self.is_current(id, incarnation, cx) {
            self.end(observer, id, incarnation);
        }
    }

    fn end(&mut self, observer: Index, id: NodeId, incarnation: Incarnation) {
        self.ended.entry(id).or_default().insert(incarnation);
        let highest = self.highest_ended.entry((observer, id)).or_insert(incarnation);
        *highest = incarnation.max(*highest);
    }

    /// Records that an observer has forgotten a member.
    pub(super) fn forget(&mut self, observer: Index, id: NodeId) {
        self.highest.remove(&(observer, id));
        self.highest_ended.remove(&(observer, id));
    }

    /// Ends the current boot of a process, and discards its knowledge of other members.
    pub(super) fn crash(&mut self, node: Index, cx: &CheckContext<'_>) {
        self.issued.remove(&node);
        self.highest.retain(|(observer, _), _| *observer != node);
        self.highest_ended.retain(|(observer, _), _| *observer != node);

        let id = cx.world.id(node);
        let incarnations: Vec<_> = self.reported.get(&id).into_iter().flatten().copied().collect();
        for incarnation in incarnations {
            if !self.is_current(id, incarnation, cx) {
                self.ended.entry(id).or_default().insert(incarnation);
            }
        }

        let observers = self.highest.iter().filter(|((_, subject), _)| *subject == id);
        let observers: Vec<_> = observers.map(|((observer, _), highest)| (*observer, *highest)).collect();
        for (observer, highest) in observers {
            if !self.is_current(id, highest, cx) {
                self.end(observer, id, highest);
            }
        }
    }

    pub(super) fn restart(&mut self, node: Index, memory: Memory) {
        self.restarted.insert(node);
        if memory == Memory::AmnesiaClockBack {
            self.unaware_of_earlier_boots.insert(node, Exemption::ClockSetBack);
        } else {
            self.unaware_of_earlier_boots.remove(&node);
        }
    }

    /// Records that a process resumes from a snapshot. The saved boot is current again, up to the incarnation
    /// in the snapshot.
    pub(super) fn resume(&mut self, node: Index, cx: &CheckContext<'_>) {
        self.restarted.insert(node);
        self.unaware_of_earlier_boots.insert(node, Exemption::ResumedSnapshot);
        let Some(process) = cx.node(node) else { return };
        let id = process.id();
        let saved = process.incarnation();
        self.issue(node, saved);

        let is_resumed = |ended: &Incarnation| ended.epoch == saved.epoch && ended.counter <= saved.counter;
        if let Some(ended) = self.ended.get_mut(&id) {
            ended.retain(|ended| !is_resumed(ended));
        }
        self.highest_ended.retain(|(_, subject), highest| *subject != id || !is_resumed(highest));
    }

    /// Checks that no restarted process reuses an incarnation of its earlier boots. Its incarnation must
    /// exceed those that running observers remember. It must also differ from all that were ever reported,
    /// unless the process cannot know its earlier boots.
    pub(super) fn check(&self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for index in self.restarted.iter().copied().filter(|node| cx.runs(*node)) {
            let Some(node) = cx.node(index) else { continue };
            let id = node.id();
            let now = node.incarnation();
            let Some(ended) = self.ended.get(&id) else { continue };
            cx.count_evaluation();

            for observer in cx.world.indices().filter(|other| *other != index && cx.runs(*other)) {
                if !cx.world.is_connected(observer, index) {
                    continue;
                }
                let Some(highest) = self.highest_ended.get(&(observer, id)) else { continue };

                // A resumed snapshot may publish an identical record again, which no member can detect (rule
                // A2c).
                let agrees = cx.node(observer).is_some_and(|other| other.roots()[0] == node.roots()[0]);
                if now <= *highest && !cx.is_excused(cx.snapshot(index).filter(|_| now == *highest && agrees))
                {
                    let text = format!(
                        "restarted at incarnation {now}, but {observer} knew an earlier boot at {highest}"
                    );
                    return cx.fail(index, text);
                }
            }

            if ended.contains(&now) && !cx.is_excused(self.unaware_of_earlier_boots.get(&index).copied()) {
                let text = format!(
                    "restarted at incarnation {now}, but an earlier boot was known at the same \
                     incarnation"
                );
                return cx.fail(index, text);
            }
        }
        Ok(())
    }
}
