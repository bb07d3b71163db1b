//! Plans in which voters go through the manual's procedures: the first start, a change of the
//! voters, a force, a change of the lease, and the [guarded](guards) ones. No majority is lost, so the
//! oracle's operator may not force a roster.

mod guards;

use core::time::Duration;

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::{Command, NodeId};
use serde_json::json;

use super::{Builder, Size};
use crate::base::{Index, Purpose, Random};
use crate::faults::{DELAY, Plan, Preset};
use crate::kernel::{Assertion, Memory, Op};
use crate::network::{InFlight, Link, NetworkConfig, Partition};
use crate::process::{Epochs, WallClock};

const INSTANT: Duration = Duration::from_millis(1);
const DECADE: Duration = Duration::from_secs(10 * 365 * 86_400);

/// How many writes of one member a crash point can skip. Each number covers a procedure and the election
/// after it.
const CREATION_WRITES: u32 = 10;
const CHANGE_WRITES: u32 = 6;

pub(in crate::faults) fn plan(seed: u64) -> Plan {
    let mut random = Random::of(seed, Purpose::Mixed, 8);
    let mut voters = [1, 1, 2, 3, 3, 3, 4, 5][random.position(8)];
    let mut builder = Builder::with_voters(seed, voters, random);

    builder.first_start(voters);
    if voters >= 3 && Random::of(seed, Purpose::Mixed, 10).chance(400_000) {
        builder.guarded_procedure(voters);
        builder.plan.acts.sort_by_key(|act| act.at);
        return builder.plan;
    }

    for _ in 0..builder.number(1, 2) {
        match builder.random.below(7) {
            0..2 => voters = builder.voter_change(voters),
            2 => voters = builder.force(voters),
            3..6 => builder.lease_change(),
            _ => builder.start_with_wrong_clock(),
        }
    }
    if builder.random.chance(300_000) {
        builder.addition_of_unfit_voter();
    } else if voters >= 2 && builder.random.chance(600_000) {
        builder.missed_broadcast();
    }

    builder.plan.acts.sort_by_key(|act| act.at);
    builder.plan
}

const fn id(node: Index) -> NodeId {
    NodeId(node.0 as u64 + 1)
}

impl Builder {
    /// Starts a plan with two members besides the voters. The first may get a vote, and the last stays a
    /// worker.
    fn with_voters(seed: u64, voters: u32, random: Random) -> Self {
        let config = Preset::Lan.config("sim");
        let plan = Plan {
            seed,
            nodes: voters + 2,
            preset: Preset::Lan,
            settings: Vec::new(),
            epochs: Epochs::Clock,
            broadcast: config.broadcast.clone(),
            zones: 1,
            kinds: Vec::new(),
            network: NetworkConfig::uniform(Link::with_delay(DELAY)),
            safety: Duration::ZERO,
            stay_down: Vec::new(),
            acts: Vec::new(),
        };
        let mut builder = Self { plan, config, size: Size::Small, random };

        builder.set("election.mode", json!("lease"));
        if builder.random.chance(300_000) {
            builder.set("election.lease_term", json!("1s"));
        }
        if builder.random.chance(500_000) {
            builder.act(Duration::ZERO, Op::Reboots);
        }

        builder.act(Duration::ZERO, Op::HealQuorumFirst);
        builder.config = builder.plan.config();
        builder
    }

    fn members(&self) -> Vec<Index> {
        (0..self.plan.nodes).map(Index).collect()
    }

    fn first_start(&mut self, voters: u32) {
        self.act(Duration::ZERO, Op::NameVoters { voters });
        if self.random.chance(300_000) {
            let lease = self.short_lease();
            self.act(Duration::ZERO, Op::SetLease { nodes: self.members(), lease });
        }

        // Disks of different speeds vary the order of the members' writes.
        for node in self.members() {
            let delay = INSTANT * (1 << self.number(0, 6));
            self.act(Duration::ZERO, Op::DiskDelay { node, delay });
        }

        self.plan.safety = self.crash_at_write(Duration::ZERO, voters, CREATION_WRITES) + self.lease() * 2;
        if self.random.chance(400_000) {
            let node = self.node();
            self.write_once(self.plan.safety - self.lease(), node);
        }
    }

    /// Crashes the writer, or all of the first `count` members, at one of their next writes. Returns the time
    /// by which they have restarted.
    fn crash_at_write(&mut self, at: Duration, count: u32, writes_each: u32) -> Duration {
        let nodes: Vec<Index> = (0..count).map(Index).filter(|node| self.may_crash(*node)).collect();
        let skip = self.number(0, count * writes_each);
        let stored = self.random.chance(500_000);
        let all = self.random.chance(500_000);

        let within = self.lease() * 2;
        let longest = if self.random.chance(700_000) { self.lease() / 8 } else { self.lease() * 2 };
        let down = self.duration(INSTANT, longest);
        if !nodes.is_empty() {
            self.act(at, Op::CrashAtWrite { nodes, skip, stored, all, within, down });
        }
        at + within + down
    }

    /// Adds or removes a voter among the first members. Returns how many of them can be voters afterwards.
    fn voter_change(&mut self, voters: u32) -> u32 {
        if voters > 1 && self.random.chance(500_000) {
            let removed = Index(self.number(0, voters - 1));
            self.interrupt(AdminOp::RemoveVoter(id(removed)), voters);
            return voters;
        }

        let added = Index(self.plan.nodes - 2);
        self.interrupt(AdminOp::AddVoter(id(added)), added.0 + 1);
        added.0 + 1
    }

    /// Forces a roster, and returns the number of its voters. It drops none, because the registers would then
    /// need an operator.
    fn force(&mut self, voters: u32) -> u32 {
        let voters = self.number(voters, self.plan.nodes - 1);
        let nodes = (0..voters).map(Index).map(|node| (id(node), Seat::voter(node.to_string()))).collect();
        self.interrupt(
            AdminOp::ChangeRoster(RosterChange::Force(Roster { nodes, ..Roster::default() })),
            voters,
        );
        voters
    }

    /// Appends an administrative request, with a crash among the voters or among all members.
    fn interrupt(&mut self, op: AdminOp, voters: u32) {
        let start = self.plan.safety;
        self.submit(start + INSTANT, op);

        let count = if self.random.chance(500_000) { voters } else { self.plan.nodes };
        self.plan.safety = self.crash_at_write(start, count, CHANGE_WRITES) + self.lease() * 2;
    }

    fn submit(&mut self, at: Duration, op: AdminOp) {
        let node = self.node();
        let command = Command::Administer(AdminRequest::new(op).within(self.lease() * 3));
        self.act(at, Op::Command { node, command });
    }

    /// Tries to give a vote to a member that grants no leases, has another lease, or has a full disk (rule
    /// E32).
    fn addition_of_unfit_voter(&mut self) {
        let node = Index(self.plan.nodes - 1);
        let start = self.plan.safety;
        if self.random.chance(350_000) {
            self.act(start, Op::Disk { node, fails: true });
        } else {
            let lease = if self.random.chance(500_000) { Duration::ZERO } else { self.lease() * 3 / 4 };
            self.act(start, Op::SetLease { nodes: vec![node], lease });
            self.restart(node, start + INSTANT);
        }
        self.submit(start + self.lease(), AdminOp::AddVoter(id(node)));

        // The oracle would repair a full disk that the majority needs.
        let within = self.lease() * 3;
        self.act(start + self.lease() * 4, Op::Expect { that: Assertion::Leaders(1), within });
        self.plan.safety = start + self.lease() * 4 + within + INSTANT;
    }

    fn short_lease(&mut self) -> Duration {
        self.duration(self.lease() / 4, self.lease() / 2)
    }

    /// Restarts the members with a new lease, all at once or one after another. The holder of a contended
    /// lock is isolated meanwhile, and restarts last (rule E3).
    fn lease_change(&mut self) {
        let longest = self.lease();
        let current = self
            .plan
            .acts
            .iter()
            .rev()
            .find_map(|act| if let Op::SetLease { lease, .. } = act.op { Some(lease) } else { None });
        let lease =
            if current.is_none_or(|current| current == longest) { self.short_lease() } else { longest };

        let mut members = self.members();
        self.random.shuffle(&mut members);
        let holder = members[0];
        let name = format!("lease-{}", self.plan.acts.len());
        let lock = |node| Op::Command { node, command: Command::Lock(name.clone()) };
        self.act(self.plan.safety, Op::SetLease { nodes: self.members(), lease });
        self.act(self.plan.safety, lock(holder));

        // A new leader can take four leases to grant its first lock.
        let start = self.plan.safety + longest * 4;
        let step = if self.random.chance(500_000) { Duration::ZERO } else { self.duration(INSTANT, longest) };
        let mut at = start;
        for node in &members[1..] {
            let restarted = self.restart(*node, at);
            self.act(restarted + INSTANT, lock(*node));
            at += step;
        }

        let cut = Partition::Isolate { nodes: vec![holder] };
        let lasts = longest * 4;
        let isolated = self.duration(start - INSTANT, at);
        self.act(
            isolated,
            Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None },
        );

        // After a reduction, the holder abstains for five former leases.
        self.plan.safety = self.restart(holder, at + lasts) + longest * if lease < longest { 6 } else { 2 };
    }

    /// Restarts a member on its disk, after a leave or a crash. Returns the time of its start.
    fn restart(&mut self, node: Index, at: Duration) -> Duration {
        let within = self.lease() / 20;
        if self.random.chance(500_000) {
            self.act(at, Op::Leave { node, within });
        }

        let exit = at + within * 2;
        let start = exit + self.duration(INSTANT, within);
        self.act(exit, Op::Crash { node });
        self.act(start, Op::Restart { node, memory: Memory::Disk });
        start
    }

    /// Restarts a member with a wrong clock, and usually once more with the right one (rule A3).
    fn start_with_wrong_clock(&mut self) {
        let node = self.node();
        let mut clocks = vec![self.wrong_clock()];
        if self.random.chance(700_000) {
            clocks.push(WallClock::Right);
        }

        for clock in clocks {
            let start = self.restart(node, self.plan.safety);
            self.act(start - INSTANT / 2, Op::WallClock { node, clock });
            self.plan.safety = start + self.lease() * 3;
        }
    }

    /// Picks a clock that is decades wrong. One decade ahead is still plausible, and two are not.
    fn wrong_clock(&mut self) -> WallClock {
        let error = DECADE * self.number(1, 4);
        if self.random.chance(700_000) { WallClock::Ahead(error) } else { WallClock::Behind(error) }
    }

    /// Gives a mixed plan crashes at the writes of its roster changes, and makes some of its clocks decades
    /// wrong. This step has a random stream of its own, to keep the rest of the plan unchanged.
    pub(super) fn disturb_procedures(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 8);
        let wrong = self.random.chance(300_000).then(|| self.wrong_clock());
        for act in &mut self.plan.acts {
            if let Op::WallClock { clock: clock @ (WallClock::Ahead(_) | WallClock::Behind(_)), .. } =
                &mut act.op
            {
                *clock = wrong.unwrap_or(*clock);
            }
        }

        // The members must have restarted when the faults heal.
        let early = self.plan.acts.iter().filter(|act| act.at + self.lease() * 4 < self.plan.safety);
        let mut times: Vec<Duration> = early.filter(|act| sets_roster(&act.op)).map(|act| act.at).collect();
        times.dedup();
        if self.has_leases() && !times.is_empty() && self.random.chance(600_000) {
            let at = times[self.random.position(times.len())];
            let writes = if at.is_zero() { CREATION_WRITES } else { CHANGE_WRITES };
            self.crash_at_write(at, self.plan.nodes.min(5), writes);
        }
    }
}

const fn sets_roster(op: &Op) -> bool {
    matches!(
        op,
        Op::NameVoters { .. }
            | Op::Roster { .. }
            | Op::Voters { .. }
            | Op::Command { command: Command::Administer(_), .. }
    )
}
