//! Cluster generations: first rosters on both sides of a partition, forced rosters, full cluster stops, and
//! stale, lost or foreign disks (rule E17).

#![expect(clippy::wildcard_enum_match_arm, reason = "only the kinds of lives are drawn here")]

use core::time::Duration;

use super::Wide;
use crate::base::{Index, Random};
use crate::faults::Kind;
use crate::kernel::{Memory, Op};
use crate::network::{InFlight, Partition};

/// The member on which an operator forces rosters. Forcing concurrently on both sides of a partition would
/// start one generation with two rosters.
const OPERATOR: Index = Index(0);

/// Draws the kinds of fault of a plan with several lives: one or two of them, in half of the plans with an election.
pub(super) fn kinds(random: &mut Random) -> Vec<Kind> {
    let mut kinds = vec![Kind::LIVES[random.position(Kind::LIVES.len())]];
    let other = Kind::LIVES[random.position(Kind::LIVES.len())];
    if other != kinds[0] && fit(kinds[0], other) {
        kinds.push(other);
    }
    if random.chance(500_000) {
        kinds.push(Kind::Elections);
    }
    kinds.sort_unstable();
    kinds
}

/// Whether two kinds can be in one plan. Members that know nothing of lives follow the higher version, also that of an old disk. And only its
/// name protects a cluster that has no roster from the disk of another one.
fn fit(one: Kind, other: Kind) -> bool {
    let has = |kind| one == kind || other == kind;
    let is_calm = has(Kind::FullStops) || has(Kind::ForcedRosters);
    let is_without_roster = has(Kind::FirstRosters) || has(Kind::FullStops) || has(Kind::Rebuilds);
    (is_calm || !has(Kind::FormerMembers)) && !(is_without_roster && has(Kind::ForeignDisks))
}

impl Wide {
    pub(super) fn lives_of(&mut self, kind: Kind) {
        match kind {
            Kind::ForeignDisks => self.foreign_disks(),
            Kind::OldDisks => self.old_disks(),
            Kind::FirstRosters => self.first_rosters(),
            Kind::ForcedRosters => self.forced_rosters(),
            Kind::FullStops => self.full_stops(),
            Kind::Rebuilds => self.rebuilds(),
            Kind::FormerMembers => {
                let nodes = self.drawing.some();
                self.act(Duration::ZERO, Op::Former { nodes });
            }
            _ => {}
        }
    }

    /// Members restart with the disk of another cluster.
    fn foreign_disks(&mut self) {
        for _ in 0..self.number(1, 3) {
            let lasts = self.millis(1, 6_000);
            let Some((node, at)) = self.drawing.idle(lasts + Duration::from_millis(200)) else { continue };
            // An operator who forces a roster on a member intends to use that member's disk.
            if node == OPERATOR && self.lives.contains(&Kind::ForcedRosters) {
                continue;
            }
            self.act(at, Op::Crash { node });
            self.act(at + lasts, Op::Restart { node, memory: Memory::ForeignDisk });
        }
    }

    /// A disk is copied early, and comes back late.
    fn old_disks(&mut self) {
        for _ in 0..self.number(1, 2) {
            let (lasts, down) = (self.millis(4_000, 15_000), self.millis(1, 4_000));
            let Some((node, at)) = self.drawing.idle(lasts + down) else { continue };
            if node == OPERATOR {
                continue;
            }
            self.act(at, Op::Save { node });
            self.act(at + lasts, Op::Crash { node });
            self.act(at + lasts + down, Op::Restart { node, memory: Memory::SavedDisk });
        }
    }

    /// Each side of a partition sets a first roster, either of its own members or of all members.
    fn first_rosters(&mut self) {
        let (nodes, lasts) = (self.plan.nodes, self.millis(4_000, 15_000));
        let (at, border) = (self.drawing.moment(lasts), self.number(1, nodes - 1));
        let cut = Partition::Split { groups: vec![(border..nodes).map(Index).collect()] };
        self.act(at, Op::Cut { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None });
        let is_one_file = self.random().chance(300_000);
        for (first, members) in [(0, border), (border, nodes - border)] {
            let set = at + self.millis(50, 1_500);
            let voters = self.number(1, members);
            let (first_voter, voters) = if is_one_file { (0, nodes) } else { (first, voters) };
            // The first member that is told may be down.
            for again in 0..2 {
                let node = Index(first + self.number(0, members - 1));
                self.act(set + Duration::from_secs(2) * again, roster(node, first_voter, voters, false));
            }
        }
    }

    fn forced_rosters(&mut self) {
        for _ in 0..self.number(1, 3) {
            let (at, voters) = (self.drawing.moment(Duration::ZERO), self.number(1, self.plan.nodes));
            let first = self.number(0, self.plan.nodes - voters);
            self.act(at, roster(OPERATOR, first, voters, true));
        }
    }

    /// All members stop within a second, and start one after the other in any order.
    fn full_stops(&mut self) {
        for _ in 0..self.number(1, 2) {
            let some_lose = self.random().chance(300_000);
            let losers = if some_lose { self.drawing.some() } else { Vec::new() };
            let (down, between) = (self.millis(1_000, 3_000), self.millis(1, 6_000));
            let at = self.drawing.moment(down + between);
            self.stop_all(at, down, between, |node| {
                if losers.contains(&node) { Memory::Amnesia } else { Memory::Disk }
            });
        }
    }

    /// Most members lose their disks, and one of them is given a first roster. The others come back at any time.
    fn rebuilds(&mut self) {
        let (down, between) = (self.millis(1_000, 3_000), self.millis(1, 6_000));
        let at = self.drawing.moment(down + between + Duration::from_secs(4));
        let losers = self.plan.nodes - self.number(0, (self.plan.nodes - 1) / 2);
        self.stop_all(at, down, between, |node| if node.0 < losers { Memory::Amnesia } else { Memory::Disk });
        let (set, voters) = (at + down + self.millis(500, 9_000), self.number(1, self.plan.nodes));
        self.act(set, roster(Index(0), 0, voters, false));
    }

    /// Stops all members within a second, and starts them `down` after `at`, each by `between` later at most. Those that stay down do not
    /// return.
    fn stop_all(
        &mut self,
        at: Duration,
        down: Duration,
        between: Duration,
        memory: impl Fn(Index) -> Memory,
    ) {
        let between = u64::try_from(between.as_millis()).expect("a few seconds");
        for node in (0..self.plan.nodes).map(Index) {
            let (stop, start) = (self.millis(0, 900), self.millis(0, between));
            self.act(at + stop, Op::Crash { node });
            if !self.drawing.stay_down.contains(&node) {
                self.act(at + down + start, Op::Restart { node, memory: memory(node) });
            }
        }
    }
}

const fn roster(node: Index, first: u32, voters: u32, force: bool) -> Op {
    Op::Voters { node, first: Index(first), voters, force }
}
