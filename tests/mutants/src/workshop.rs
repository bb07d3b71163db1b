//! A copy of the workspace, in which the mutants are built and run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, io, thread};

use super::switches::{self, Switches};
use super::{By, Mutant};

/// The seeds of a sweep.
const SEEDS: Range<u64> = 0..200;

/// A timed check that misses in this many of `SEEDS` fails a graded sweep.
const MISSES_TO_FAIL: usize = 3;

/// The seeds with which a stored plan runs after its own, because a change of the core can shift its timing.
const PLAN_SEEDS: Range<u64> = 0..10;

/// A sweep runs this many seeds at a time, and stops when one of them catches the mutant.
const SLICE: usize = 4;

/// A test or a slice of the sweep that takes longer than this is stopped, because the mutant hangs.
const LIMIT: Duration = Duration::from_secs(900);

/// The time for shrinking one plan.
const SHRINK_LIMIT: &str = "2s";

/// Selects the scenarios. It names the rig too, so that both share one build of the libraries.
const SCENARIOS: &[&str] = &[
    "--profile",
    "long",
    "--package=bruit-networks",
    "--package=bruit-rig",
    "--package=bruit-tests",
    "--test",
    "it",
];

const CORE_TESTS: &[&str] = &["--profile", "long", "-p", "bruit-core", "--features", "replay", "--lib"];

/// Stands for the seed of a failure that only the sweep as a whole shows.
const RATE: u64 = u64::MAX;

/// A violation or a miss in one seed of a graded sweep.
#[derive(Clone, PartialEq, Eq)]
struct Failure {
    seed: u64,
    check: String,
    is_miss: bool,
}

/// The check that notices a mutant, and the seed or the test with which it does.
pub(super) type Catch = Option<(String, String)>;

pub(super) struct Workshop {
    source: PathBuf,
    copy: PathBuf,
    /// The build results. They stay after a run, so that the next one need not compile the dependencies.
    target: PathBuf,
    /// How many jobs cargo and the sweep run at a time.
    jobs: String,
    switches: Switches,
    /// Whether a seed that catches a mutant replaces the mutant's stored plan.
    pub(super) stores_plans: bool,
}

impl Workshop {
    /// Copies the workspace, adds the switches and builds it.
    pub(super) fn new(source: &Path, switches: Switches, jobs: String) -> Result<Self, String> {
        let root = env::temp_dir().join("bruit-mutants");
        let copy = root.join("workspace");
        let target = root.join("target");
        let workshop = Self { source: source.to_owned(), copy, target, jobs, switches, stores_plans: false };

        workshop.update_copy(Path::new("")).map_err(|error| format!("cannot copy the workspace: {error}"))?;
        build(workshop.cargo("build", SCENARIOS).args(["--bin", "bruit-rig"]))?;
        Ok(workshop)
    }

    /// Updates one directory of the copy. Unchanged files keep their modification times, so that cargo does not
    /// compile them again.
    fn update_copy(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(self.copy.join(directory))?;
        for entry in fs::read_dir(self.copy.join(directory))? {
            let entry = entry?;
            if !self.source.join(directory).join(entry.file_name()).exists() {
                fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()))?;
            }
        }

        for entry in fs::read_dir(self.source.join(directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            if path.ends_with("target") || path.ends_with(".git") {
                continue;
            }
            if entry.path().is_dir() {
                self.update_copy(&path)?;
                continue;
            }

            let switched = path.to_str().and_then(|file| self.switches.files.get(file));
            let contents = switched.map_or_else(|| fs::read(entry.path()), |text| Ok(text.clone().into()))?;
            let copy = self.copy.join(path);
            if !fs::read(&copy).is_ok_and(|present| present == contents) {
                fs::write(&copy, contents)?;
                fs::set_permissions(&copy, fs::metadata(entry.path())?.permissions())?;
            }
        }
        Ok(())
    }

    /// Looks for a check that notices this mutant.
    pub(super) fn run(&self, mutant: &Mutant) -> Result<Catch, String> {
        check_fit(&self.source, mutant)?;
        match mutant.by {
            By::Sweep => self.sweep_in_slices("basic", mutant),
            By::WideSweep => self.sweep_in_slices("wide", mutant),
            By::ElectionSweep => self.sweep_in_slices("elections", mutant),
            By::LivesSweep => self.sweep_in_slices("generations", mutant),
            By::RoadsSweep => self.sweep_in_slices("topology", mutant),
            By::StoreSweep => self.sweep_in_slices("store", mutant),
            By::LocksSweep => self.sweep_in_slices("locks", mutant),
            By::MixedSweep => self.sweep_in_slices("mixed", mutant),
            By::SmallSweep => self.sweep_in_slices("small", mutant),
            By::RestartsSweep => self.sweep_in_slices("restarts", mutant),
            By::ProceduresSweep => self.sweep_in_slices("procedures", mutant),
            By::AgeSweep => self.sweep_in_slices("age", mutant),
            By::Plan(name) => self.catch_with_plan(&regression_plan(&self.source, name), mutant),
            By::Scenario(name) => self.test(SCENARIOS, name, mutant),
            By::Model(name) | By::Unit(name) => self.test(CORE_TESTS, name, mutant),
        }
    }

    fn sweep_in_slices(&self, plans: &str, mutant: &Mutant) -> Result<Catch, String> {
        let stored = self.stored_plan(mutant);
        if stored.exists()
            && let Some(catch) = self.catch_with_plan(&stored, mutant)?
        {
            return Ok(Some(catch));
        }

        let slices = SEEDS.step_by(SLICE).map(|first| first..SEEDS.end.min(first + SLICE as u64));
        let mut misses: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();

        // CM7 also bounds a rate, which only the whole sweep shows.
        for seeds in slices.chain(mutant.checks.contains(&"CM7").then_some(SEEDS)) {
            for Failure { seed, check, is_miss } in self.failures_of(mutant, &["--plans", plans], &seeds)? {
                if is_miss {
                    let missed = misses.entry(check.clone()).or_default();
                    missed.insert(seed);
                    if missed.len() < MISSES_TO_FAIL {
                        continue;
                    }
                }

                if seed == RATE {
                    return Ok(Some((check, "all seeds together".to_owned())));
                }
                if self.stores_plans {
                    self.store_plan(plans, seed, mutant)?;
                }
                return Ok(Some((check, seed.to_string())));
            }
        }
        Ok(None)
    }

    /// Returns the failures of expected checks that a sweep has only with the mutant.
    fn failures_of(
        &self,
        mutant: &Mutant,
        plans: &[&str],
        seeds: &Range<u64>,
    ) -> Result<Vec<Failure>, String> {
        let mut failures =
            self.sweep(self.activate(&mut Command::new(self.simulator()), mutant), plans, seeds)?;
        failures.retain(|failure| is_expected(&failure.check, mutant));
        if failures.is_empty() {
            return Ok(failures);
        }

        // A seed that also fails without the mutant catches nothing.
        let healthy = self.sweep(&mut Command::new(self.simulator()), plans, seeds)?;
        failures.retain(|failure| {
            !healthy.iter().any(|other| other == failure || other.seed == failure.seed && !other.is_miss)
        });
        Ok(failures)
    }

    /// Returns the file with the plan that has caught this mutant before. Unlike a seed, a plan does not depend
    /// on the generator.
    fn stored_plan(&self, mutant: &Mutant) -> PathBuf {
        self.source.join("tests/mutants/plans").join(mutant.name).with_extension("json")
    }

    /// Looks for a seed of a plan in which an expected check fails or misses only with the mutant.
    fn catch_with_plan(&self, plan: &Path, mutant: &Mutant) -> Result<Catch, String> {
        let own_seed = plan_seed(plan)?;
        let source = ["--from", &plan.to_string_lossy()];

        for seed in [own_seed].into_iter().chain(PLAN_SEEDS) {
            if let Some(failure) = self.failures_of(mutant, &source, &(seed..seed + 1))?.pop() {
                return Ok(Some((failure.check, format!("stored plan, seed {seed}"))));
            }
        }
        Ok(None)
    }

    /// Stores the shrunk plan of a seed, or the whole plan if the shrunk one does not catch the mutant.
    fn store_plan(&self, plans: &str, seed: u64, mutant: &Mutant) -> Result<(), String> {
        let path = self.stored_plan(mutant);
        let seed = seed.to_string();
        fs::create_dir_all(path.with_file_name("")).map_err(|error| error.to_string())?;

        let mut shrink = Command::new(self.simulator());
        shrink.args(["shrink", &seed, "--plans", plans, "--limit", SHRINK_LIMIT, "--out"]).arg(&path);
        output(self.activate(&mut shrink, mutant))?;
        if self.catch_with_plan(&path, mutant)?.is_some() {
            return Ok(());
        }

        let (_, plan) =
            output(Command::new(self.simulator()).args(["replay", &seed, "--plans", plans, "--plan"]))?;
        fs::write(&path, plan).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn sweep(
        &self,
        simulator: &mut Command,
        plans: &[&str],
        seeds: &Range<u64>,
    ) -> Result<Vec<Failure>, String> {
        let seeds = format!("{}..{}", seeds.start, seeds.end);
        let fixed = ["sweep", "--graded", "--failures", "0", "-j", &self.jobs, "--seeds", &seeds];
        let (_, text) = output(simulator.args(fixed).args(plans).current_dir(&self.copy))?;
        Ok(text.lines().filter_map(failure).collect())
    }

    /// Runs one test. A test that fails catches the mutant.
    fn test(&self, selection: &[&str], name: &str, mutant: &Mutant) -> Result<Catch, String> {
        build(self.cargo("test", selection).arg("--no-run"))?;
        let mut test = self.cargo("test", selection);
        test.args(["--", "--include-ignored", "--exact", name]);
        let (passes, text) = output(self.activate(&mut test, mutant))?;
        if passes && !text.contains("1 passed") {
            return Err("there is no such test".to_owned());
        }
        Ok((!passes).then(|| ("yes".to_owned(), name.to_owned())))
    }

    /// Turns on the mutant's switch.
    fn activate<'a>(&self, command: &'a mut Command, mutant: &Mutant) -> &'a mut Command {
        command.env(switches::VARIABLE, self.switches.number(mutant).to_string())
    }

    fn cargo(&self, subcommand: &str, selection: &[&str]) -> Command {
        let mut cargo = Command::new("cargo");
        cargo.args([subcommand, "--quiet"]).args(selection).current_dir(&self.copy);
        cargo.env("CARGO_TARGET_DIR", &self.target).env("CARGO_BUILD_JOBS", &self.jobs);
        cargo
    }

    fn simulator(&self) -> PathBuf {
        self.target.join("long/bruit-rig")
    }
}

/// Runs a build. It has no time limit, because a mutant cannot make the compiler hang.
fn build(cargo: &mut Command) -> Result<(), String> {
    let output = cargo.output().map_err(|error| error.to_string())?;
    let built = output.status.success();

    let text = String::from_utf8_lossy(&output.stderr);
    let errors: Vec<&str> = text.split("\n\n").filter(|message| message.starts_with("error")).collect();
    if built { Ok(()) } else { Err(format!("the build failed:\n{}", errors.join("\n"))) }
}

fn regression_plan(source: &Path, name: &str) -> PathBuf {
    source.join("tests/rig/plans").join(name).with_extension("json")
}

fn plan_seed(plan: &Path) -> Result<u64, String> {
    let text = fs::read_to_string(plan).map_err(|error| format!("{}: {error}", plan.display()))?;
    let seed =
        text.lines().find_map(|line| line.trim().strip_prefix("\"seed\": ")?.strip_suffix(',')?.parse().ok());
    seed.ok_or_else(|| format!("{} has no seed", plan.display()))
}

fn is_expected(check: &str, mutant: &Mutant) -> bool {
    // An assertion of the core counts as a check.
    check == "panic" || mutant.checks.contains(&check)
}

/// Parses a line of the sweep that reports a failure.
fn failure(line: &str) -> Option<Failure> {
    // A rate of the whole sweep has no seed.
    if line.starts_with("CM7: ") {
        return Some(Failure { seed: RATE, check: "CM7".to_owned(), is_miss: false });
    }

    let (seed, rest) =
        line.strip_prefix("seed ")?.split_once(": ").filter(|(_, rest)| !rest.starts_with("inconclusive"))?;
    let miss = rest.strip_prefix("miss of ");
    let check = miss.unwrap_or(rest).split_whitespace().next()?.to_owned();
    Some(Failure { seed: seed.parse().ok()?, check, is_miss: miss.is_some() })
}

/// Checks that a mutant's plan or test exists, and that its patches fit the sources.
pub(super) fn check_fit(sources: &Path, mutant: &Mutant) -> Result<(), String> {
    if let By::Plan(name) = mutant.by {
        plan_seed(&regression_plan(sources, name))?;
    } else if let By::Scenario(name) = mutant.by {
        find_test(&sources.join("tests/it"), name)
            .or_else(|_| find_test(&sources.join("tests/networks/tests/it"), name))?;
    } else if let By::Model(name) | By::Unit(name) = mutant.by {
        find_test(&sources.join("core/src"), name)?;
    }
    switches::patched_bodies(sources, mutant).map(drop)
}

/// Checks that the file of a test's module defines the test. That module may be inline in its parent's file.
fn find_test(root: &Path, name: &str) -> Result<(), String> {
    let path = root.join(name.replace("::", "/"));
    let definition = format!("fn {}(", name.rsplit("::").next().unwrap_or(name));

    let mut files = path.ancestors().skip(1).take(2).map(|module| module.with_extension("rs"));
    let exists = files.any(|file| fs::read_to_string(file).is_ok_and(|text| text.contains(&definition)));
    if exists { Ok(()) } else { Err(format!("there is no test {name}")) }
}

/// Runs a command, and stops it with all that it has started if it takes too long.
fn output(command: &mut Command) -> Result<(bool, String), String> {
    let command = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let child = command.spawn().map_err(|error| error.to_string())?;
    let group = child.id();
    let (done, ended) = mpsc::channel::<()>();
    let watch = thread::spawn(move || {
        let hangs = ended.recv_timeout(LIMIT) == Err(RecvTimeoutError::Timeout);
        if hangs {
            let _ = Command::new("kill").args(["-KILL", "--", &format!("-{group}")]).status();
        }
        hangs
    });
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    drop(done);
    if watch.join().expect("the watch does not panic") {
        return Err(format!("it has not ended after {} s", LIMIT.as_secs()));
    }
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    Ok((output.status.success(), text.into_owned()))
}
