//! Running a scenario.

use core::cell::Cell;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::{Config, MemberChange, MemberState, Node, Notice, Phase, Time};

use super::{Condition, Expectation, Scenario};
use crate::base::{Index, panics, span};
use crate::checks::Checks;
use crate::faults::overrides;
use crate::faults::trial::{self, Observers, Outcome};
use crate::kernel::{Check, Cluster, Happening, Sim, Violation};
use crate::network::{Delay, Link, Loss, Lost};
use crate::process::Status;

/// Runs a scenario with this seed. The run uses the caller's checks, and all built-in checks except those in
/// the scenario's `without` list.
///
/// A panic in a node or a check is reported as a violation with the id `panic`. To learn of steps that a
/// member rejected, pass [`Rejections`](super::Rejections) as a check.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64, extra_checks: Observers) -> Outcome {
    run_in(&mut simulation(scenario, seed), scenario, extra_checks)
}

/// Like [`run`], but also returns the datagrams that were lost at random.
pub(crate) fn run_recording_losses(
    scenario: &Scenario,
    seed: u64,
    extra_checks: Observers,
) -> (Outcome, Vec<Lost>) {
    let mut sim = simulation(scenario, seed);
    sim.record_losses();
    (run_in(&mut sim, scenario, extra_checks), sim.losses())
}

fn config(scenario: &Scenario) -> Config {
    checked_config(scenario).0
}

pub(super) fn checked_config(scenario: &Scenario) -> (Config, Result<(), String>) {
    let mut config = scenario.preset.config(scenario.cluster_name());
    scenario.broadcast.apply(&mut config);
    config.broadcast.history = scenario.history.unwrap_or(config.broadcast.history);
    let result = overrides::apply(&scenario.steps, &mut config);
    (config, result)
}

fn simulation(scenario: &Scenario, seed: u64) -> Sim<Node> {
    trial::nodes_for(seed, config(scenario), scenario.steps.iter().map(|step| &step.op))
}

fn run_in(sim: &mut Sim<Node>, scenario: &Scenario, extra_checks: Observers) -> Outcome {
    let config = config(scenario);
    for check in extra_checks {
        sim.check(check);
    }

    let without: Vec<&str> = scenario.without.iter().map(String::as_str).collect();
    let (round_trip, loss_ppm) = assumed_link_quality(&scenario.network.link);
    let checks = Checks::new(&config, round_trip, loss_ppm).without(&without);
    let audit = checks.audit();
    sim.check(checks);

    let healed_in = Rc::new(Cell::new(None));
    for expectation in &scenario.expectations {
        sim.check(ExpectationCheck::new(expectation, &healed_in));
    }
    if let Some(limit) = scenario.false_downs_max {
        sim.check(FalsePositiveCheck { harmed: scenario.harmed.clone(), limit, count: 0 });
    }

    let result = panics::catch(|| run_steps(sim, scenario));
    let result = result.unwrap_or_else(|text| Err(Violation::new("panic", sim.now(), text)));
    Outcome { healed_in: healed_in.get(), ..Outcome::of(sim, &audit, result) }
}

fn run_steps(sim: &mut Sim<Node>, scenario: &Scenario) -> Result<(), Violation> {
    sim.set_network(scenario.network.clone())?;
    sim.schedule_in_order(&scenario.steps)?;
    sim.spawn_many(scenario.nodes)?;

    // Expectations are evaluated only at trace events, which are rare in an idle cluster.
    while sim.now().since(Time::ZERO) < scenario.lasts {
        let remaining = scenario.lasts.saturating_sub(sim.now().since(Time::ZERO));
        sim.run_for(remaining.min(Duration::from_millis(100)))?;
    }
    sim.conclude()
}

/// Returns the maximum round-trip time and the loss rate that the checks assume for a link.
const fn assumed_link_quality(link: &Link) -> (Duration, u32) {
    let one_way = match link.delay {
        Delay::Constant(delay) => delay,
        Delay::Uniform { max, .. } => max,
        Delay::Exponential { floor, mean } => floor.saturating_add(mean.saturating_mul(7)),
    };
    let loss = match link.loss {
        Loss::None => 0,
        Loss::Independent { ppm } | Loss::Bursts { ppm, .. } => ppm,
    };
    (one_way.saturating_add(link.pair_offset).saturating_mul(2), loss + link.corrupt_ppm)
}

/// Fails if an expectation is not met by its deadline.
struct ExpectationCheck {
    expectation: Expectation,
    healed_in: Rc<Cell<Option<Duration>>>,
    /// Whether the condition has been evaluated at least once.
    evaluated: bool,
    met: bool,
}

impl Check<Cluster<Node>> for ExpectationCheck {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let at = cluster.now();
        let since = at.since(Time::ZERO);
        if self.met || since < self.expectation.after {
            return Ok(());
        }

        let late = since > self.expectation.after + self.expectation.within;
        // Between the first evaluation and the deadline, evaluate the condition only at notices. This misses
        // no view change, because each one emits a notice.
        if self.evaluated && !late && !matches!(happening, Happening::Notice { .. }) {
            return Ok(());
        }

        self.evaluated = true;
        if holds(&self.expectation.that, cluster) {
            self.met = true;
            self.healed_in.set(Some(since.saturating_sub(self.expectation.after)));
            return Ok(());
        }
        if late { self.fail(at) } else { Ok(()) }
    }

    fn needs_routine(&self, until: Time) -> bool {
        !self.met && until.since(Time::ZERO) >= self.expectation.after
    }

    fn conclude(&mut self, cluster: &Cluster<Node>) -> Result<(), Violation> {
        if self.met || holds(&self.expectation.that, cluster) { Ok(()) } else { self.fail(cluster.now()) }
    }
}

impl ExpectationCheck {
    fn new(expectation: &Expectation, healed_in: &Rc<Cell<Option<Duration>>>) -> Self {
        Self {
            expectation: expectation.clone(),
            healed_in: Rc::clone(healed_in),
            evaluated: false,
            met: false,
        }
    }

    fn fail(&self, at: Time) -> Result<(), Violation> {
        let Expectation { after, within, that } = &self.expectation;
        let after = span::print(*after);
        let within = span::print(*within);
        Err(Violation::new(
            "expect",
            at,
            format!("expectation not met within {within} after {after}: {that}"),
        ))
    }
}

/// Returns the sorted payloads that a member has delivered on the empty topic and still caches.
fn history(node: &Node) -> Vec<&[u8]> {
    let mut payloads: Vec<&[u8]> = node.recent("").map(|(_, payload)| payload).collect();
    payloads.sort_unstable();
    payloads
}

fn holds(condition: &Condition, cluster: &Cluster<Node>) -> bool {
    let state = |observer: &Node, index: Index| observer.member(cluster.id(index)).map(|member| member.state);
    let nodes = cluster.running().filter_map(|index| cluster.node(index).map(|node| (index, node)));
    let mut observers = nodes.filter(|(_, node)| node.phase() == Phase::Running);

    match condition {
        Condition::AllKnowAll => cluster.all_know_all(),
        Condition::NotAlive(subjects) => observers.all(|(observer, node)| {
            let is_active = |index: &Index| {
                matches!(state(node, *index), Some(MemberState::Alive | MemberState::Suspect))
            };
            !subjects.iter().any(|index| *index != observer && is_active(index))
        }),
        Condition::HeldAlive(subjects) => observers
            .all(|(_, node)| subjects.iter().all(|index| state(node, *index) == Some(MemberState::Alive))),
        Condition::AllHave(texts) => observers.all(|(_, node)| {
            let history = history(node);
            texts.iter().all(|text| history.binary_search(&text.as_bytes()).is_ok())
        }),
        Condition::Have { nodes, texts } => {
            let mut wanted: Vec<&[u8]> = texts.iter().map(String::as_bytes).collect();
            wanted.sort_unstable();
            observers
                .filter(|(observer, _)| nodes.contains(observer))
                .all(|(_, node)| history(node) == wanted)
        }
        Condition::SameHistory => {
            let first = observers.next().map(|(_, node)| history(node));
            observers.all(|(_, node)| Some(history(node)) == first)
        }
        Condition::AllRead(writers) => {
            let version = |node: &Node, index: Index| node.store().version(cluster.id(index));
            observers.all(|(_, node)| {
                writers.iter().all(|writer| {
                    let latest = cluster.node(*writer).and_then(|owner| version(owner, *writer));
                    latest.is_some() && version(node, *writer) == latest
                })
            })
        }
        Condition::Closed(group) => {
            observers.filter(|(observer, _)| group.contains(observer)).all(|(_, node)| {
                let is_running = |index: &&Index| cluster.status(**index) != Status::Crashed;
                let alive = group
                    .iter()
                    .filter(is_running)
                    .all(|index| state(node, *index) == Some(MemberState::Alive));
                alive && node.member_count() == group.iter().filter(is_running).count()
            })
        }
    }
}

/// Fails the run after more than `limit` false positives. A false positive marks down a member that has not
/// crashed and is not listed in `harmed`.
struct FalsePositiveCheck {
    harmed: Vec<Index>,
    limit: u64,
    count: u64,
}

impl Check<Cluster<Node>> for FalsePositiveCheck {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let Happening::Notice { node, notice: Notice::Member { change: MemberChange::Down, member } } =
            happening
        else {
            return Ok(());
        };

        let Some(subject) = cluster.find(member.id) else { return Ok(()) };
        let is_healthy =
            |index: &Index| cluster.status(*index) == Status::Running && !self.harmed.contains(index);
        if !is_healthy(&subject) || !is_healthy(node) {
            return Ok(());
        }

        self.count += 1;
        if self.count <= self.limit {
            return Ok(());
        }

        let text = format!(
            "{subject} is marked down although it is neither harmed nor crashed; this is false \
             failure number {}, and {} are allowed",
            self.count, self.limit
        );
        Err(Violation::new("false-downs", cluster.now(), text).at_node(*node))
    }
}
