//! Reads the rosters and replica sets from the simulated disks, and decides which members form a quorum.

use bruit_core::limits::REPLICAS_MAX;
use bruit_core::quorum::RosterVersion;
use bruit_core::{Boot, Config, ElectionMode, Generation, Node, NodeId, Phase, Slot, Time, Version};

use crate::base::Index;
use crate::faults::Plan;
use crate::faults::trial::LayerChoice;
use crate::kernel::{Cluster, Memory, Op, Violation};
use crate::process::foreign;

/// The slots that decide whether a member counts towards a quorum.
const SLOTS: [Slot; 4] = [Slot::Generations, Slot::Roster, Slot::Registers, Slot::RegistersLog];

/// The stored state of one process.
pub(super) struct Disk {
    pub(super) index: Index,
    pub(super) id: NodeId,
    /// Whether the plan has given this process the disk of another cluster.
    pub(super) was_foreign: bool,
    /// Whether this process may come from a memory snapshot, after which it needs a new admission (rule I1).
    was_resumed: bool,
    /// A node that is restored from the disk, and never runs. It only decodes the slots.
    stored: Node,
    /// The boot number of the process, unless it has crashed.
    boot: Option<u64>,
    /// The disk id of the running process. It differs from the stored id if the table belongs to another
    /// generation, which counts as a wiped disk (rule I7). Check CR6 verifies the recovery that follows.
    current_disk_id: Option<u64>,
}

/// The disks of all processes that the plan has not stopped permanently.
pub(super) struct Disks(pub(super) Vec<Disk>);

impl Disk {
    fn read(index: Index, cluster: &Cluster<Node>, plan: &Plan) -> Result<Self, Violation> {
        let id = cluster.id(index);
        let mut slots = cluster.entries[index.get()].host.disk.latest();
        slots.retain(|(slot, _)| SLOTS.contains(slot));

        let mut boot = Boot::new(id, cluster.name(index), cluster.addr(index), 1, [0; 32]);
        boot.restore(|slot| slots.iter().find(|(stored, _)| *stored == slot).map(|(_, bytes)| bytes.clone()));
        let stored = Node::new(boot, plan.member_config(id), Time::ZERO).map_err(|error| {
            Violation::new("CK7", cluster.now(), format!("disk cannot be restored: {error}")).at_node(index)
        })?;
        let current_disk_id = cluster.node(index).and_then(|node| node.registers().disk_id());
        let restarts_with =
            |memory| plan.acts.iter().any(|act| act.op == Op::Restart { node: index, memory });

        // A process that meets its copy cannot tell which of them is the original.
        let was_copied = plan.acts.iter().any(|act| act.op == Op::Copy { node: index });
        let has_met_copy = was_copied && stored.registers().replicas().iter().all(|own| !own.is_admitted);
        Ok(Self {
            index,
            id,
            was_foreign: restarts_with(Memory::ForeignDisk),
            was_resumed: restarts_with(Memory::Snapshot) || has_met_copy,
            stored,
            current_disk_id,
            boot: cluster.node(index).map(Node::boot),
        })
    }

    /// Returns whether the disk still has the roster of another cluster.
    pub(super) fn is_foreign(&self) -> bool {
        self.stored.quorum().roster().is_some_and(foreign::is_roster)
    }

    fn roster_version(&self) -> RosterVersion {
        self.stored.quorum().version()
    }

    fn generation(&self) -> Option<Generation> {
        self.stored.quorum().roster().map(|_| self.stored.quorum().generation())
    }

    /// Returns whether this member can adopt the roster of `latest` without a confirmation (rule E33).
    fn is_continued_by(&self, latest: &Self) -> bool {
        self.generation() == latest.generation()
            && self.stored.quorum().founding() == latest.stored.quorum().founding()
    }

    fn table_version(&self) -> Option<Version> {
        self.stored.registers().replicas().first()?.version
    }

    /// Returns whether this is the replica that a set has admitted with this disk id and boot (rule I1).
    fn is_replica(&self, (id, disk_id, boot): (NodeId, u64, u64)) -> bool {
        let is_trusted = boot != 0 && !self.was_resumed && self.stored.config().registers.trust_disk;
        self.id == id
            && self.stored.registers().disk_id() == Some(disk_id)
            && self.current_disk_id.is_none_or(|current| current == disk_id)
            && (is_trusted || self.boot == Some(boot))
    }
}

impl Disks {
    pub(super) fn read(cluster: &Cluster<Node>, plan: &Plan, config: &Config) -> Result<Self, Violation> {
        let healing = plan.healing();
        let is_available = |index: &Index| match cluster.node(*index) {
            // Check CM14 fails the run if a node stops without a cause.
            Some(node) => matches!(node.phase(), Phase::Waiting | Phase::Running),
            None => healing.iter().any(|op| matches!(op, Op::Restart { node, .. } if node == index)),
        };

        // A member without coordination counts as a voter that is down (rule G9), so no repair may rely on it.
        let layers = LayerChoice::of(plan.acts.iter().map(|act| &act.op));
        let takes_part = |index: &Index| {
            config.election.mode != ElectionMode::Lease
                || layers.for_member(cluster.id(*index)).has_coordination()
        };

        let available = cluster.indices().filter(is_available).filter(takes_part);
        available.map(|index| Disk::read(index, cluster, plan)).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn indices(&self) -> Vec<Index> {
        self.0.iter().map(|disk| disk.index).collect()
    }

    fn of<'a>(&'a self, members: &'a [Index]) -> impl Iterator<Item = &'a Disk> {
        self.0.iter().filter(|disk| members.contains(&disk.index))
    }

    pub(super) fn with_latest_roster(&self) -> Option<&Disk> {
        self.0.iter().filter(|disk| disk.generation().is_some()).max_by_key(|disk| disk.roster_version())
    }

    pub(super) fn is_voter(&self, id: NodeId) -> bool {
        self.with_latest_roster().is_some_and(|latest| latest.stored.quorum().votes(id))
    }

    /// Returns whether a voter of the latest roster has stopped permanently.
    pub(super) fn has_lost_voter(&self) -> bool {
        let roster = self.with_latest_roster().and_then(|latest| latest.stored.quorum().roster());
        let mut seats = roster.into_iter().flat_map(|roster| &roster.nodes);
        seats.any(|(id, seat)| seat.voter && self.0.iter().all(|disk| disk.id != *id))
    }

    /// Returns whether the latest roster has more voters than the registers support.
    pub(super) fn has_too_many_voters(&self) -> bool {
        let roster = self.with_latest_roster().and_then(|latest| latest.stored.quorum().roster());
        let seats = roster.into_iter().flat_map(|roster| roster.nodes.values());
        seats.filter(|seat| seat.voter).count() > REPLICAS_MAX
    }

    /// Returns whether a majority of the latest roster's voters has a disk that satisfies `counts`.
    fn has_voter_majority(&self, counts: impl Fn(&Disk, &Disk) -> bool) -> bool {
        let Some(latest) = self.with_latest_roster() else { return false };
        let seats = latest.stored.quorum().roster().into_iter().flat_map(|roster| &roster.nodes);
        let voters = seats.filter(|(_, seat)| seat.voter);

        let has_disk = |id: NodeId| self.0.iter().any(|disk| disk.id == id && counts(disk, latest));
        voters.clone().filter(|(id, seat)| !seat.removed && has_disk(**id)).count() > voters.count() / 2
    }

    /// Returns whether rosters of two origins compete. The losers' voters then count as
    /// wiped (rule E33).
    fn has_unconfirmable_rival(&self) -> bool {
        let native = self.0.iter().filter(|disk| !disk.was_foreign);
        let mut origins = native.filter_map(|disk| disk.generation().map(Generation::origin));
        let first = origins.next();
        origins.any(|origin| Some(origin) != first)
    }

    /// Returns whether `members` have the latest roster, and are a majority of its voters.
    pub(super) fn is_voter_quorum(&self, members: &[Index]) -> bool {
        !self.has_unconfirmable_rival()
            && self.has_voter_majority(|disk, latest| {
                members.contains(&disk.index)
                    && disk.is_continued_by(latest)
                    && self.of(members).any(|member| member.roster_version() == latest.roster_version())
            })
    }

    /// Returns whether too few voters are left, even if all members run. Wiped voters, and those of another founding, count only if they attend with
    /// all of the `named` voters, which are the first members (rule E33).
    pub(super) fn needs_forced_roster(&self, named: u32) -> bool {
        let is_attended = self.with_latest_roster().is_some_and(|latest| {
            let seats = latest.stored.quorum().roster().into_iter().flat_map(|roster| &roster.nodes);
            let voters = seats.filter(|(_, seat)| seat.voter).map(|(id, _)| id.0);
            voters.eq(1..=u64::from(named)) && !self.has_lost_voter()
        });

        self.has_unconfirmable_rival()
            || !self.has_voter_majority(|disk, latest| {
                let may_attend = disk.generation().is_none() || disk.generation() == latest.generation();
                disk.is_continued_by(latest) || is_attended && may_attend
            })
    }

    /// Returns whether all stored tables have one history, and the intact replicas among `members` are a
    /// majority of each active replica set.
    pub(super) fn is_replica_quorum(&self, members: &[Index]) -> bool {
        let mut copies = self.0.iter().flat_map(|disk| disk.stored.registers().replicas());
        let Some(first) = copies.clone().next() else { return false };
        if !copies.all(|copy| copy.history == first.history && !copy.is_foreign) {
            return false;
        }

        let is_majority = |set: &Vec<(NodeId, u64, u64)>| {
            let intact = set.iter().filter(|listed| self.of(members).any(|disk| disk.is_replica(**listed)));
            intact.count() > set.len() / 2
        };

        // A takeover finds one of these tables, depending on which other members respond.
        let oldest = self.of(members).map(Disk::table_version).max().flatten();
        let mut tables = self.0.iter().filter(|disk| disk.table_version() >= oldest);
        oldest.is_some()
            && tables.all(|disk| disk.stored.registers().listed_processes().iter().all(is_majority))
    }
}
