//! Topology faults: members in several networks, address changes, NATs, service addresses, spoofers, and the
//! loss of a whole site.

#![expect(clippy::wildcard_enum_match_arm, reason = "this module handles only topology faults")]

use core::time::Duration;

use super::{ExtraFaultsBuilder, SEEDS};
use crate::base::{Index, Purpose, Random};
use crate::faults::Kind;
use crate::kernel::Op;
use crate::network::{Family, Translation};

/// The ids of independent random number streams. The first selects the topology faults, the second generates
/// their operations, and the rest select the plan's other faults.
pub(super) const FAULT_SELECTION_RNG_ID: u64 = 3;
pub(super) const OPERATIONS_RNG_ID: u64 = 4;
const FIRST_OTHER_FAULT_RNG_ID: u64 = 5;

/// The member that has an address in every network of a plan. It is never removed permanently.
const GATEWAY: Index = Index(0);

/// The fault kinds that partition members.
const PARTITION_KINDS: [Kind; 3] = [Kind::Split, Kind::Isolation, Kind::OneWay];

/// The fault kinds that may accompany topology faults. The other kinds move members or reassign their ids,
/// which would mask the effects of the topology.
const COMPATIBLE_KINDS: [Kind; 14] = [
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

/// Pairs of fault kinds that never share a plan. Together, they would leave two members without a route, or
/// without a third member that can discover a route. For example, a NAT accepts datagrams only from addresses
/// that its member has contacted.
const INCOMPATIBLE_PAIRS: [(Kind, Kind); 6] = [
    (Kind::Translators, Kind::Faces),
    (Kind::Translators, Kind::Slips),
    (Kind::Translators, Kind::Thieves),
    (Kind::Translators, Kind::Services),
    (Kind::Blackouts, Kind::Slips),
    (Kind::Blackouts, Kind::Thieves),
];

/// Picks one kind of topology fault, or two compatible kinds.
pub(super) fn kinds(random: &mut Random) -> Vec<Kind> {
    let mut draw = || Kind::ROADS[random.position(Kind::ROADS.len())];
    let one = draw();
    let other = draw();
    let mut kinds = vec![one];
    if other != one
        && !INCOMPATIBLE_PAIRS.contains(&(one, other))
        && !INCOMPATIBLE_PAIRS.contains(&(other, one))
    {
        kinds.push(other);
    }
    kinds.sort_unstable();
    kinds
}

/// Returns whether `kind` may accompany this seed's topology faults. For a third of the seeds, the result is
/// always false.
pub(super) fn is_compatible(seed: u64, kind: Kind) -> bool {
    let chance = |stream, ppm| Random::of(seed, Purpose::Wide, FIRST_OTHER_FAULT_RNG_ID + stream).chance(ppm);
    let position = COMPATIBLE_KINDS.iter().position(|compatible| *compatible == kind);
    position.is_some_and(|position| !chance(0, 333_333) && chance(1 + position as u64, 700_000))
}

impl ExtraFaultsBuilder {
    pub(super) fn add_topology_acts(&mut self, kind: Kind) {
        match kind {
            Kind::Faces => self.interfaces(),
            Kind::Slips => self.silent_moves(),
            Kind::Translators => self.nats(),
            Kind::Services => {
                let nodes = (0..self.plan.nodes).map(Index).collect();
                self.act(Duration::ZERO, Op::Service { nodes });
            }
            Kind::Thieves => self.spoofers(),
            Kind::Blackouts => self.blackouts(),
            _ => {}
        }
    }

    /// Picks a non-empty group of at most `1 / divisor` of the members, excluding the first member.
    fn random_non_gateways(&mut self, divisor: u32) -> Vec<Index> {
        let mut nodes: Vec<Index> = (1..self.plan.nodes).map(Index).collect();
        self.random().shuffle(&mut nodes);
        let max = (self.plan.nodes / divisor).max(1);
        nodes.truncate(self.number(1, max) as usize);
        nodes.sort_unstable();
        nodes
    }

    fn learn_addresses(&mut self, nodes: Vec<Index>) {
        self.act(Duration::ZERO, Op::Learn { nodes });
    }

    /// Moves some members to a second network for the whole run. The first member, and sometimes others, has
    /// an interface in both networks. The first member may have to learn its address from its peers.
    fn interfaces(&mut self) {
        let others = self.random_non_gateways(2);
        let network = u8::try_from(self.number(0, 3)).expect("the value is small");
        let is_ipv6 = network == 0 || self.random().chance(300_000);
        let family = if is_ipv6 { Family::Ipv6 } else { Family::Ipv4 };

        let mut gateways = vec![GATEWAY];
        if self.random().chance(500_000) {
            // Connect all but one of the remaining members to both networks, so that only individual pairs
            // cannot reach each other.
            let rest = (1..self.plan.nodes).map(Index).filter(|node| !others.contains(node));
            gateways.extend(rest.skip(1));
        }

        self.act(Duration::ZERO, Op::Interface { nodes: gateways, network, family, only: false });
        self.act(Duration::ZERO, Op::Interface { nodes: others, network, family, only: true });
        if self.random().chance(500_000) {
            self.learn_addresses(vec![GATEWAY]);
        }
    }

    /// Changes a member's address without telling the member. Every moved member after the first is set to
    /// learn its address from peers, because two members with outdated configured addresses would never find
    /// each other.
    fn move_silently(&mut self, at: Duration, node: Index) {
        let is_first = !self.builder.acts.iter().any(|act| matches!(act.op, Op::Readdress { .. }));
        self.act(at, Op::Readdress { node });

        // A member that moves during a partition, or together with all others, may know no peer's current
        // address. It therefore joins again at the end, as if prompted by an operator or a new DNS result.
        if !is_first || self.plan.kinds.iter().any(|kind| PARTITION_KINDS.contains(kind)) {
            self.act(self.plan.safety, Op::Join { node });
        }
        if !is_first || self.random().chance(600_000) {
            self.learn_addresses(vec![node]);
        }
    }

    /// Changes the addresses of some members without notifying them.
    fn silent_moves(&mut self) {
        for _ in 0..self.number(1, 3) {
            let Some((node, at)) = self.builder.reserve_any(Duration::from_secs(5)) else { continue };
            self.move_silently(at, node);
        }
    }

    fn nats(&mut self) {
        for node in self.random_non_gateways(3) {
            let kinds = [Translation::Cone, Translation::Symmetric, Translation::Published];
            let kind = kinds[self.random().position(3)];
            self.act(Duration::ZERO, Op::Nat { node, kind });
        }
    }

    /// Makes a spoofer impersonate a member. In half of the plans, the member first changes its address.
    /// Peers then cannot tell the member from a spoofer that contacts them first.
    fn spoofers(&mut self) {
        let lasts = self.millis(5_000, 15_000);
        let discovery_time = Duration::from_secs(12);
        let Some((node, at)) = self.builder.reserve_any(lasts + discovery_time) else { return };
        if self.random().chance(500_000) {
            self.move_silently(at, node);
        }
        let answers = self.random().chance(500_000);
        self.act(at + discovery_time, Op::Spoof { node, lasts, answers });
    }

    /// Crashes most members within 100 ms. They stay down, or restart when all faults end.
    fn blackouts(&mut self) {
        let at = self.builder.random_start(Duration::from_secs(15));
        let survivors = self.number(1, (self.plan.nodes / 3).max(1));
        let restarts = self.random().chance(500_000);

        for node in
            (0..self.plan.nodes).map(Index).filter(|node| *node != GATEWAY).skip(survivors as usize - 1)
        {
            let crash = at + self.millis(0, 100);
            if !self.builder.reserve(node, crash, self.plan.safety) {
                continue;
            }
            self.act(crash, Op::Crash { node });
            if !restarts && node.0 >= SEEDS {
                self.builder.stay_down.push(node);
            }
        }
    }
}
