//! HTML reports that show each member's view over time, its locks and shards, the faults, and any failed
//! check.
//!
//! A [`Report`] is a check that never fails. Add a clone of the report to the simulation before the other
//! checks, so that the report also records the event on which another check fails:
//!
//! ```
//! use std::time::Duration;
//! use bruit_core::{Config, Node, Time};
//! use bruit_test::Sim;
//! use bruit_test::report::{About, Report};
//!
//! let config = Config::lan("report");
//! let mut sim =
//!     Sim::new(7, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("a preset is valid"));
//! let report = Report::new();
//! sim.check(report.clone());
//! sim.spawn_many(3)?;
//! let result = sim.run_for(Duration::from_secs(5));
//! let about = About::new("Three members join", sim.now()).violation(result.as_ref().err());
//! let page = report.page(&about);
//! assert!(page.starts_with("<!doctype html>"));
//! # Ok::<(), bruit_test::Violation>(())
//! ```
//!
//! [`Report::write`] writes the page to a file. The page is self-contained and works offline.
//!
//! A report shows up to 1,000 members and the last 120,000 datagrams, and stays below 10 MB. For up to 60
//! members, it also explains the cause of a failure.

mod columns;
mod datagrams;
mod events;
mod faults;
mod heat_map;
mod holders;
mod leases;
pub(crate) mod opinions;
mod page;
pub(crate) mod promises;
mod reach;
mod registers;
#[doc(hidden)]
pub mod svg;
#[cfg(test)]
mod tests;
mod views;

use core::cell::RefCell;
use core::fmt;
use std::io;
use std::path::Path;
use std::rc::Rc;

use bruit_core::Time;

use crate::explain::Story;
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Process;
use datagrams::Datagrams;
use events::Events;
use faults::Faults;
use holders::Holders;
use leases::Leases;
use opinions::Opinions;
use reach::Reach;
use registers::Registers;
pub use views::Views;

/// The maximum number of members in a report.
pub const MEMBERS_MAX: usize = 1_000;

/// A recording of one run, which can be rendered as an HTML report. Clones share the recording.
#[derive(Clone, Default)]
pub struct Report(Rc<RefCell<Recording>>);

/// The data recorded so far.
#[derive(Default)]
struct Recording {
    names: Vec<String>,
    /// The processes that reuse the id of an earlier process.
    duplicates: Vec<u32>,
    views: Views,
    opinions: Opinions,
    datagrams: Datagrams,
    events: Events,
    faults: Faults,
    leases: Leases,
    holders: Holders,
    registers: Registers,
    reach: Reach,
    /// The causal history that explains a failure.
    /// It is recorded only for runs with at most [`EXPLAINED_PROCESSES_MAX`] processes.
    story: Story,
}

/// The maximum number of processes for which a report explains a failure. With more, the explanation would be
/// long and slow to record.
const EXPLAINED_PROCESSES_MAX: usize = 60;

/// The summary of a run, which is shown at the top of a report.
#[derive(Clone, Debug)]
pub struct About {
    title: String,
    end: Time,
    again: Option<String>,
    violation: Option<Violation>,
    judged: Vec<(&'static str, u64)>,
    /// The name and the final state of each application.
    pub(crate) apps: Vec<(String, String)>,
}

impl About {
    /// Creates a summary from the title and the end time of a run. The summary has no violation by default.
    #[must_use]
    pub fn new(title: impl Into<String>, end: Time) -> Self {
        Self { title: title.into(), end, again: None, violation: None, judged: Vec::new(), apps: Vec::new() }
    }

    /// Sets the command that reproduces the run.
    #[must_use]
    pub fn again(self, command: impl Into<String>) -> Self {
        Self { again: Some(command.into()), ..self }
    }

    /// Sets the violation, if a check failed.
    #[must_use]
    pub fn violation(self, violation: Option<&Violation>) -> Self {
        Self { violation: violation.cloned(), ..self }
    }

    /// Sets the checks of the run, each with the number of cases that it evaluated.
    #[must_use]
    pub fn judged(self, checks: &[(&'static str, u64)]) -> Self {
        Self { judged: checks.to_vec(), ..self }
    }
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Report").field("members", &self.0.borrow().names.len()).finish_non_exhaustive()
    }
}

impl Report {
    /// Creates an empty recording.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Renders the report as an HTML page of less than 10 MB. If the run has too much traffic, the page
    /// contains only the last part of the traffic, and says that it is truncated.
    #[must_use]
    pub fn page(&self, about: &About) -> String {
        page::page(&self.0.borrow(), about)
    }

    /// Writes the page to a file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write(&self, path: impl AsRef<Path>, about: &About) -> io::Result<()> {
        std::fs::write(path, self.page(about))
    }
}

impl<P: Process> Check<Cluster<P>> for Report {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let recording = &mut *self.0.borrow_mut();
        for index in (recording.names.len()..cluster.len()).map(crate::Index::new) {
            recording.names.push(cluster.name(index).to_owned());
            if cluster.find(cluster.id(index)) != Some(index) {
                recording.duplicates.push(index.0);
            }
        }

        recording.views.observe(happening, cluster)?;
        recording.opinions.observe(happening, cluster);
        recording.datagrams.observe(happening, cluster);
        recording.events.observe(happening, cluster.now());
        recording.faults.observe(happening, cluster.now());
        recording.leases.observe(happening, cluster);
        recording.holders.observe(happening, cluster);
        recording.registers.observe(happening, cluster.now());
        recording.reach.observe(happening, cluster);
        if cluster.len() <= EXPLAINED_PROCESSES_MAX {
            recording.story.observe(happening, cluster)?;
        }
        Ok(())
    }
}
