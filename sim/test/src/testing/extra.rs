//! The runs that a test adds to its seeds and their aimed runs.

use super::DEPLOYMENT_FAULTS;
use super::extra_run::ExtraRun;
use super::progress::Progress;
use super::run::Runner;
use super::search::Found;
use super::summary::Summary;
use crate::base::{Purpose, Random};
use crate::faults::aimed::AimedPlan;
use crate::faults::{Kind, Plan, extra};

/// One in this many seeds has a run with additions.
const SEED_INTERVAL: u64 = 2;
/// The chance of each addition in such a run, in parts per million. One addition can hide the bug that
/// another finds.
const ADDITION_PPM: u32 = 700_000;

/// Returns the basic kinds of fault whose effects a fault of a deployment includes.
#[expect(clippy::wildcard_enum_match_arm, reason = "few kinds are faults of a deployment")]
const fn implied_by(kind: Kind) -> &'static [Kind] {
    match kind {
        Kind::Leaves | Kind::LateJoins | Kind::FullStops => &[Kind::Crashes],
        Kind::Elections => &[Kind::Crashes, Kind::Pauses, Kind::Isolation],
        Kind::ClockSteps => &[Kind::Clocks],
        Kind::NarrowLinks => &[Kind::Loss],
        _ => &[],
    }
}

impl Runner<'_> {
    /// Runs the extra plans of a seed, and returns the first that fails.
    pub(super) fn try_extra(
        &self,
        seed: u64,
        aimed_runs: Vec<(ExtraRun, AimedPlan)>,
        progress: &Progress,
    ) -> Option<Found> {
        for (kind, aimed) in aimed_runs.into_iter().take_while(|_| progress.has_time()) {
            if let Some(found) = self.try_aimed_plan(aimed, Vec::new()) {
                return Some(Found { extra_runs: vec![kind], ..found });
            }
            progress.update(Summary::add_extra_run);
        }

        let additions = self.additions(seed);
        if additions.is_empty() || !progress.has_time() {
            return None;
        }
        let Some(found) = self.try_additions(seed, additions) else {
            progress.update(Summary::add_extra_run);
            return None;
        };
        Some(self.with_fewest_additions(found))
    }

    /// Leaves out each addition that the failure does not need, so that the report names only its causes.
    fn with_fewest_additions(&self, mut found: Found) -> Found {
        for left_out in found.extra_runs.clone() {
            let rest: Vec<_> = found.extra_runs.iter().copied().filter(|other| *other != left_out).collect();
            if !rest.is_empty()
                && let Some(smaller) = self.try_additions(found.plan.seed, rest)
            {
                found = smaller;
            }
        }
        found
    }

    fn additions(&self, seed: u64) -> Vec<ExtraRun> {
        let possible = [
            (ExtraRun::RareResults, true),
            (ExtraRun::Deployment, !self.unlisted_deployment_faults().is_empty()),
            (ExtraRun::ManyRequests, self.target.has_workload()),
            (ExtraRun::DelayedRequests, self.target.can_delay_requests()),
        ];

        // The aimed runs belong to even seeds, so this spreads the work.
        let is_turn = seed % SEED_INTERVAL == 1;
        let mut random = Random::of(seed, Purpose::Requests, 9);
        let mut chosen = Vec::new();
        for (addition, is_possible) in possible {
            if random.chance(ADDITION_PPM) && is_turn && is_possible && self.options.has_extra_runs(addition)
            {
                chosen.push(addition);
            }
        }
        chosen
    }

    fn unlisted_deployment_faults(&self) -> Vec<Kind> {
        let is_refused = |kind: &Kind| self.options.refused_faults.contains(kind);
        let is_wanted = |kind: &Kind| !is_refused(kind) && !implied_by(*kind).iter().any(is_refused);
        DEPLOYMENT_FAULTS
            .iter()
            .copied()
            .filter(|kind| is_wanted(kind) && !self.options.faults.contains(kind))
            .collect()
    }

    fn try_additions(&self, seed: u64, additions: Vec<ExtraRun>) -> Option<Found> {
        let plan = self.plan_with(seed, &additions);
        let violation = self.run(&plan, Vec::new()).1.err()?;
        Some(Found { plan, violation, aim: None, extra_runs: additions })
    }

    /// Returns the plan of a seed with additions. It omits the long outages, which take most of a seed's
    /// time.
    fn plan_with(&self, seed: u64, additions: &[ExtraRun]) -> Plan {
        let mut plan = self.target.plan(seed);
        if additions.contains(&ExtraRun::RareResults) {
            extra::add_rare_results(&mut plan);
        }
        if additions.contains(&ExtraRun::Deployment) {
            extra::add_deployment_faults(
                &mut plan,
                &self.unlisted_deployment_faults(),
                *self.options.nodes.end(),
                self.target.has_workload(),
            );
        }
        if additions.contains(&ExtraRun::ManyRequests) {
            extra::add_many_requests(&mut plan);
        }
        if additions.contains(&ExtraRun::DelayedRequests) {
            extra::add_request_delays(&mut plan);
        }

        plan.acts.sort_by_key(|act| act.at);
        self.with_far_clock_step(plan)
    }
}
