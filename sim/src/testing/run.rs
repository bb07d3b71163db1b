//! The runs of a test.

use core::ops::Range;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::thread::{self, available_parallelism};

use bruit_core::{ElectionMode, Node, Time};

use super::hosted::RESTLESS;
use super::watch::Healing;
use super::{App, Hosted, Test};
use crate::base::{Index, mix, of_bytes, panics};
use crate::faults::{Act, Plan, app, trial};
use crate::kernel::{Check, Cluster, Op, Sim, Violation};
use crate::process::resources::QUEUE_BYTES;
use crate::shrink::Failed;

/// How long what is demanded in the end must stay true.
const STAYS: Duration = Duration::from_secs(2);

/// So many seeds of a test that holds are run twice more, to see whether the application does the same.
const REPEATED_SEEDS: usize = 2;

/// Reads `BRUIT_SEED`: one seed, or a range such as `0..1000`.
pub(super) fn seeds(text: &str) -> Range<u64> {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let range = match text.split_once("..") {
        Some((start, end)) => number(start).zip(number(end)),
        None => number(text).and_then(|seed| Some((seed, seed.checked_add(1)?))),
    };
    let range = range.map(|(start, end)| start..end).filter(|range| !range.is_empty());
    range.unwrap_or_else(|| {
        panic!("BRUIT_SEED is `{text}`, but must be a seed such as 17, or a range such as 0..1000")
    })
}

/// The failure of a run that a panic has ended. The place of the panic is left out if it is not the application's.
fn violation_of_panic(text: &str, now: Time) -> Violation {
    match text.split_once(": ").filter(|(_, text)| text.contains(RESTLESS)) {
        Some((_, text)) => Violation::new("time advances", now, text),
        None => Violation::new("panic", now, text),
    }
}

/// The lowest seed that fails. All cores look for it, and the result does not depend on their number.
pub(super) fn first_failure<A: App>(test: &Test<A>, seeds: Range<u64>) -> Option<u64> {
    let (next, lowest) = (AtomicU64::new(seeds.start), AtomicU64::new(u64::MAX));
    let work = || {
        panics::quietly(|| {
            loop {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= seeds.end || seed > lowest.load(Ordering::Relaxed) {
                    return;
                }
                if test.run_plan(&test.plan(seed), Vec::new()).is_some() {
                    lowest.fetch_min(seed, Ordering::Relaxed);
                }
            }
        });
    };
    let threads = available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(work)));
    Some(lowest.into_inner()).filter(|seed| *seed < u64::MAX)
}

impl<A: App> Test<A> {
    pub(super) fn plan(&self, seed: u64) -> Plan {
        let mut plan = app::draw(seed, &self.nodes, &self.faults, self.workload.is_some());
        plan.broadcast = self.config.broadcast.clone();
        if self.is_stressed {
            app::stress(&mut plan, &self.config, self.faults.contains(&crate::faults::Kind::Pauses));
        }

        for node in (0..plan.nodes).map(Index) {
            if self.link_kbit > 0 {
                let op = Op::LinkRate { node, kbit: self.link_kbit, queue_bytes: QUEUE_BYTES };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
            if !self.event_cost.is_zero() {
                let op = Op::EventCost { node, cost: self.event_cost };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
        }
        plan
    }

    /// One of the first seeds whose runs differ.
    pub(super) fn first_that_changes(&self, seeds: Range<u64>) -> Option<u64> {
        let trace = |seed| self.run_traced(&self.plan(seed), Vec::new()).0;
        panics::quietly(|| seeds.take(REPEATED_SEEDS).find(|seed| trace(*seed) != trace(*seed)))
    }

    /// Runs a plan. `None` if everything that is demanded is true.
    pub(super) fn run_plan(
        &self,
        plan: &Plan,
        more: Vec<Box<dyn Check<Cluster<Hosted<A>>>>>,
    ) -> Option<Failed> {
        self.run_traced(plan, more).1
    }

    /// The same, with a number that is equal for two runs in which the same happens.
    pub(super) fn run_traced(
        &self,
        plan: &Plan,
        more: Vec<Box<dyn Check<Cluster<Hosted<A>>>>>,
    ) -> (u64, Option<Failed>) {
        let (new, mut config, workload) = (self.new.clone(), self.config.clone(), self.workload.clone());
        plan.settings.iter().for_each(|setting| setting.apply(&mut config));
        let voters = self.voters.min(plan.nodes);
        if voters > 0 {
            config.election.mode = ElectionMode::Lease;
        }
        let durable_voters = if self.has_config { 0 } else { u64::from(voters) };
        let extended = self.extended.clone();
        let mut sim = Sim::new(plan.seed, move |boot| {
            let mut config = config.clone();
            config.election.durable |= boot.id.0 <= durable_voters;
            let node = Node::new_extended(boot, config, extended.clone(), Time::ZERO)
                .expect("the configuration was validated");
            Hosted::new(new(), node).with(workload.clone())
        });
        (sim.voters, sim.is_new_cluster) = (voters, voters > 0);
        sim.list_losses();
        more.into_iter().for_each(|check| sim.check(check));
        let healing = Healing::default();
        self.checks.iter().for_each(|new| sim.check(new(&healing)));
        let result = panics::catch(|| self.phases(&mut sim, plan, &healing));
        let result = result.unwrap_or_else(|text| Err(violation_of_panic(&text, sim.now())));
        let failed = result.err().map(|violation| Failed { violation, lost: sim.losses() });
        let notes = sim.cluster().notes().iter().map(|note| of_bytes(note.text.as_bytes()));
        (notes.fold(sim.trace().value(), mix), failed)
    }

    fn phases(&self, sim: &mut Sim<Hosted<A>>, plan: &Plan, healing: &Healing) -> Result<(), Violation> {
        trial::begin(sim, plan)?;
        sim.run_for(plan.safety)?;
        plan.healing().into_iter().try_for_each(|op| sim.apply(op))?;
        healing.at.set(Some(sim.now()));
        let end = sim.now() + self.within;
        let holds = |cluster: &Cluster<Hosted<A>>| self.finally.iter().all(|(_, holds)| holds(cluster));
        loop {
            let left = end.since(sim.now());
            if sim.run_until(left, holds)?.is_none() {
                return Err(self.missing(sim));
            }
            sim.run_for(STAYS)?;
            if holds(sim.cluster()) {
                break;
            }
        }
        // Each demand with a bound of its own objects when its time is over.
        while healing.awaited.get() > 0 {
            sim.run_for(STAYS)?;
        }
        sim.conclude()
    }

    /// The violation of the first demand that did not become true.
    fn missing(&self, sim: &Sim<Hosted<A>>) -> Violation {
        let missing = self.finally.iter().find(|(_, holds)| !holds(sim.cluster()));
        // None is missing now if something is true only from time to time.
        let missing = missing.or_else(|| self.finally.last());
        let name = missing.map_or("finally", |(name, _)| *name);
        let within = crate::span::print(self.within);
        Violation::new(name, sim.now(), format!("still false {within} after all faults healed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_that_changes_is_noticed_also_if_it_passes() {
        #[derive(Debug)]
        struct Counts(&'static AtomicU64, u64);
        impl App for Counts {
            fn start(&mut self, cx: &mut crate::Context<'_>) {
                cx.note(self.0.fetch_add(self.1, Ordering::Relaxed).to_string());
            }
        }
        static RUNS: AtomicU64 = AtomicU64::new(0);
        let changes = |step| crate::check(move || Counts(&RUNS, step)).nodes(1..=1).first_that_changes(5..9);
        assert_eq!([changes(0), changes(1)], [None, Some(5)]);
    }

    #[test]
    fn the_environment_names_a_seed_or_a_range() {
        assert_eq!((seeds("17"), seeds("3..5")), (17..18, 3..5));
        for text in ["", "x", "5..5", "..3"] {
            assert!(panics::quietly(|| panics::catch(|| seeds(text))).is_err(), "{text}");
        }
    }
}
