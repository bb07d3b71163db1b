//! The liveness oracle, which has two stages.
//!
//! 1. Only a quorum is healed, and every other fault stays. That group must serve fresh requests.
//! 2. Everything is healed. The run continues until the members agree and their traffic is idle.
//!
//! Each stage ends as soon as its conditions hold, so a bound is only a timeout.
//! If the faults have left no intact quorum, it heals all members and does what an operator would have to do.

mod answers;
mod disks;
mod group;
mod operator;
mod requests;
#[cfg(test)]
mod tests;

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

use bruit_core::broadcast::Order;
use bruit_core::{Config, ElectionMode, Node, Notice, Time};

use super::Plan;
use crate::base::{Index, names::print_group};
use crate::checks::{Audit, Checks, Exemption, is_quiescent, must_stop_when_idle};
use crate::kernel::{Applied, Check, Cluster, Happening, Op, Sim, Violation};
use crate::network::BRUIT_PORT;
use answers::Answered;
use disks::Disks;
use group::Group;
use operator::Operator;
use requests::{Part, Requests, Results};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the oracle reads the disks again, and repeats unanswered requests.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Traffic counts as idle after this time without a broadcast or register message.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(10);
/// The grants in a deadline: two elections, a handover, the wait for unknown locks, and as much for retries.
const DEADLINE_GRANTS: u32 = 16;

/// Runs the checks of a trial, and judges its liveness. Clones share their state.
#[derive(Clone)]
pub(super) struct Oracle {
    config: Config,
    audit: Audit,
    state: Rc<RefCell<State>>,
}

struct State {
    checks: Checks,
    results: Results,
    answered: Answered,
    /// The time of the latest message that an idle cluster does not send. `None` while that is not tracked.
    busy_at: Option<Time>,
    /// The check that covers that message, and its sender.
    busy_with: Option<(&'static str, Index)>,
    /// The processes that have reached another member since they last started or left.
    in_contact: BTreeSet<Index>,
    required: Vec<Part>,
    served: Vec<Part>,
    has_left_members_out: bool,
}

impl Oracle {
    pub(super) fn new(checks: Checks, config: &Config) -> Self {
        let audit = checks.audit();
        let state = State {
            checks,
            results: Results::default(),
            answered: Answered::default(),
            busy_at: None,
            busy_with: None,
            in_contact: BTreeSet::new(),
            required: Vec::new(),
            served: Vec::new(),
            has_left_members_out: false,
        };
        Self { config: config.clone(), audit, state: Rc::new(RefCell::new(state)) }
    }

    fn timeout(&self) -> Duration {
        let has_election = self.config.election.mode != ElectionMode::Off;
        let grants = if has_election { DEADLINE_GRANTS } else { 0 };
        let state = self.state.borrow();
        let bounds = state.checks.bounds();

        // With per-origin order, a fresh broadcast waits until earlier messages are found or reported as
        // lost.
        let settings = &self.config.broadcast;
        let gap_wait = if settings.order == Order::Origin {
            settings.lost_after + bounds.broadcast.poll
        } else {
            Duration::ZERO
        };
        (bounds.agreement + self.config.election.grant() * grants).max(gap_wait)
    }

    /// Runs the first stage if the plan has one, and then heals all faults.
    pub(super) fn heal(&self, sim: &mut Sim<Node>, plan: &Plan) -> Result<(), Violation> {
        if plan.acts.iter().all(|act| act.op != Op::HealQuorumFirst) {
            return plan.healing().into_iter().try_for_each(|op| sim.apply(op));
        }

        // The remaining load belongs to the healed cluster, where the progress checks apply.
        let start = sim.now();
        let loads = sim.suspend_plan();
        self.serve_with_quorum(sim, plan)?;
        let delay = sim.now().since(start);

        for mut op in plan.healing().into_iter().chain(loads) {
            if let Op::Every { until, .. } | Op::BreakLink { until, .. } = &mut op {
                *until += delay;
            }
            sim.apply(op)?;
        }
        Ok(())
    }

    fn serve_with_quorum(&self, sim: &mut Sim<Node>, plan: &Plan) -> Result<(), Violation> {
        let parts = Part::required_by(plan, &self.config);
        self.state.borrow_mut().required.clone_from(&parts);
        let mut group = Group::new(plan, &parts);
        let mut operator = Operator::new(plan, &self.config);
        let mut requests = Requests::new(parts);
        let mut deadline = Time::MAX;
        let mut next_retry = sim.now();

        while let Some(part) = requests.first_unserved() {
            if sim.now() >= next_retry {
                next_retry = sim.now() + RETRY_INTERVAL;

                // A change of the voters that was under way can make further members necessary. A duplicate
                // that stops can leave a gap in its broadcasts.
                let disks = Disks::read(sim.cluster(), plan, &self.config)?;
                if group.extend_to_quorum(sim, &disks)? {
                    deadline = sim.now() + self.timeout();
                }
                if group.members.is_empty() {
                    return Ok(());
                }
                // A process that starts after all others have gone waits for its seeds. Only a forced roster
                // ends that wait, so without leases it cannot broadcast.
                group.is_stranded =
                    matches!(&disks.0[..], [only] if !self.state.borrow().in_contact.contains(&only.index));
                if group.is_stranded && !group.needs_voters {
                    self.audit.count_suppressed(Part::Broadcast.check(), Exemption::StrandedProcess);
                    requests.waive(Part::Broadcast);
                }
                if group.serving(sim.cluster()) != group.members {
                    self.audit.count_suppressed(part.check(), Exemption::WaitingDuplicate);
                }

                operator.repair(sim, &group, &disks)?;
                requests.submit(sim, &group.serving(sim.cluster()))?;
            }

            if sim.now() > deadline {
                let members = print_group(&group.members);
                let timeout = self.timeout();
                let text =
                    format!("the healed quorum {members} did not {} within {timeout:.0?}", part.task());
                return Err(Violation::new(part.check(), sim.now(), text));
            }

            self.run_applications(sim)?;
            let state = &mut *self.state.borrow_mut();
            for part in requests.take_served(sim.cluster(), &group.serving(sim.cluster()), &state.results) {
                self.audit.count(part.check());
                state.served.push(part);
            }
        }

        self.state.borrow_mut().has_left_members_out = !group.has_all_members;
        requests.withdraw(sim)?;
        self.run_applications(sim)
    }

    /// Runs for one interval, and releases the shards that the nodes have asked back.
    fn run_applications(&self, sim: &mut Sim<Node>) -> Result<(), Violation> {
        sim.run_for(POLL_INTERVAL)?;
        let releases = core::mem::take(&mut self.state.borrow_mut().results.shard_releases);
        releases.into_iter().try_for_each(|op| sim.apply(op))
    }

    /// Forces a roster if the stores cannot converge without one. Returns whether that was necessary.
    pub(super) fn end_withholding(&self, sim: &mut Sim<Node>, plan: &Plan) -> Result<bool, Violation> {
        let is_needed = operator::is_data_withheld(sim.cluster());
        let deadline = sim.now() + self.timeout();
        while operator::is_data_withheld(sim.cluster()) && sim.now() <= deadline {
            if sim.cluster().all_know_all() {
                operator::force_roster(sim, &Disks::read(sim.cluster(), plan, &self.config)?)?;
            }
            sim.run_for(RETRY_INTERVAL)?;
        }
        Ok(is_needed)
    }

    /// Runs until no member waits for data, and the broadcast and register traffic has ended.
    pub(super) fn await_idle_traffic(&self, sim: &mut Sim<Node>, within: Duration) -> Result<(), Violation> {
        let patience = within.max(self.timeout()) + IDLE_TIME;
        let deadline = sim.now() + patience;
        let mut store_deadline = deadline;
        let count_tombstones = |sim: &Sim<Node>| {
            sim.cluster().nodes().map(|(_, node)| node.kv().usage().remembered).sum::<usize>()
        };
        let mut tombstones_min = count_tombstones(sim);

        // A stopped process can wait for a message forever. The silence during that wait then counts, or a
        // single timer that happens to fire at the deadline would fail the run.
        self.state.borrow_mut().busy_at = Some(sim.now());
        if sim.run_until(within, |cluster| is_quiescent(cluster))?.is_some() {
            self.state.borrow_mut().busy_at = Some(sim.now());
        }

        while self.state.borrow().busy_at.is_some_and(|at| sim.now() < at + IDLE_TIME) {
            // Clocks and downtimes differ, so anti-entropy repeats a tombstone until it has expired everywhere
            // (rule D10). Only a new minimum counts, or tombstones could circulate forever.
            let tombstones = count_tombstones(sim);
            if tombstones < tombstones_min {
                tombstones_min = tombstones;
                store_deadline = sim.now() + patience;
            }

            if sim.now() > deadline
                && let Some((check, node)) = self.state.borrow().busy_with
                && (check != "CB10" || sim.now() > store_deadline)
            {
                // As in CB10, the bound assumes direct links. Before a member gives up a message, it
                // repeatedly polls each member that the topology keeps it from reaching.
                if check == "CB10" && !self.state.borrow().checks.is_fully_connected() {
                    self.audit.count_suppressed(check, Exemption::IndirectLinks);
                    return Ok(());
                }

                let text = "still sends broadcast or register messages long after the last request";
                return Err(Violation::new(check, sim.now(), text).at_node(node));
            }
            sim.run_for(POLL_INTERVAL)?;
        }

        self.state.borrow_mut().busy_at = None;
        self.audit.count("CB10");
        self.audit.count("CR4");
        Ok(())
    }

    /// Runs until all final conditions hold at the same time.
    pub(super) fn await_agreement(&self, sim: &mut Sim<Node>) -> Result<(), Violation> {
        let deadline = sim.now() + self.timeout();
        loop {
            let result = self.state.borrow_mut().checks.require_agreement(sim.cluster());
            if result.is_ok() || sim.now() > deadline {
                return result;
            }
            sim.run_for(POLL_INTERVAL)?;
        }
    }

    /// Runs until every owned shard has answered, if the plan sends requests.
    pub(super) fn await_answers(&self, sim: &mut Sim<Node>, plan: &Plan) -> Result<(), Violation> {
        let ops = || plan.acts.iter().flat_map(|act| act.op.flatten());
        let set = ops().find_map(|op| if let Op::OpenShards { name, .. } = op { Some(name) } else { None });
        let Some(set) = set.filter(|_| ops().any(|op| matches!(op, Op::ShardRequest { .. }))) else {
            return Ok(());
        };

        let deadline = sim.now() + self.timeout();
        loop {
            let probes = answers::probes(sim.cluster(), set);
            let open: Vec<_> = probes.difference(&self.state.borrow().answered.0).copied().collect();
            let Some((sender, shard)) = open.first() else {
                probes.iter().for_each(|_| self.audit.count("CH9"));
                return Ok(());
            };
            if sim.now() > deadline {
                let text = format!(
                    "shard {shard} of {set} has an owner, but does not answer within {:.0?}",
                    self.timeout()
                );
                return Err(Violation::new("CH9", sim.now(), text).at_node(*sender));
            }

            answers::send(sim, set, &open, RETRY_INTERVAL)?;
            sim.run_for(RETRY_INTERVAL)?;
        }
    }

    /// Adds what the first stage has required and judged to the simulator's counts in `applied`.
    pub(super) fn add_to(&self, mut applied: Applied) -> Applied {
        let State { required, served, has_left_members_out, .. } = &*self.state.borrow();
        applied.quorum_stages = u64::from(!required.is_empty());
        applied.quorum_stages_with_leases = required.contains(&Part::Lock).into();
        applied.quorum_stages_with_registers = required.contains(&Part::Register).into();
        applied.quorum_locks = served.contains(&Part::Lock).into();
        applied.quorum_shards = served.contains(&Part::Shards).into();
        applied.quorum_registers = served.contains(&Part::Register).into();
        applied.quorum_broadcasts = served.contains(&Part::Broadcast).into();
        applied.quorum_kv_writes = served.contains(&Part::Kv).into();
        applied.quorum_left_members_out = u64::from(*has_left_members_out);
        applied
    }
}

impl Check<Cluster<Node>> for Oracle {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events concern the oracle")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let state = &mut *self.state.borrow_mut();
        match *happening {
            Happening::Notice { node, notice: Notice::Joined { .. } } => _ = state.in_contact.insert(node),
            Happening::Crashed { node } | Happening::Notice { node, notice: Notice::Departed { .. } } => {
                state.in_contact.remove(&node);
            }
            _ => {}
        }

        state.answered.observe(happening);
        if !state.required.is_empty() {
            state.results.observe(happening);
        }

        if state.busy_at.is_some()
            && let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *happening
            && let Some(check) = must_stop_when_idle(bytes, &self.config)
        {
            state.busy_at = Some(cluster.now());
            state.busy_with = Some((check, from));
        }
        state.checks.observe(happening, cluster)
    }

    fn conclude(&mut self, cluster: &Cluster<Node>) -> Result<(), Violation> {
        self.state.borrow_mut().checks.conclude(cluster)
    }
}
