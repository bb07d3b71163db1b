//! Testing an application: [`check`] runs clusters of it under faults that are drawn from seeds.
//!
//! ```
//! use bruit_core::Notice;
//! use bruit_sim::{App, Context};
//!
//! /// Counts the votes that it hears of.
//! #[derive(Debug, Default)]
//! struct Voter {
//!     votes: u32,
//! }
//!
//! impl App for Voter {
//!     fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
//!         self.votes += u32::from(matches!(notice, Notice::Delivered { .. }));
//!     }
//! }
//!
//! bruit_sim::check(Voter::default)
//!     .seeds(0..5)
//!     .without(bruit_sim::faults::Kind::Crashes) // a vote is kept in memory alone
//!     .workload(|_, cx| {
//!         if cx.broadcast("vote", "yes").is_ok() {
//!             cx.note("voted");
//!         }
//!     })
//!     .finally("all votes are counted by all", |cluster| {
//!         cluster.apps().all(|voter| voter.votes as usize == cluster.notes().len())
//!     })
//!     .run();
//! ```

mod app;
mod ends;
mod failure;
mod hosted;
mod run;
mod voters;
mod watch;

use core::fmt;
use core::ops::{Range, RangeInclusive};
use core::time::Duration;
use std::io::Write as _;
use std::sync::Arc;

use bruit_core::{Config, Time};

use crate::faults::Kind;
use crate::kernel::{Check, Cluster, Happening};

pub use app::{App, Context};
pub use failure::Failure;
pub use hosted::Hosted;
use hosted::Workload;
use watch::{Always, Whenever};

/// The faults of a test, unless it names others: those that every distributed application meets.
pub const FAULTS: &[Kind] = &[
    Kind::Loss,
    Kind::Bursts,
    Kind::Duplicates,
    Kind::Reordering,
    Kind::Split,
    Kind::Isolation,
    Kind::OneWay,
    Kind::Bridge,
    Kind::Flapping,
    Kind::Gray,
    Kind::Crashes,
    Kind::Pauses,
    Kind::Clocks,
    Kind::LateTicks,
];

/// Tests an application that `new` makes at each start of a process. [`Test::run`] runs the test.
///
/// Each seed gives another cluster, other faults and other requests. At the end of a run everything is healed, and crashed
/// processes start again.
#[must_use = "a test does nothing until `run`"]
pub fn check<A: App>(new: impl Fn() -> A + Send + Sync + 'static) -> Test<A> {
    Test {
        new: Arc::new(new),
        nodes: 3..=5,
        seeds: 0..100,
        config: Config::lan("test"),
        voters: 0,
        is_stressed: false,
        faults: FAULTS.to_vec(),
        within: Duration::from_secs(60),
        shrinks_for: Duration::from_secs(30),
        workload: None,
        checks: Vec::new(),
        finally: Vec::new(),
    }
}

/// A check of the user, which is made anew for each run.
type NewCheck<A> = Arc<dyn Fn(&watch::Healing) -> Box<dyn Check<Cluster<Hosted<A>>>> + Send + Sync>;
type Condition<A> = Arc<dyn Fn(&Cluster<Hosted<A>>) -> bool + Send + Sync>;

/// A test of an application; see [`check`].
#[must_use = "a test does nothing until `run`"]
pub struct Test<A> {
    new: Arc<dyn Fn() -> A + Send + Sync>,
    nodes: RangeInclusive<u32>,
    seeds: Range<u64>,
    config: Config,
    voters: u32,
    is_stressed: bool,
    faults: Vec<Kind>,
    within: Duration,
    shrinks_for: Duration,
    workload: Option<Workload<A>>,
    checks: Vec<NewCheck<A>>,
    finally: Vec<(&'static str, Condition<A>)>,
}

impl<A> Clone for Test<A> {
    fn clone(&self) -> Self {
        Self {
            new: Arc::clone(&self.new),
            nodes: self.nodes.clone(),
            seeds: self.seeds.clone(),
            config: self.config.clone(),
            voters: self.voters,
            is_stressed: self.is_stressed,
            faults: self.faults.clone(),
            within: self.within,
            shrinks_for: self.shrinks_for,
            workload: self.workload.clone(),
            checks: self.checks.clone(),
            finally: self.finally.clone(),
        }
    }
}

impl<A> fmt::Debug for Test<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Test").field("nodes", &self.nodes).field("seeds", &self.seeds).finish_non_exhaustive()
    }
}

impl<A: App> Test<A> {
    /// Sets the size of the cluster; 3 to 5 members by default.
    ///
    /// # Panics
    /// The range is empty or begins with 0.
    pub fn nodes(mut self, nodes: RangeInclusive<u32>) -> Self {
        assert!(!nodes.is_empty() && *nodes.start() > 0, "a cluster has at least one member: {nodes:?}");
        self.nodes = nodes;
        self
    }

    /// Sets the seeds; 0 to 99 by default. The variable `BRUIT_SEED` of the environment replaces them.
    ///
    /// # Panics
    /// There are none.
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        assert!(!seeds.is_empty(), "there is no seed in {seeds:?}");
        self.seeds = seeds;
        self
    }

    /// Sets the configuration of the nodes; [`Config::lan`] by default.
    ///
    /// # Panics
    /// It is invalid.
    pub fn config(mut self, config: Config) -> Self {
        config.validate().unwrap_or_else(|error| panic!("the configuration is invalid: {error}"));
        self.config = config;
        self
    }

    /// Lets so many members from `n1` on vote, or all of a smaller cluster. They grant leases and locks, as with `voters` of the drivers.
    pub fn voters(mut self, count: u32) -> Self {
        self.voters = count;
        self
    }

    /// Adds the conditions of a cluster that has run for a long time: full caches and long pauses.
    ///
    /// Half of the runs start with a broadcast cache of 256 KiB, which messages that the application does not
    /// receive fill in the first seconds. If [`Kind::Pauses`] is enabled, half of the runs also pause the leader
    /// (or `n1`) for up to six leases, which outlasts its lease, its locks and the failure detector.
    pub const fn stress(mut self) -> Self {
        self.is_stressed = true;
        self
    }

    /// Sets the kinds of fault that may happen; [`FAULTS`] by default. Each run has some of them.
    pub fn faults(mut self, faults: impl IntoIterator<Item = Kind>) -> Self {
        self.faults = faults.into_iter().collect();
        self
    }

    /// Removes one kind of fault.
    pub fn without(mut self, fault: Kind) -> Self {
        self.faults.retain(|kind| *kind != fault);
        self
    }

    /// Sets what clients ask of the application while faults happen. It is called some times in each run, each time for a
    /// random member that runs.
    pub fn workload(mut self, request: impl Fn(&mut A, &mut Context<'_>) + Send + Sync + 'static) -> Self {
        self.workload = Some(Arc::new(request));
        self
    }

    /// Demands that something is true after everything that happens.
    pub fn always(
        self,
        name: &'static str,
        holds: impl Fn(&Cluster<Hosted<A>>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let holds: Condition<A> = Arc::new(holds);
        self.add(move |_| Box::new(Always { name, holds: Arc::clone(&holds) }))
    }

    /// Demands that something becomes true in time after something else has happened: `event` returns what is awaited,
    /// and `holds` says whether that is true. While faults are at work the time does not run.
    pub fn whenever<W: 'static>(
        self,
        name: &'static str,
        within: Duration,
        event: impl Fn(&Happening<'_>, &Cluster<Hosted<A>>) -> Option<W> + Send + Sync + 'static,
        holds: impl Fn(&W, &Cluster<Hosted<A>>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let (event, holds) = (Arc::new(event), Arc::new(holds));
        self.add(move |healing| {
            let (event, holds) = (Arc::clone(&event), Arc::clone(&holds));
            Box::new(Whenever { name, within, event, holds, healing: healing.clone(), awaited: Vec::new() })
        })
    }

    /// Adds a [`Check`], which observes everything that happens. `new` makes it anew for each run.
    pub fn check<C: Check<Cluster<Hosted<A>>> + 'static>(
        self,
        new: impl Fn() -> C + Send + Sync + 'static,
    ) -> Self {
        self.add(move |_| Box::new(new()))
    }

    /// Demands that something becomes true, and stays so, after everything has healed. [`within`](Self::within) sets the time for it.
    pub fn finally(
        mut self,
        name: &'static str,
        holds: impl Fn(&Cluster<Hosted<A>>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.finally.push((name, Arc::new(holds)));
        self
    }

    /// Sets the time from healing until what [`finally`](Self::finally) demands; 60 s by default.
    pub fn within(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }

    /// Sets the time that a failure is shrunk for; at most 30 s by default.
    pub fn shrink_for(mut self, limit: Duration) -> Self {
        self.shrinks_for = limit;
        self
    }

    fn add(
        mut self,
        new: impl Fn(&watch::Healing) -> Box<dyn Check<Cluster<Hosted<A>>>> + Send + Sync + 'static,
    ) -> Self {
        self.checks.push(Arc::new(new));
        self
    }

    /// Runs the test with all its seeds, on all cores.
    ///
    /// # Panics
    /// A seed fails. The text has the smallest run that still fails, and the command that runs the seed again.
    #[track_caller]
    pub fn run(self) {
        if let Err(failure) = self.try_run() {
            panic!("{failure}");
        }
    }

    /// The same, for a test that expects a failure.
    ///
    /// # Errors
    /// A seed fails. It is always the lowest one, whatever the number of cores.
    ///
    /// # Panics
    /// `BRUIT_SEED` is set and is neither a seed nor a range of seeds.
    pub fn try_run(&self) -> Result<(), Box<Failure>> {
        let asked = std::env::var("BRUIT_SEED").ok();
        let seeds = asked.map_or_else(|| self.seeds.clone(), |text| run::seeds(&text));
        if let Some(seed) = run::first_failure(self, seeds.clone()) {
            return Err(Box::new(self.explain(seed)));
        }
        if let Some(seed) = self.first_that_changes(seeds) {
            // Not by `eprintln!`, which the test harness hides for a test that passes.
            let _ = writeln!(std::io::stderr(), "warning: seed {seed}: {}", failure::changes::<A>());
        }
        Ok(())
    }
}

/// Where the time of [`Test::whenever`] begins: when everything has healed.
fn since_healing(healed: Option<Time>, event: Time) -> Option<Time> {
    healed.map(|healed| healed.max(event))
}
