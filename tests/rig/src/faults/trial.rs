//! Runs one fault plan with all checks. The run checks safety while faults are active. It then heals the
//! faults, and checks that the cluster recovers in bounded time.

use core::time::Duration;

use bruit_core::{Command, Config, Node, Phase};
pub use bruit_sim::faults::trial::*;

use crate::base::{Index, panics};
use crate::checks::{Bounds, Checks};
use crate::faults::limits::LimitProbe;
use crate::faults::oracle::{IDLE_TIME, Oracle};
use crate::faults::register_probe::RegisterProbe;
use crate::faults::start::{LONG_TRIAL_INTERVAL, begin};
use crate::faults::{Kind, Plan, replacement};
use crate::kernel::{Cluster, Op, Sim, Violation, alive_count};
use crate::network::Lost;

/// The number of members that broadcast at the end, and the payload sizes. The large payload is fragmented.
const FINAL_SENDERS: usize = 3;
const LARGE_PAYLOAD_BYTES: u32 = 3_000;
const SMALL_PAYLOAD_BYTES: u32 = 64;

/// One in this many events is also handled by a clone of the node (check CS6), which serialises both nodes.
const PURITY_INTERVAL: u64 = 499;
/// A sampled run checks a subset of those events, so that a full run reproduces its failures.
const SAMPLED_PURITY_INTERVAL: u64 = PURITY_INTERVAL * 19;

/// How often the most expensive checks run.
#[derive(Clone, Copy)]
pub(super) enum Checking {
    Full,
    Sampled,
}

/// Runs a plan with all built-in checks and the caller's checks, such as a timeline.
///
/// A panic in a node or a check is reported as a violation with the id `panic`.
#[must_use]
pub fn run(plan: &Plan, extra_checks: Observers) -> Outcome {
    run_in(&mut simulation(plan), plan, all_checks(plan), extra_checks, Checking::Full)
}

/// Like [`run`], but faster, because the most expensive checks inspect only a sample of the events. The trace
/// is the same. Mutual exclusion and linearizability are still checked in full.
#[must_use]
pub fn run_sampled(plan: &Plan) -> Outcome {
    run_in(&mut simulation(plan), plan, all_checks(plan), Vec::new(), Checking::Sampled)
}

/// Like [`run`], but also returns the datagrams that were lost at random.
pub(crate) fn run_recording_losses(plan: &Plan, extra_checks: Observers) -> (Outcome, Vec<Lost>) {
    let mut sim = simulation(plan);
    sim.record_losses();
    (run_in(&mut sim, plan, all_checks(plan), extra_checks, Checking::Full), sim.losses())
}

pub(super) fn all_checks(plan: &Plan) -> Checks {
    Checks::new(&plan.config(), ROUND_TRIP, 0)
}

pub(super) fn simulation(plan: &Plan) -> Sim<Node> {
    nodes_for(plan.seed, plan.config(), plan.acts.iter().map(|act| &act.op))
}

pub(super) fn run_in(
    sim: &mut Sim<Node>,
    plan: &Plan,
    checks: Checks,
    extra_checks: Observers,
    checking: Checking,
) -> Outcome {
    let config = plan.config();
    for check in extra_checks {
        sim.check(check);
    }

    let (checks, purity_interval) = match checking {
        Checking::Full => (checks, PURITY_INTERVAL),
        Checking::Sampled => (checks.sampled(), SAMPLED_PURITY_INTERVAL),
    };
    let audit = checks.audit();
    let oracle = Oracle::new(checks, &config);
    sim.check(oracle.clone());
    let limits = LimitProbe::default();
    sim.check(limits.clone());
    let registers = RegisterProbe::default();
    sim.check(registers.clone());
    sim.check_purity(purity_interval);

    // A panic fails only this plan, and must not abort the rest of a sweep.
    let result = panics::catch(|| run_phases(sim, plan, &config, &oracle));
    let result = result.unwrap_or_else(|text| Err(Violation::new("panic", sim.now(), text)));

    let mut applied = registers.add_to(limits.add_to(oracle.add_to(sim.applied())));
    applied.register_results_unchecked = applied.register_results.saturating_sub(audit.of("CR1"));
    let (healed_in, verdict) = match result {
        Err(violation) => (None, Verdict::Violated(violation)),
        Ok(healed_in) => match plan.idle_kinds(&applied) {
            idle if idle.is_empty() => (Some(healed_in), Verdict::Passed),
            idle => (Some(healed_in), Verdict::Inconclusive(idle)),
        },
    };

    let bounds = Bounds::new(&config, plan.nodes, ROUND_TRIP, 0);
    let expected = Some((bounds.soon, bounds.usual));
    Outcome { verdict, healed_in, applied, expected, ..Outcome::of(sim, &audit, Ok(())) }
}

fn run_phases(
    sim: &mut Sim<Node>,
    plan: &Plan,
    config: &Config,
    oracle: &Oracle,
) -> Result<Duration, Violation> {
    begin(sim, plan)?;
    sim.run_for(plan.safety)?;

    oracle.heal(sim, plan)?;
    // Wait for the load to end, because members cannot converge while writes continue.
    sim.run_for(plan.load_after_healing())?;
    end_register_watches(sim, plan, config)?;

    let members =
        u32::try_from(sim.cluster().len() - sim.cluster().departed.len()).expect("the value is small");
    let bounds = Bounds::new(config, members, ROUND_TRIP, 0);
    let within = bounds.agreement;
    let mut healed_in = sim.run_until(within, Cluster::agree)?;
    if oracle.end_withholding(sim, plan)? {
        healed_in = sim.run_until(within, Cluster::agree)?;
    }
    let Some(healed_in) = healed_in else { return Err(disagreement(sim, within)) };

    // Broadcasts must reach all members, and then their traffic must end.
    let transfer = bounds.broadcast.transfer(plan.bytes(), members);
    let quiet = bounds.broadcast.quiet + transfer;
    if plan.seed.is_multiple_of(LONG_TRIAL_INTERVAL) {
        sim.run_for(quiet)?;
    }
    oracle.await_idle_traffic(sim, quiet)?;

    if plan.kinds.contains(&Kind::Renewals) {
        replacement::replace_all(sim, plan)?;
    }
    if plan.bytes() > 0 {
        send_final_broadcasts(sim)?;
        sim.run_for(bounds.broadcast.everywhere + transfer * 2 + IDLE_TIME)?;
    }

    oracle.await_answers(sim, plan)?;
    oracle.await_agreement(sim)?;
    sim.conclude()?;
    Ok(healed_in)
}

/// Sends broadcasts in the healed cluster, where their latency depends only on the initial dissemination and
/// not on repair.
fn send_final_broadcasts(sim: &mut Sim<Node>) -> Result<(), Violation> {
    let senders: Vec<Index> = sim.cluster().running().take(FINAL_SENDERS).collect();
    for (position, node) in senders.into_iter().enumerate() {
        let bytes = if position == 0 { LARGE_PAYLOAD_BYTES } else { SMALL_PAYLOAD_BYTES };
        let report = Some(Duration::from_secs(2));
        let topic = String::new();
        let text = None;
        let count = 2;
        sim.apply(Op::Broadcast { node, topic, text, bytes, count, report })?;
    }
    Ok(())
}

/// Ends the plan's watches, whose polls would fail the check of silence. It asks every process, because a copy
/// inherits the watches of its original.
fn end_register_watches(sim: &mut Sim<Node>, plan: &Plan, config: &Config) -> Result<(), Violation> {
    let prefixes = plan.acts.iter().filter_map(|act| {
        let Op::Every { ops, .. } = &act.op else { return None };
        let [Op::Command { command: Command::WatchRegisters(prefix), .. }] = &ops[..] else { return None };
        Some(prefix)
    });

    // By then, each watch must have reported the last write or an error (check CR1).
    if prefixes.clone().next().is_some() {
        sim.run_for((config.election.lease * 2 + config.registers.effective_timeout(config)) * 2)?;
    }

    let running: Vec<Index> = sim.cluster().running().collect();
    for prefix in prefixes {
        for node in &running {
            sim.command(*node, Command::UnwatchRegisters(prefix.clone()))?;
        }
    }
    Ok(())
}

/// Finds two running members that have no path between them, even through other members.
fn find_disconnected_pair(cluster: &Cluster<Node>) -> Option<(Index, Index)> {
    let mut unreached: Vec<Index> = cluster.running().collect();
    let first = unreached.pop()?;
    let mut reached = vec![first];
    while let Some(node) = reached.pop() {
        reached.extend(unreached.extract_if(.., |other| cluster.network.untouched(node, *other)));
    }
    unreached.first().map(|other| (first, *other))
}

/// Returns a violation that describes why the members have not converged.
fn disagreement(sim: &Sim<Node>, within: Duration) -> Violation {
    let cluster = sim.cluster();
    if let Some((one, other)) = find_disconnected_pair(cluster) {
        // No generated plan leaves two members disconnected, but shrinking can remove the member that
        // connected them.
        let text = format!("no route from {one} to {other}, not even through other members");
        return Violation::new("CM7", sim.now(), text);
    }

    let running = cluster.members_running();
    let outlier = cluster.running().find_map(|index| {
        let node = cluster.node(index).filter(|node| node.phase() == Phase::Running)?;
        let alive = alive_count(node);
        (alive != running)
            .then(|| (index, format!("{index} considers {alive} members alive, but {running} are running")))
    });
    let (node, text) = outlier.map_or_else(
        || {
            (
                None,
                format!(
                    "all members know each other, but their root hashes differ: {}",
                    describe_root_mismatch(cluster)
                ),
            )
        },
        |(index, text)| (Some(index), text),
    );

    let text = format!("not converged {} after healing: {text}", crate::base::span::print(within));
    Violation { node, ..Violation::new("CM7", sim.now(), text) }
}

/// Describes the difference between two members whose root hashes differ.
fn describe_root_mismatch(cluster: &Cluster<Node>) -> String {
    let nodes = cluster.running().filter_map(|index| Some((index, cluster.node(index)?)));
    let mut nodes = nodes.filter(|(_, node)| node.phase() == Phase::Running);
    let Some((first, one)) = nodes.next() else { return "no member is running".into() };
    let Some((second, other)) = nodes.find(|(_, node)| node.roots() != one.roots()) else {
        return "the KV root hashes, or those of two stopped members".into();
    };

    let position =
        (0..3).find(|position| one.roots()[*position] != other.roots()[*position]).expect("the roots differ");
    let (table, describe): (_, fn(&Node) -> Vec<String>) = match position {
        0 => ("members", members),
        1 => ("maps", maps),
        _ => ("marks", marks),
    };
    let ours = describe(one);
    let theirs = describe(other);

    let difference = |entries: &[String], others: &[String]| {
        let entries = entries.iter().filter(|text| !others.contains(text)).map(String::as_str);
        entries.collect::<Vec<_>>().join(", ")
    };
    let only_ours = difference(&ours, &theirs);
    let only_theirs = difference(&theirs, &ours);
    format!("{table}: only {first} has {only_ours}; only {second} has {only_theirs}")
}

fn maps(node: &Node) -> Vec<String> {
    let versions = node.members().filter_map(|member| Some((member.id, node.store().version(member.id)?)));
    versions.map(|(id, version)| format!("{id} at {version}")).collect()
}

fn marks(node: &Node) -> Vec<String> {
    node.marks().map(|mark| format!("{}:{}:{}", mark.origin, mark.epoch, mark.highest)).collect()
}

fn members(node: &Node) -> Vec<String> {
    let members = node.members();
    members
        .map(|member| format!("{} {:?} {} at {}", member.id, member.state, member.incarnation, member.addr))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::timeline::{Detail, Timeline};

    #[test]
    #[ignore = "long"]
    fn timeline_observer_does_not_change_trace() {
        for seed in 0..6 {
            let plan = Plan::draw(seed);
            let bare = run(&plan, Vec::new());
            let observed = run(&plan, vec![Box::new(Timeline::new(Detail::Datagrams, drop))]);
            assert_eq!(bare.trace.value(), observed.trace.value(), "seed {seed}");
            assert_eq!(bare.verdict, observed.verdict);
        }
    }

    #[test]
    #[ignore = "long"]
    fn deserialized_plan_produces_same_trace() {
        let plan = Plan::draw(3);
        let text = serde_json::to_string(&plan).expect("a plan can be serialized");
        let parsed: Plan = serde_json::from_str(&text).expect("a serialized plan can be parsed");
        assert_eq!(run(&plan, Vec::new()).trace.value(), run(&parsed, Vec::new()).trace.value());
    }

    #[test]
    #[ignore = "long"]
    fn plan_without_faults_passes() {
        let mut plan = Plan::draw(1);
        plan.kinds.clear();
        plan.acts.clear();
        plan.network = crate::network::NetworkConfig::default();
        let outcome = run(&plan, Vec::new());
        assert_eq!(outcome.verdict, Verdict::Passed);
        assert_eq!(outcome.counters.dropped_all(), 0);
    }
}
