//! Cluster generations: first rosters on both sides of a partition, forced rosters, full cluster stops, and
//! stale, lost or foreign disks (rule E17).

#![expect(clippy::wildcard_enum_match_arm, reason = "this module handles only generation faults")]

use core::time::Duration;

use super::ExtraFaultsBuilder;
use crate::base::{Index, Random};
use crate::faults::Kind;
use crate::kernel::{Memory, Op};
use crate::network::{InFlight, Partition};

/// The only member on which an operator forces rosters. If both sides of a partition forced a roster
/// concurrently, one generation would start with two rosters.
const OPERATOR: Index = Index(0);

/// Picks one or two kinds of generation fault, and adds elections in half of the plans.
pub(super) fn kinds(random: &mut Random) -> Vec<Kind> {
    let first = loop {
        if let Some(kind) = draw_kind(random) {
            break kind;
        }
    };

    let mut kinds = vec![first];
    kinds.extend(draw_kind(random).filter(|other| *other != first && are_compatible(first, *other)));
    if random.chance(500_000) {
        kinds.push(Kind::Elections);
    }
    kinds.sort_unstable();
    kinds
}

/// Draws a kind of generation fault, or none with the same probability as each kind.
fn draw_kind(random: &mut Random) -> Option<Kind> {
    Kind::LIVES.get(random.position(Kind::LIVES.len() + 1)).copied()
}

/// Returns whether two fault kinds may share a plan. Members without a roster can recognise another cluster's
/// disk only by its cluster name, so bruit cannot protect them against foreign disks.
fn are_compatible(one: Kind, other: Kind) -> bool {
    let has = |kind| one == kind || other == kind;
    let is_without_roster = has(Kind::FirstRosters) || has(Kind::FullStops) || has(Kind::Rebuilds);
    !(is_without_roster && has(Kind::ForeignDisks))
}

impl ExtraFaultsBuilder {
    pub(super) fn add_generation_acts(&mut self, kind: Kind) {
        match kind {
            Kind::ForeignDisks => self.foreign_disks(),
            Kind::OldDisks => self.old_disks(),
            Kind::FirstRosters => self.first_rosters(),
            Kind::ForcedRosters => self.forced_rosters(),
            Kind::FullStops => self.whole_cluster_crashes(),
            Kind::Rebuilds => self.rebuilds(),
            _ => {}
        }
    }

    /// Members restart with the disk of another cluster.
    fn foreign_disks(&mut self) {
        for _ in 0..self.number(1, 3) {
            let lasts = self.millis(1, 6_000);
            let Some((node, at)) = self.builder.reserve_any(lasts + Duration::from_millis(200)) else {
                continue;
            };
            // Skip the member on which rosters are forced, because forcing a roster declares that member's
            // disk valid.
            if node == OPERATOR && self.generations.contains(&Kind::ForcedRosters) {
                continue;
            }
            self.act(at, Op::Crash { node });
            self.act(at + lasts, Op::Restart { node, memory: Memory::ForeignDisk });
            if self.random().chance(300_000) {
                self.meet_empty_member(node, at, at + lasts);
            }
        }
    }

    /// Lets a member with a foreign disk reach only a member without a roster at first. The second member
    /// crashes at `crash`, and restarts with an empty disk at `restart`.
    fn meet_empty_member(&mut self, node: Index, crash: Duration, restart: Duration) {
        let peer = self.builder.node();
        let lasts = self.millis(3_000, 8_000);
        let end = restart + lasts;
        let is_operator = peer == OPERATOR && self.generations.contains(&Kind::ForcedRosters);
        if self.plan.nodes < 3
            || is_operator
            || end > self.plan.safety
            || !self.builder.reserve(peer, crash, end)
        {
            return;
        }

        let cut = Partition::Split { groups: vec![vec![node, peer]] };
        let lasts = Some(end.saturating_sub(crash));
        self.act(crash, Op::Crash { node: peer });
        self.act(crash, Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts, gray: None });
        self.act(restart, Op::Restart { node: peer, memory: Memory::Amnesia });
        self.act(restart + Duration::from_millis(100), Op::AddPeer { node, peer });
    }

    /// Backs up a disk, and later restarts the member from the stale backup.
    fn old_disks(&mut self) {
        for _ in 0..self.number(1, 2) {
            let lasts = self.millis(4_000, 15_000);
            let down = self.millis(1, 4_000);
            let Some((node, at)) = self.builder.reserve_any(lasts + down) else { continue };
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
        let nodes = self.plan.nodes;
        let lasts = self.millis(4_000, 15_000);
        let at = self.builder.random_start(lasts);
        let boundary = self.number(1, nodes - 1);
        let cut = Partition::Split { groups: vec![(boundary..nodes).map(Index).collect()] };
        self.act(
            at,
            Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None },
        );

        let is_same_roster = self.random().chance(300_000);
        for (first, members) in [(0, boundary), (boundary, nodes - boundary)] {
            let set_at = at + self.millis(50, 1_500);
            let voters = self.number(1, members);
            let (first_voter, voters) = if is_same_roster { (0, nodes) } else { (first, voters) };
            // Try twice, because the first member may be down.
            for attempt in 0..2 {
                let node = Index(first + self.number(0, members - 1));
                self.act(set_at + Duration::from_secs(2) * attempt, roster(node, first_voter, voters, false));
            }
        }
    }

    fn forced_rosters(&mut self) {
        for _ in 0..self.number(1, 3) {
            let at = self.builder.random_start(Duration::ZERO);
            let voters = self.number(1, self.plan.nodes);
            let first = self.number(0, self.plan.nodes - voters);
            self.act(at, roster(OPERATOR, first, voters, true));
        }
    }

    /// Crashes all members within a second, and restarts them in random order.
    fn whole_cluster_crashes(&mut self) {
        for _ in 0..self.number(1, 2) {
            let has_disk_loss = self.random().chance(300_000);
            let wiped = if has_disk_loss { self.builder.random_group() } else { Vec::new() };
            let down = self.millis(1_000, 3_000);
            let jitter = self.millis(1, 6_000);
            let at = self.builder.random_start(down + jitter);
            self.stop_all(at, down, jitter, |node| {
                if wiped.contains(&node) { Memory::Amnesia } else { Memory::Disk }
            });
        }
    }

    /// Restarts all members, most with empty disks. One member with an empty disk then creates a new first
    /// roster.
    fn rebuilds(&mut self) {
        let down = self.millis(1_000, 3_000);
        let jitter = self.millis(1, 6_000);
        let at = self.builder.random_start(down + jitter + Duration::from_secs(4));
        let wiped = self.plan.nodes - self.number(0, (self.plan.nodes - 1) / 2);
        self.stop_all(at, down, jitter, |node| if node.0 < wiped { Memory::Amnesia } else { Memory::Disk });
        let set_at = at + down + self.millis(500, 9_000);
        let voters = self.number(1, self.plan.nodes);
        self.act(set_at, roster(Index(0), 0, voters, false));
    }

    /// Crashes all members within a second of `at`, and restarts each at most `jitter` after `at + down`.
    /// Members in `stay_down` are not restarted.
    fn stop_all(&mut self, at: Duration, down: Duration, jitter: Duration, memory: impl Fn(Index) -> Memory) {
        let jitter = u64::try_from(jitter.as_millis()).expect("a plan lasts minutes");
        for node in (0..self.plan.nodes).map(Index) {
            let stop = self.millis(0, 900);
            let start = self.millis(0, jitter);
            self.act(at + stop, Op::Crash { node });
            if !self.builder.stay_down.contains(&node) {
                self.act(at + down + start, Op::Restart { node, memory: memory(node) });
            }
        }
    }
}

const fn roster(node: Index, first: u32, voters: u32, force: bool) -> Op {
    Op::Voters { node, first: Index(first), voters, force }
}
