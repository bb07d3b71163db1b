//! Topology faults: members in several networks, address changes, NATs, service addresses, spoofers, and the
//! loss of a whole site.

#![expect(clippy::wildcard_enum_match_arm, reason = "only the kinds of roads are drawn here")]

use core::time::Duration;

use super::{SEEDS, Wide};
use crate::base::{Index, Purpose, Random};
use crate::faults::Kind;
use crate::kernel::Op;
use crate::network::{Family, Translation};

/// The numbers of the random streams for the kinds of fault, for their acts, and of the first ones for the
/// kinds beside them.
pub(super) const KINDS: u64 = 3;
pub(super) const ACTS: u64 = 4;
const FIRST_BESIDE: u64 = 5;

/// The member that has an address in every network of a plan. It is never removed permanently.
const CONNECTS: Index = Index(0);

/// The kinds that part members.
const CUTS: [Kind; 3] = [Kind::Split, Kind::Isolation, Kind::OneWay];

/// The kinds of other plans that may be beside those of roads. The others move members or give their ids
/// away, and would hide what comes of the roads.
const BESIDE: [Kind; 14] = [
    Kind::Loss,
    Kind::Duplicates,
    Kind::Reordering,
    Kind::Split,
    Kind::Isolation,
    Kind::OneWay,
    Kind::Crashes,
    Kind::Pauses,
    Kind::LateTicks,
    Kind::Leaves,
    Kind::Metadata,
    Kind::RareLoss,
    Kind::ShortPause,
    Kind::Delays,
];

/// Pairs of kinds that are in no plan together, because no datagram could find a way then, or no third member
/// would be left to show one. A translator lets in only those to whom something was sent.
const APART: [(Kind, Kind); 6] = [
    (Kind::Translators, Kind::Faces),
    (Kind::Translators, Kind::Slips),
    (Kind::Translators, Kind::Thieves),
    (Kind::Translators, Kind::Services),
    (Kind::Blackouts, Kind::Slips),
    (Kind::Blackouts, Kind::Thieves),
];

/// Draws the kinds of roads of a plan: one, or two that fit.
pub(super) fn kinds(random: &mut Random) -> Vec<Kind> {
    let mut draw = || Kind::ROADS[random.position(Kind::ROADS.len())];
    let (one, other) = (draw(), draw());
    let mut kinds = vec![one];
    if other != one && !APART.contains(&(one, other)) && !APART.contains(&(other, one)) {
        kinds.push(other);
    }
    kinds.sort_unstable();
    kinds
}

/// Whether a kind of other plans may be beside the roads of this seed. In a third of the plans none is.
pub(super) fn keeps(seed: u64, kind: Kind) -> bool {
    let chance = |stream, ppm| Random::of(seed, Purpose::Wide, FIRST_BESIDE + stream).chance(ppm);
    let place = BESIDE.iter().position(|beside| *beside == kind);
    place.is_some_and(|place| !chance(0, 333_333) && chance(1 + place as u64, 700_000))
}

impl Wide {
    pub(super) fn roads_of(&mut self, kind: Kind) {
        match kind {
            Kind::Faces => self.faces(),
            Kind::Slips => self.slips(),
            Kind::Translators => self.translators(),
            Kind::Services => {
                let nodes = (0..self.plan.nodes).map(Index).collect();
                self.act(Duration::ZERO, Op::Service { nodes });
            }
            Kind::Thieves => self.thieves(),
            Kind::Blackouts => self.blackouts(),
            _ => {}
        }
    }

    /// The members but for the first, in random order, and at most this share of them.
    fn some_others(&mut self, parts: u32) -> Vec<Index> {
        let mut nodes: Vec<Index> = (1..self.plan.nodes).map(Index).collect();
        self.random().shuffle(&mut nodes);
        let most = (self.plan.nodes / parts).max(1);
        nodes.truncate(self.number(1, most) as usize);
        nodes.sort_unstable();
        nodes
    }

    fn learn(&mut self, nodes: Vec<Index>) {
        self.act(Duration::ZERO, Op::Learn { nodes });
    }

    /// Some members are in another network. The first one connects the two, and others may, too. It may have
    /// learnt its address there. What this parts stays parted.
    fn faces(&mut self) {
        let (others, network) = (self.some_others(2), u8::try_from(self.number(0, 3)).expect("it is small"));
        let is_ipv6 = network == 0 || self.random().chance(300_000);
        let family = if is_ipv6 { Family::Ipv6 } else { Family::Ipv4 };
        let mut connect = vec![CONNECTS];
        if self.random().chance(500_000) {
            // All but one: then only pairs are parted.
            let rest = (1..self.plan.nodes).map(Index).filter(|node| !others.contains(node));
            connect.extend(rest.skip(1));
        }
        self.act(Duration::ZERO, Op::Face { nodes: connect, network, family, only: false });
        self.act(Duration::ZERO, Op::Face { nodes: others, network, family, only: true });
        if self.random().chance(500_000) {
            self.learn(vec![CONNECTS]);
        }
    }

    /// The address of a member changes. It had learnt the first one, and so can learn the next one as well.
    /// Only one member of a plan may have been given its address: two that change it would never find each
    /// other.
    fn slip(&mut self, at: Duration, node: Index) {
        let is_first = !self.drawing.acts.iter().any(|act| matches!(act.op, Op::Slip { .. }));
        self.act(at, Op::Slip { node });
        // Who moves while nobody hears it, or with all others, may know no present address of anybody. In the end
        // an operator, or a name that is looked up again, tells it.
        if !is_first || self.plan.kinds.iter().any(|kind| CUTS.contains(kind)) {
            self.act(self.plan.safety, Op::Join { node });
        }
        if !is_first || self.random().chance(600_000) {
            self.learn(vec![node]);
        }
    }

    /// Members change their addresses, and nobody tells them.
    fn slips(&mut self) {
        for _ in 0..self.number(1, 3) {
            let Some((node, at)) = self.drawing.idle(Duration::from_secs(5)) else { continue };
            self.slip(at, node);
        }
    }

    fn translators(&mut self) {
        for node in self.some_others(3) {
            let kinds = [Translation::Cone, Translation::Symmetric, Translation::Published];
            let kind = kinds[self.random().position(3)];
            self.act(Duration::ZERO, Op::Translate { node, kind });
        }
    }

    /// A spoofer impersonates a member. In half of the plans the member changed its address earlier: the
    /// first sender after such a change is indistinguishable from the member.
    fn thieves(&mut self) {
        let (lasts, found) = (self.millis(5_000, 15_000), Duration::from_secs(12));
        let Some((node, at)) = self.drawing.idle(lasts + found) else { return };
        if self.random().chance(500_000) {
            self.slip(at, node);
        }
        let answers = self.random().chance(500_000);
        self.act(at + found, Op::Thief { node, lasts, answers });
    }

    /// Most members crash within a tenth of a second. They stay down, or come back when everything heals.
    fn blackouts(&mut self) {
        let at = self.drawing.moment(Duration::from_secs(15));
        let left = self.number(1, (self.plan.nodes / 3).max(1));
        let returns = self.random().chance(500_000);
        for node in (0..self.plan.nodes).map(Index).filter(|node| *node != CONNECTS).skip(left as usize - 1) {
            let crash = at + self.millis(0, 100);
            if !self.drawing.reserve(node, crash, self.plan.safety) {
                continue;
            }
            self.act(crash, Op::Crash { node });
            if !returns && node.0 >= SEEDS {
                self.drawing.stay_down.push(node);
            }
        }
    }
}
