//! Records each member's member count over time, and the events that the heat map labels.

use core::cell::RefCell;
use core::ops::Range;
use std::rc::Rc;

use bruit_core::{Command, Node, Phase, Time};

use super::heat_map::{HeatMap, Split};
use crate::base::Index;
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::network::{Partition, PartitionId};
use crate::process::Process;

/// Records how many members each member sees over time. This check never fails.
///
/// Clones share the recording: pass one clone to [`Sim::check`](crate::Sim::check), and call
/// [`picture`](Self::picture) on another clone.
#[derive(Clone, Debug, Default)]
pub struct Views(Rc<RefCell<History>>);

/// The recorded input of the heat map.
#[derive(Debug, Default)]
struct History {
    /// For each process, the changes of its member count. The count is 0 while the process is not a member.
    rows: Vec<Vec<(Time, usize)>>,
    events: Vec<(Time, String)>,
    splits: Vec<(PartitionId, Split)>,
}

impl<P: Process> Check<Cluster<P>> for Views {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        self.0.borrow_mut().observe(happening, cluster);
        Ok(())
    }
}

impl Views {
    /// Renders the run up to this time as SVG. `note` should describe how to reproduce the image.
    #[must_use]
    pub fn picture(&self, title: &str, note: &str, end: Time) -> String {
        let history = self.0.borrow();
        let splits: Vec<Split> = history.splits.iter().map(|(_, split)| split.clone()).collect();
        let rows = &history.rows;
        let events = &history.events;
        HeatMap { title, note, end, rows, events, splits: &splits }.draw()
    }

    /// Creates a recording from synthetic rows.
    #[cfg(test)]
    pub(super) fn of(rows: Vec<Vec<(Time, usize)>>) -> Self {
        Self(Rc::new(RefCell::new(History { rows, ..History::default() })))
    }

    /// Returns a copy of [`History::rows`].
    pub(super) fn rows(&self) -> Vec<Vec<(Time, usize)>> {
        self.0.borrow().rows.clone()
    }
}

/// Returns the row range of each side of a partition, with the unlisted processes as the last side. Returns
/// no ranges if any side is not contiguous.
fn row_ranges(groups: &[Vec<Index>], processes: usize) -> Vec<Range<usize>> {
    let mut groups: Vec<Vec<usize>> =
        groups.iter().map(|group| group.iter().map(|index| index.0 as usize).collect()).collect();
    let rest =
        (0..processes).filter(|position| !groups.iter().flatten().any(|named| named == position)).collect();
    groups.push(rest);
    groups.retain(|group| !group.is_empty());
    for group in &mut groups {
        group.sort_unstable();
    }

    let is_contiguous = |group: &Vec<usize>| group.windows(2).all(|pair| pair[0] + 1 == pair[1]);
    if !groups.iter().all(is_contiguous) {
        return Vec::new();
    }
    groups.iter().map(|group| group[0]..group[0] + group.len()).collect()
}

impl History {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the heat map shows only a few kinds of event")]
    fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        let now = cluster.now();
        match happening {
            Happening::Started { node } | Happening::Notice { node, .. } => self.record_count(*node, cluster),
            Happening::Crashed { node } => {
                self.record_count(*node, cluster);
                self.events.push((now, format!("{node} crashes")));
            }
            Happening::Restarted { node, .. } => {
                self.record_count(*node, cluster);
                self.events.push((now, format!("{node} restarts")));
            }
            Happening::Command { node, command: Command::Leave { .. } } => {
                self.events.push((now, format!("{node} leaves")));
            }
            Happening::CutMade { id, cut } => {
                self.events.push((now, "network partition".into()));
                if let Partition::Split { groups } = cut {
                    let groups = row_ranges(groups, cluster.len());
                    self.splits.push((*id, Split { from: now, until: None, groups }));
                }
            }
            Happening::Healed { id } => {
                self.events.push((now, "healed".into()));
                if let Some((_, split)) = self.splits.iter_mut().find(|(cut, _)| cut == id) {
                    split.until = Some(now);
                }
            }
            _ => {}
        }
    }

    /// Records how many members a process sees, if that has changed.
    fn record_count<P: Process>(&mut self, index: Index, cluster: &Cluster<P>) {
        let position = index.0 as usize;
        if self.rows.len() <= position {
            self.rows.resize_with(position + 1, Vec::new);
        }

        let member =
            cluster.node(index).filter(|node| matches!(node.phase(), Phase::Running | Phase::Leaving));
        let seen = member.map_or(0, Node::member_count);
        let row = &mut self.rows[position];
        if row.last().is_none_or(|(_, last)| *last != seen) {
            row.push((cluster.now(), seen));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_sides_are_drawn_only_if_their_rows_are_contiguous() {
        let group = |indices: &[u32]| indices.iter().copied().map(Index).collect::<Vec<_>>();
        assert_eq!(row_ranges(&[group(&[1, 0])], 4), [0..2, 2..4]);
        assert_eq!(row_ranges(&[group(&[0, 1]), group(&[2, 3])], 4), [0..2, 2..4]);
        assert_eq!(row_ranges(&[group(&[0, 2])], 4), []);
    }
}
