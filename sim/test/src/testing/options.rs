//! The options and properties that all application tests have.

use core::marker::PhantomData;
use core::ops::{Range, RangeInclusive};
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use super::extra_run::ExtraRun;
use super::properties::{Always, Condition, Healing, Typed, Whenever, without_message};
use crate::faults::Kind;
use crate::kernel::{Check, Cluster, Happening};
use crate::process::{Process, Untyped};

/// Creates a check for each run.
type NewCheck = Arc<dyn Fn(&Healing) -> Box<dyn Check<Cluster<Untyped>>> + Send + Sync>;

/// Creates a liveness condition, given the state of the cluster when all faults heal.
type NewCondition = Arc<dyn Fn(&Cluster<Untyped>) -> Condition + Send + Sync>;

/// The kind of a liveness property.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Liveness {
    Finally,
    Progress,
}

/// Returns a property's name with the lifetime that a violation needs. Each distinct name is leaked once.
pub(crate) fn intern(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    let interned = names.get(name).copied().unwrap_or_else(|| name.to_owned().leak());
    names.insert(interned);
    interned
}

pub(crate) struct Options {
    pub(crate) nodes: RangeInclusive<u32>,
    pub(crate) seeds: Range<u64>,
    pub(crate) faults: Vec<Kind>,
    /// Whether churn precedes the faults.
    pub(crate) is_aged: bool,
    /// Whether some runs keep an initial member down.
    pub(crate) loses_member: bool,
    pub(crate) has_aimed_runs: bool,
    pub(crate) extra_runs: Vec<ExtraRun>,
    /// The kinds of fault that the test has disabled, and that no extra run may add.
    pub(super) refused_faults: Vec<Kind>,
    /// The time before the first fault. If `None`, it is derived from the configuration of the nodes.
    pub(crate) warm_up: Option<Duration>,
    pub(crate) within: Duration,
    /// The real time for shrinking. If `None`, the limit is an amount of simulated work.
    pub(crate) shrink_limit: Option<Duration>,
    /// The real time after which no further run starts.
    pub(crate) budget: Duration,
    pub(super) checks: Vec<NewCheck>,
    pub(super) finally: Vec<(&'static str, Liveness, NewCondition)>,
}

impl Clone for Options {
    fn clone(&self) -> Self {
        Self {
            nodes: self.nodes.clone(),
            seeds: self.seeds.clone(),
            faults: self.faults.clone(),
            extra_runs: self.extra_runs.clone(),
            refused_faults: self.refused_faults.clone(),
            checks: self.checks.clone(),
            finally: self.finally.clone(),
            ..*self
        }
    }
}

impl Options {
    pub(crate) fn new(faults: Vec<Kind>, warm_up: Option<Duration>) -> Self {
        Self {
            nodes: 3..=5,
            seeds: 0..100,
            faults,
            is_aged: false,
            loses_member: false,
            has_aimed_runs: true,
            extra_runs: ExtraRun::ALL.to_vec(),
            refused_faults: Vec::new(),
            warm_up,
            within: Duration::from_secs(60),
            shrink_limit: None,
            budget: Duration::MAX,
            checks: Vec::new(),
            finally: Vec::new(),
        }
    }

    pub(crate) fn set_nodes(&mut self, nodes: RangeInclusive<u32>) {
        assert!(!nodes.is_empty() && *nodes.start() > 0, "a cluster needs at least one member: {nodes:?}");
        self.nodes = nodes;
    }

    pub(crate) fn set_seeds(&mut self, seeds: Range<u64>) {
        assert!(!seeds.is_empty(), "the seed range {seeds:?} is empty");
        self.seeds = seeds;
    }

    pub(crate) fn set_faults(&mut self, faults: impl IntoIterator<Item = Kind>) {
        self.faults = faults.into_iter().collect();
        self.extra_runs.retain(|run| matches!(run, ExtraRun::CrashInRecovery | ExtraRun::ManyRequests));
    }

    pub(crate) fn remove_fault(&mut self, fault: Kind) {
        self.faults.retain(|kind| *kind != fault);
        self.refused_faults.push(fault);
    }

    /// The properties of an aged test may rely on its churn, whose members an addition would confuse.
    pub(super) fn has_extra_runs(&self, run: ExtraRun) -> bool {
        self.has_aimed_runs && !self.is_aged && self.extra_runs.contains(&run)
    }

    pub(crate) fn add_faults(&mut self, faults: &[Kind]) {
        self.faults.retain(|kind| !faults.contains(kind));
        self.faults.extend(faults);
    }

    /// Returns a message that names the requested kinds of fault that are not in `supported`.
    pub(crate) fn unsupported_faults(&self, supported: &[Kind]) -> Option<String> {
        let unsupported: Vec<&Kind> = self.faults.iter().filter(|kind| !supported.contains(kind)).collect();
        (!unsupported.is_empty())
            .then(|| format!("this test cannot inject the faults {unsupported:?}; choose from {supported:?}"))
    }

    pub(crate) fn add_check<P: Process, C: Check<Cluster<P>> + 'static>(
        &mut self,
        new: impl Fn() -> C + Send + Sync + 'static,
    ) {
        self.checks.push(Arc::new(move |_| Box::new(Typed(new(), PhantomData))));
    }

    pub(crate) fn add_always(&mut self, name: &'static str, holds: Condition) {
        self.checks.push(Arc::new(move |_| Box::new(Always { name, holds: Arc::clone(&holds) })));
    }

    pub(crate) fn add_whenever<W: 'static>(
        &mut self,
        name: &'static str,
        within: Duration,
        event: impl Fn(&Happening<'_>, &Cluster<Untyped>) -> Option<W> + Send + Sync + 'static,
        holds: impl Fn(&W, &Cluster<Untyped>) -> bool + Send + Sync + 'static,
    ) {
        let event = Arc::new(event);
        let holds = Arc::new(holds);
        self.checks.push(Arc::new(move |healing| {
            let event = Arc::clone(&event);
            let holds = Arc::clone(&holds);
            Box::new(Whenever { name, within, event, holds, healing: healing.clone(), awaited: Vec::new() })
        }));
    }

    pub(crate) fn add_finally(&mut self, name: &'static str, holds: Condition) {
        self.finally.push((name, Liveness::Finally, Arc::new(move |_| Arc::clone(&holds))));
    }

    pub(crate) fn add_progress(
        &mut self,
        name: &'static str,
        count: impl Fn(&Cluster<Untyped>) -> u64 + Send + Sync + 'static,
    ) {
        let count = Arc::new(count);
        let new = move |healed: &Cluster<Untyped>| -> Condition {
            let before = count(healed);
            let count = Arc::clone(&count);
            Arc::new(move |cluster| without_message(count(cluster) > before))
        };
        self.finally.push((name, Liveness::Progress, Arc::new(new)));
    }
}
