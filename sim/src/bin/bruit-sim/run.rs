//! `run`: runs one scenario, or the fault plan of one seed.

use core::cell::RefCell;
use core::time::Duration;
use std::io::Write;
use std::path::PathBuf;
use std::rc::Rc;

use bruit_core::{Node, Time};
use bruit_sim::checks::timeline::{Detail, Line, Timeline};
use bruit_sim::faults::trial::{self, Outcome, Verdict};
use bruit_sim::faults::{Generator, Plan};
use bruit_sim::playground::Run;
use bruit_sim::report::Views;
use bruit_sim::scenario::{self, Rejections, Scenario};
use bruit_sim::{Check, Cluster, checks};

use super::output::{OutputFile, ReportFile};
use super::{Exit, Failure};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// A scenario file, a plan file (.json),
    /// the name of a built-in scenario, or the URL of a run from docs/playground.html, in
    /// quotes (default: the fault plan of the seed)
    scenario: Option<PathBuf>,
    /// The seed (default: the scenario's seed, or 1)
    #[arg(long)]
    seed: Option<u64>,
    /// The plan generator: mixed, small, restarts, procedures, age, layers, basic, wide, elections, generations,
    /// topology, store or locks
    #[arg(long, default_value_t, conflicts_with = "scenario")]
    plans: Generator,
    /// Number of initial members (default: as in the scenario)
    #[arg(long, requires = "scenario")]
    nodes: Option<u32>,
    /// Skip the built-in checks, and evaluate only the scenario's expectations. In a large cluster, the
    /// checks take most of the run time
    #[arg(long, requires = "scenario")]
    no_checks: bool,
    /// Print one JSON object per line instead of text
    #[arg(long)]
    json: bool,
    /// Write an SVG image to this file. It shows how many members each member sees over time
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Write an HTML report to this file: each member's view over time, the faults, and any failed check
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Print more: -v all notices, -vv all datagrams
    #[arg(short, long, action = clap::ArgAction::Count)]
    verbose: u8,
}

pub(super) fn run(arguments: &Arguments, out: &mut impl Write) -> Result<Exit, Failure> {
    let detail = match arguments.verbose {
        0 => Detail::Verdicts,
        1 => Detail::Notices,
        _ => Detail::Datagrams,
    };
    let (subject, seed) = Subject::read(arguments)?;

    let mut lines = Lines::default();
    if let Subject::Scenario(scenario) = &subject {
        lines.rejections = Rejections::for_scenario(scenario);
    }
    let svg_file = arguments.svg.as_deref().map(OutputFile::open).transpose()?;
    let views = Views::default();
    let page =
        arguments.report.as_deref().map(|path| ReportFile::open(path, subject.members())).transpose()?;
    let mut observers = lines.observers(detail);
    observers.extend(page.as_ref().map(ReportFile::observer));
    if svg_file.is_some() {
        observers.push(Box::new(views.clone()));
    }

    if !arguments.json {
        subject.describe(seed, out)?;
    }
    let outcome = subject.run(seed, observers);
    if arguments.json {
        lines.print_json(out)?;
        writeln!(out, "{}", serde_json::json!({ "summary": outcome.summary(seed) }))?;
    } else {
        lines.print(out)?;
        writeln!(out)?;
        describe_outcome(&outcome, out)?;
        subject.print_playground_hash(&outcome, out)?;
    }

    let title = subject.title();
    if let Some(svg_file) = svg_file {
        let note = format!("bruit-sim, seed {seed}");
        svg_file.write(&views.picture(&title, &note, Time::ZERO + outcome.simulated))?;
    }
    if let Some(page) = page {
        page.write(&title, &rerun_command(arguments, seed), &outcome)?;
    }
    Ok(exit(&outcome))
}

/// The input of the `run` command.
enum Subject {
    Scenario(Box<Scenario>),
    Plan(Box<Plan>),
    /// A run that was built in the playground, and the time shown on the page.
    Playground(Box<Plan>, Duration),
}

impl Subject {
    /// Loads the scenario or generates the plan, and selects the seed.
    fn read(arguments: &Arguments) -> Result<(Self, u64), Failure> {
        let Some(path) = &arguments.scenario else {
            let seed = arguments.seed.unwrap_or(1);
            return Ok((Self::Plan(Box::new(arguments.plans.plan(seed))), seed));
        };

        if let Some(text) = path.to_str().filter(|text| text.contains('=') && !path.exists()) {
            if arguments.no_checks {
                return Err(Failure::Usage(
                    "--no-checks is for a scenario, not for a playground URL".to_owned(),
                ));
            }

            let mut run: Run = text.parse().map_err(Failure::Usage)?;
            run.seed = arguments.seed.unwrap_or(run.seed);
            run.nodes = arguments.nodes.unwrap_or(run.nodes);
            run.validate().map_err(Failure::Usage)?;
            let plan = run.plan();
            let shown_at = run.until.unwrap_or(plan.safety);
            return Ok((Self::Playground(Box::new(plan), shown_at), run.seed));
        }

        if path.extension().is_some_and(|extension| extension == "json") {
            if arguments.no_checks || arguments.nodes.is_some() {
                return Err(Failure::Usage(
                    "--no-checks and --nodes are for a scenario, not for a plan".to_owned(),
                ));
            }
            let plan = super::subject::read_plan(path)?;
            let seed = arguments.seed.unwrap_or(plan.seed);
            return Ok((Self::Plan(Box::new(Plan { seed, ..plan })), seed));
        }

        let mut scenario = super::load_scenario(path)?;
        scenario.nodes = arguments.nodes.unwrap_or(scenario.nodes);
        if arguments.no_checks {
            scenario.without = checks::promises().map(|(id, _)| id.to_owned()).collect();
        }
        scenario.validate().map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
        let seed = arguments.seed.unwrap_or(scenario.seed);
        Ok((Self::Scenario(Box::new(scenario)), seed))
    }

    /// Returns the number of initial members.
    fn members(&self) -> u32 {
        match self {
            Self::Scenario(scenario) => scenario.nodes,
            Self::Plan(plan) | Self::Playground(plan, _) => plan.nodes,
        }
    }

    fn title(&self) -> String {
        match self {
            Self::Scenario(scenario) => scenario.about.clone(),
            Self::Plan(plan) => format!("The fault plan of seed {}", plan.seed),
            Self::Playground(plan, _) => format!("A run of {} members", plan.nodes),
        }
    }

    fn describe(&self, seed: u64, out: &mut impl Write) -> Result<(), Failure> {
        match self {
            Self::Scenario(scenario) => {
                let Scenario { name, about, nodes, .. } = &**scenario;
                writeln!(out, "{name}: {about}\n{nodes} members, seed {seed}\n")?;
                Ok(())
            }
            Self::Plan(plan) | Self::Playground(plan, _) => describe_plan(plan, out),
        }
    }

    fn run(&self, seed: u64, observers: Vec<Box<dyn Check<Cluster<Node>>>>) -> Outcome {
        match self {
            Self::Scenario(scenario) => scenario::run(scenario, seed, observers),
            Self::Plan(plan) | Self::Playground(plan, _) => trial::run(plan, observers),
        }
    }

    /// Prints the trace hash that the playground shows for the same run.
    fn print_playground_hash(&self, outcome: &Outcome, out: &mut impl Write) -> Result<(), Failure> {
        let Self::Playground(_, shown_at) = self else { return Ok(()) };
        let seconds = usize::try_from(shown_at.as_secs()).expect("a run lasts at most an hour");
        if let Some(trace) = outcome.trace.seconds().get(..seconds).and_then(<[u64]>::last) {
            writeln!(out, "trace {} at {seconds} s, as shown in the playground", trial::hash_text(*trace))?;
        }
        Ok(())
    }
}

/// Returns the command line that reproduces the run.
fn rerun_command(arguments: &Arguments, seed: u64) -> String {
    let mut command = "bruit-sim run".to_owned();
    match &arguments.scenario {
        Some(path) if path.to_string_lossy().contains('&') => command += &format!(" '{}'", path.display()),
        Some(path) => command += &format!(" {}", path.display()),
        None if arguments.plans != Generator::default() => {
            command += &format!(" --plans {}", arguments.plans)
        }
        None => {}
    }

    command += &format!(" --seed {seed}");
    if let Some(nodes) = arguments.nodes {
        command += &format!(" --nodes {nodes}");
    }
    if arguments.no_checks {
        command += " --no-checks";
    }
    command
}

/// The maximum number of consecutive identical lines in text output. A longer sequence is collapsed to its
/// first and last line.
const REPEATED_LINES_MAX: usize = 100;

/// The lines of a timeline, which are printed when the run is over.
#[derive(Clone, Debug, Default)]
pub(super) struct Lines {
    timeline: Rc<RefCell<Vec<Line>>>,
    rejections: Rejections,
}

impl Lines {
    pub(super) fn observers(&self, detail: Detail) -> Vec<Box<dyn Check<Cluster<Node>>>> {
        let lines = Rc::clone(&self.timeline);
        let timeline = Timeline::new(detail, move |line| lines.borrow_mut().push(line));
        vec![Box::new(timeline), Box::new(self.rejections.clone())]
    }

    pub(super) fn print(&self, out: &mut impl Write) -> Result<(), Failure> {
        for repeated in self.timeline.borrow().chunk_by(|previous, next| previous.text == next.text) {
            match repeated {
                [first, between @ .., last] if repeated.len() > REPEATED_LINES_MAX => {
                    writeln!(out, "{first}\n{:12}and {} similar lines\n{last}", "", between.len())?;
                }
                _ => repeated.iter().try_for_each(|line| writeln!(out, "{line}"))?,
            }
        }

        // Print the rejected commands last, beside the verdict, because they would be overlooked in a long
        // timeline.
        let rejections = self.rejections.lines();
        if !rejections.is_empty() {
            writeln!(out, "\nrejected commands:")?;
        }
        for line in rejections {
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    fn print_json(&self, out: &mut impl Write) -> Result<(), Failure> {
        let timeline = self.timeline.borrow();
        let rejections = self.rejections.lines();
        let mut lines: Vec<&Line> = timeline.iter().chain(&rejections).collect();
        lines.sort_by_key(|line| line.at);

        for line in lines {
            writeln!(out, "{}", serde_json::json!(line))?;
        }
        Ok(())
    }
}

pub(super) fn describe_plan(plan: &Plan, out: &mut impl Write) -> Result<(), Failure> {
    let preset = serde_json::to_string(&plan.preset).unwrap_or_default();
    let kinds = if plan.kinds.is_empty() { "none".to_owned() } else { trial::names(&plan.kinds) };
    writeln!(out, "seed {}: {} members, preset {}", plan.seed, plan.nodes, preset.trim_matches('"'))?;
    if !plan.settings.is_empty() {
        writeln!(out, "settings: {}", settings(plan))?;
    }
    writeln!(out, "faults: {kinds}; all faults heal after {}\n", bruit_sim::span::print(plan.safety))?;
    Ok(())
}

fn settings(plan: &Plan) -> String {
    plan.settings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Summarises a plan's size, fault kinds and settings in one line.
pub(super) fn summarise_plan(plan: &Plan) -> String {
    let kinds = if plan.kinds.is_empty() { "none".to_owned() } else { trial::names(&plan.kinds) };
    let settings = if plan.settings.is_empty() { "preset defaults".to_owned() } else { settings(plan) };
    format!("{} members; faults: {kinds}; settings: {settings}", plan.nodes)
}

pub(super) fn describe_outcome(outcome: &Outcome, out: &mut impl Write) -> Result<(), Failure> {
    let counters = &outcome.counters;
    writeln!(
        out,
        "{} simulated: {} datagrams sent, {} delivered, {} lost, {} duplicated, {} corrupted",
        Time::ZERO + outcome.simulated,
        counters.sent,
        counters.delivered,
        counters.dropped_all(),
        counters.duplicated,
        counters.damaged,
    )?;
    if let Some(healed_in) = outcome.healed_in {
        writeln!(out, "converged {} after the last fault healed", Time::ZERO + healed_in)?;
    }

    match &outcome.verdict {
        Verdict::Passed if outcome.judged.iter().all(|(_, cases)| *cases == 0) => {
            writeln!(out, "all expectations met; checks were skipped")?;
        }
        Verdict::Passed => writeln!(out, "all checks passed")?,
        Verdict::Violated(violation) => writeln!(out, "VIOLATION {violation}")?,
        Verdict::Inconclusive(kinds) => {
            writeln!(out, "INCONCLUSIVE: these faults had no effect: {}", trial::names(kinds))?;
        }
    }
    writeln!(out, "trace {}", trial::hash_text(outcome.trace.value()))?;
    Ok(())
}

pub(super) const fn exit(outcome: &Outcome) -> Exit {
    match outcome.verdict {
        Verdict::Passed => Exit::Passed,
        Verdict::Violated(_) => Exit::Violated,
        Verdict::Inconclusive(_) => Exit::Inconclusive,
    }
}
