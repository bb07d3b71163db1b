//! The failure of a test: what its text tells.

use core::any::type_name;
use core::fmt;
use std::path::PathBuf;

use super::ends::Ends;
use super::{App, Test};
use crate::checks::timeline::Line;
use crate::explain::{self, Story};
use crate::faults::Plan;
use crate::kernel::Violation;
use crate::report::{About, Report};
use crate::shrink::{Deadline, Search, Shrunk};

/// The check that an application breaks that does not do the same in two runs.
const CHANGES: &str = "the same again";
/// So often is a run repeated that fails, to see whether it is always the same.
const REPEATED: u32 = 4;

/// The failure of a test.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The seed that fails.
    pub seed: u64,
    /// The violation in the smallest failing run.
    pub violation: Violation,
    /// The smallest plan that still fails.
    pub shrunk: Shrunk<Plan>,
    /// The events that led to the violation.
    pub story: Vec<Line>,
    /// The process name and final state of each application that is still running.
    pub apps: Vec<(String, String)>,
    /// The path of the HTML report of the smallest run, or `None` if it could not be written.
    pub report: Option<PathBuf>,
    /// The name of the test for `cargo test`, or an empty string if it is unknown.
    pub test: String,
}

impl<A: App> Test<A> {
    /// Shrinks the run of a seed that fails, and tells what happens in it.
    pub(super) fn explain(&self, seed: u64) -> Failure {
        let plan = self.plan(seed);
        let shrunk = if self.is_repeatable(&plan) { self.shrink(plan.clone()) } else { None };
        let Some(shrunk) = shrunk else { return Failure::of_changing_app::<A>(seed, plan) };
        let (story, report) = (Story::default(), Report::new());
        let ends = Ends::default();
        crate::base::panics::quietly(|| {
            self.run_plan(
                &shrunk.smallest,
                vec![Box::new(story.clone()), Box::new(report.clone()), Box::new(ends.clone())],
            )
        });
        let (violation, test) = (shrunk.violation.clone(), name());
        let title = format!("{test}: {}", violation.check);
        let about = About::new(title, violation.at).again(again(seed, &test)).violation(Some(&violation));
        let report = page(&test, seed).filter(|path| report.write(path, &about).is_ok());
        let mut story = story.tell(&violation);
        let last = story.len() - 1;
        story.splice(last..last, ends.stale(violation.at));
        Failure { seed, story, apps: ends.apps(), violation, shrunk, report, test }
    }
}

impl<A: App> Test<A> {
    /// Whether the application does the same in each run of a plan.
    fn is_repeatable(&self, plan: &Plan) -> bool {
        let run = || {
            let (trace, failed) = self.run_traced(plan, Vec::new());
            (trace, failed.map(|failed| failed.violation))
        };
        crate::base::panics::quietly(|| {
            let first = run();
            first.1.is_some() && (0..REPEATED).all(|_| run() == first)
        })
    }

    fn shrink(&self, plan: Plan) -> Option<Shrunk<Plan>> {
        Search::run(plan, self.shrinks_for, &mut |_| {}, &mut |plan, until| {
            let failed = self.run_plan(plan, vec![Box::new(Deadline(until))])?;
            (failed.violation.check != crate::shrink::DEADLINE).then_some(failed)
        })
    }
}

impl Failure {
    /// The failure of an application that does not do the same in two runs of one seed, so that no story would be true.
    fn of_changing_app<A>(seed: u64, plan: Plan) -> Self {
        let violation = Violation::new(CHANGES, bruit_core::Time::ZERO, changes::<A>());
        let size = crate::shrink::size(&plan, &violation);
        let shrunk = Shrunk {
            smallest: plan,
            violation: violation.clone(),
            before: size,
            after: size,
            runs: REPEATED,
            complete: false,
        };
        Self { seed, violation, shrunk, story: Vec::new(), apps: Vec::new(), report: None, test: name() }
    }
}

/// What is told of an application that does not do the same in two runs of a seed.
pub(super) fn changes<A>() -> String {
    format!(
        "{} is not deterministic: two runs of this seed differ. Look for HashMap iteration order, the \
         wall clock, threads, or random numbers that do not come from `Context::random`",
        type_name::<A>()
    )
}

/// The command that runs a seed again.
fn again(seed: u64, test: &str) -> String {
    format!("BRUIT_SEED={seed} cargo test {test}").trim_end().to_owned()
}

/// The file of a report: in the folder `bruit-reports` beside what cargo has built.
fn page(test: &str, seed: u64) -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let built = program.ancestors().find(|folder| folder.ends_with("deps"))?.parent()?;
    let folder = built.join("bruit-reports");
    std::fs::create_dir_all(&folder).ok()?;
    let name: String = test.chars().map(|c| if c.is_alphanumeric() || c == '_' { c } else { '-' }).collect();
    let name = if name.is_empty() { "test" } else { &name };
    Some(folder.join(format!("{name}-{seed}.html")))
}

/// The name of the running test: the test harness names its threads after them.
fn name() -> String {
    let thread = std::thread::current();
    thread.name().filter(|name| *name != "main").unwrap_or_default().to_owned()
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, violation, shrunk, story, apps, report, test } = self;
        writeln!(f, "seed {seed} fails: {}", violation.check)?;
        writeln!(f, "  {}\n", violation.text)?;
        if violation.check == CHANGES {
            return write!(f, "Run this seed again: {}", again(*seed, test));
        }
        writeln!(f, "The smallest run that fails: {}", shrunk.after)?;
        writeln!(f, "             the whole run: {}\n", shrunk.before)?;
        f.write_str(&explain::print(story))?;
        if !apps.is_empty() {
            writeln!(f, "\nApplication state at the failure:")?;
            apps.iter().try_for_each(|(name, app)| writeln!(f, "  {name}: {app}"))?;
        }
        if let Some(report) = report {
            let here = std::env::current_dir().unwrap_or_default();
            writeln!(f, "\nHTML report: {}", report.strip_prefix(here).unwrap_or(report).display())?;
        }
        write!(f, "\nRun this seed again: {}", again(*seed, test))
    }
}
