//! The command line and the exit codes. The doc comments are the help texts.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;

use bruit::internal::clock::calendar_nanos;
use bruit_maelstrom::bench::{
    self, Availability, LatencyDist, Nemesis, Options, Table, Topology, Verdict, run,
};
use bruit_maelstrom::lin_kv::{self, Backend};
use bruit_maelstrom::overrides::{self, Override};
use bruit_maelstrom::{Host, Preset, Settings, Workload, stdio};
use clap::builder::PossibleValue;
use clap::{Args, Parser, Subcommand, ValueEnum};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

const EXIT_USAGE: u8 = 3;

/// Runs bruit as a Maelstrom node, or in a Maelstrom-compatible test bench that uses virtual time.
///
/// Without a command, runs a node: `maelstrom test -w broadcast --bin bruit-maelstrom`. The node serves the
/// echo, unique-ids and broadcast workloads. For g-set, g-counter, pn-counter or lin-kv, append
/// `-- --workload NAME` to the Maelstrom command.
///
/// Exit codes of the bench: 0 valid, 1 invalid, 2 unknown (the run proves too little), 3 usage error.
#[derive(Debug, Parser)]
#[command(name = "bruit-maelstrom", version, args_conflicts_with_subcommands = true)]
#[command(disable_help_subcommand = true, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    mode: Option<Mode>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Run a node that exchanges JSON lines on stdin and stdout until end of input. Logs go to stderr.
    Node(NodeArgs),
    /// Simulate Maelstrom's test in this process, in virtual time. The seed determines the run.
    ///
    /// Without options, prints a table that compares all presets under three conditions: (1) no partitions,
    /// (2) partitions, and (3) frequent partitions that start early, with variable latency. Each run has 25
    /// nodes, 100 ms of latency, and 100 operations per second for 20 s.
    Bench(BenchArgs),
}

/// The value of `--workload`. `lin-kv` is separate, because it has its own settings, clients and checker.
#[derive(Clone, Copy, Debug, PartialEq)]
enum WorkloadArg {
    Basic(Workload),
    LinKv,
}

impl ValueEnum for WorkloadArg {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<WorkloadArg>> = LazyLock::new(|| {
            let basic = Workload::value_variants().iter().copied().map(WorkloadArg::Basic);
            basic.chain([WorkloadArg::LinKv]).collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::Basic(workload) => workload.to_possible_value(),
            Self::LinKv => {
                Some(PossibleValue::new("lin-kv").help("Linearizable reads, writes and compare-and-set"))
            }
        }
    }
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// The Maelstrom workload. Required for sets, counters and lin-kv, because the node cannot infer the
    /// workload from a read request.
    #[arg(short, long, value_enum, ignore_case = true, default_value = "broadcast")]
    workload: WorkloadArg,
    /// Where lin-kv stores its keys [default: registers].
    #[arg(long, value_enum, ignore_case = true)]
    backend: Option<Backend>,
    /// The settings preset. All nodes of a test need the same preset [default: latency].
    #[arg(long, value_enum, ignore_case = true)]
    preset: Option<Preset>,
    /// Override a setting of the preset, such as broadcast.batch=120ms; may be repeated.
    #[arg(long, value_name = "PATH=VALUE")]
    set: Vec<Override>,
}

/// The options of the bench. Options that Maelstrom also has mean the same here.
#[derive(Debug, Default, PartialEq, Args)]
struct BenchArgs {
    /// The requests that clients send [default: broadcast].
    #[arg(short, long, value_enum, ignore_case = true)]
    workload: Option<WorkloadArg>,
    /// Where lin-kv stores its keys [default: registers].
    #[arg(long, value_enum, ignore_case = true)]
    backend: Option<Backend>,
    /// The number of nodes, and of clients [default: 25; for lin-kv 5, with four clients each].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=500))]
    node_count: Option<u16>,
    /// The mean latency between two nodes in milliseconds. Clients have no latency [default: 100; for lin-kv
    /// 10].
    #[arg(long, value_name = "MILLIS", value_parser = clap::value_parser!(u32).range(..=60_000))]
    latency: Option<u32>,
    /// The latency distribution [default: constant]. With any other distribution, the nodes also join at
    /// different times.
    #[arg(long, value_enum, ignore_case = true)]
    latency_dist: Option<LatencyDist>,
    /// The total number of client operations per second [default: 100].
    #[arg(long, value_name = "HZ", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// How long clients send operations, in seconds [default: 20; for lin-kv 60].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    time_limit: Option<u32>,
    /// Ignored, because bruit chooses its own peers; accepted for compatibility [default: grid].
    #[arg(long, value_enum, ignore_case = true)]
    topology: Option<Topology>,
    /// The faults during the run [default: none; the table shows runs with and without faults].
    #[arg(long, value_enum, ignore_case = true)]
    nemesis: Option<Nemesis>,
    /// The mean time between nemesis operations (partitioning or healing), in seconds [default: 10].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    nemesis_interval: Option<u32>,
    /// The share of operations that must succeed: `total`, or a fraction such as 0.99 [default: any].
    #[arg(long, value_name = "FRACTION")]
    availability: Option<Availability>,
    /// The settings preset [default: latency; the table shows all presets].
    #[arg(long, value_enum, ignore_case = true)]
    preset: Option<Preset>,
    /// Override a setting of the preset, such as broadcast.batch=120ms; may be repeated.
    #[arg(long, value_name = "PATH=VALUE")]
    set: Vec<Override>,
    /// Count datagrams by message kind.
    #[arg(long)]
    kinds: bool,
    /// Print the logs of the nodes on stderr.
    #[arg(long)]
    log_stderr: bool,
    /// The seed of the run. The same seed gives the same run [default: 1].
    #[arg(long)]
    seed: Option<u64>,
    /// Print a table of every preset, with and without partitions.
    #[arg(long, conflicts_with_all = ["preset", "nemesis"])]
    table: bool,
    /// Show the medians over this many seeds, starting at --seed [default: 1].
    #[arg(long, value_name = "N", requires = "table", value_parser = clap::value_parser!(u16).range(1..))]
    seeds: Option<u16>,
    /// Print the reports as JSON, one per line.
    #[arg(long)]
    json: bool,
}

/// The reason why the command failed.
#[derive(Debug)]
enum Failure {
    Io(io::Error),
    Usage(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::Io(error.into())
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self::Usage(text)
    }
}

impl BenchArgs {
    fn options(&self) -> Options {
        let default = match self.workload {
            Some(WorkloadArg::Basic(workload)) => Options { workload, ..Options::default() },
            Some(WorkloadArg::LinKv) => bench::lin_kv::default_options(),
            None => Options::default(),
        };

        let seconds = |given: Option<u32>, default| given.map_or(default, |s| Duration::from_secs(s.into()));
        Options {
            workload: default.workload,
            node_count: self.node_count.map_or(default.node_count, usize::from),
            latency: self.latency.map_or(default.latency, |ms| Duration::from_millis(ms.into())),
            latency_dist: self.latency_dist.unwrap_or(default.latency_dist),
            rate: self.rate.unwrap_or(default.rate),
            time_limit: seconds(self.time_limit, default.time_limit),
            topology: self.topology.unwrap_or(default.topology),
            nemesis: self.nemesis,
            nemesis_interval: seconds(self.nemesis_interval, default.nemesis_interval),
            availability: self.availability,
            preset: self.preset.unwrap_or(default.preset),
            overrides: self.set.clone(),
            kinds: self.kinds,
            log: self.log_stderr,
            seed: self.seed.unwrap_or(default.seed),
        }
    }

    /// True if no option but `--json` was given.
    fn has_default_options(&self) -> bool {
        *self == Self { json: self.json, ..Self::default() }
    }
}

pub(crate) fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(EXIT_USAGE) } else { ExitCode::SUCCESS };
        }
    };

    let result = match cli.mode {
        None => node(&cli.node),
        Some(Mode::Node(args)) => node(&args),
        Some(Mode::Bench(args)) => bench(&args, &mut io::stdout().lock()),
    };

    let (code, text) = match result {
        Ok(code) => return code,
        Err(Failure::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => return ExitCode::SUCCESS,
        Err(Failure::Io(error)) => (ExitCode::FAILURE, error.to_string()),
        Err(Failure::Usage(text)) => (ExitCode::from(EXIT_USAGE), text),
    };
    eprintln!("bruit-maelstrom: {text}");
    code
}

/// Rejects options that would have no effect on the workload.
fn check_options(
    workload: Option<WorkloadArg>,
    backend: Option<Backend>,
    preset: Option<Preset>,
) -> Result<(), String> {
    let is_lin_kv = workload == Some(WorkloadArg::LinKv);
    if is_lin_kv && preset.is_some() {
        return Err("lin-kv has no presets; change its settings with --set".to_owned());
    }
    if !is_lin_kv && backend.is_some() {
        return Err("--backend applies only to lin-kv; add --workload lin-kv".to_owned());
    }
    Ok(())
}

fn node(args: &NodeArgs) -> Result<ExitCode, Failure> {
    check_options(Some(args.workload), args.backend, args.preset)?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(io::Error::other)?;
    let settings = |config, workload| {
        overrides::apply(&config, &args.set).map(|config| Settings {
            config,
            workload,
            epoch: calendar_nanos(),
            seed,
        })
    };

    let host = match args.workload {
        WorkloadArg::Basic(workload) => {
            Host::new(settings(args.preset.unwrap_or(Preset::Latency).config_for(workload), workload)?)
        }
        WorkloadArg::LinKv => {
            Host::lin_kv(settings(lin_kv::config(), Workload::default())?, args.backend.unwrap_or_default())
        }
    };
    stdio::run(host.map_err(io::Error::other)?)?;
    Ok(ExitCode::SUCCESS)
}

fn bench(args: &BenchArgs, out: &mut impl Write) -> Result<ExitCode, Failure> {
    check_options(args.workload, args.backend, args.preset)?;
    let options = args.options();

    if args.workload == Some(WorkloadArg::LinKv) {
        if args.table {
            return Err(Failure::Usage("lin-kv has no presets to compare; remove --table".to_owned()));
        }
        let report = bench::lin_kv::run(&options, args.backend.unwrap_or_default())?;
        print_report(args, &report, &report.log, out)?;
        return Ok(exit_code(report.verdict));
    }

    if args.table || args.has_default_options() {
        let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
        let seeds = args.seeds.unwrap_or(1);
        let bar = progress(Table::RUNS as u64 * u64::from(seeds));
        let table = Table::run(&options, seeds.into(), jobs, || bar.inc(1))?;
        bar.finish_and_clear();

        if args.json {
            for report in &table.reports {
                writeln!(out, "{}", serde_json::to_string(report)?)?;
            }
        } else {
            write!(out, "{table}")?;
        }
        return Ok(exit_code(table.verdict()));
    }

    let report = run(&options)?;
    print_report(args, &report, &report.log, out)?;
    Ok(exit_code(report.verdict))
}

fn print_report(
    args: &BenchArgs,
    report: &(impl Display + Serialize),
    log: &[String],
    out: &mut impl Write,
) -> Result<(), Failure> {
    for line in log {
        eprintln!("{line}");
    }

    let text = if args.json { serde_json::to_string(report)? } else { report.to_string() };
    Ok(writeln!(out, "{text}")?)
}

fn exit_code(verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Valid => ExitCode::SUCCESS,
        Verdict::Invalid => ExitCode::from(1),
        Verdict::Unknown => ExitCode::from(2),
    }
}

/// A progress bar on stderr, which is shown only on a terminal.
fn progress(runs: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} runs, {elapsed} of {duration}");
    ProgressBar::new(runs).with_style(style.expect("the template is valid"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_bench_command_accepts_maelstroms_options() {
        let parse =
            |line: &str| match Cli::try_parse_from(line.split(' ')).expect("the arguments are valid").mode {
                Some(Mode::Bench(args)) => args,
                other => panic!("{other:?}"),
            };

        let line = "x bench -w broadcast --node-count 5 --latency 10 --rate 50 --time-limit 3 --topology tree4 \
                    --nemesis partition --nemesis-interval 2 --preset relay --seed 7 --availability total";
        let args = parse(line);
        assert!(!args.has_default_options());
        let options = args.options();
        assert_eq!((options.node_count, options.latency), (5, Duration::from_millis(10)));
        assert_eq!((options.nemesis, options.topology), (Some(Nemesis::Partition), Topology::Tree4));

        assert!(parse("x bench").has_default_options() && parse("x bench --json").has_default_options());
        assert_eq!(parse("x bench").options(), Options::default());
    }

    #[test]
    fn default_subcommand_is_node() {
        let cli = Cli::try_parse_from(["x", "--preset", "relay"]).expect("the arguments are valid");
        assert!(cli.mode.is_none() && cli.node.preset == Some(Preset::Relay));
        assert!(Cli::try_parse_from(["x", "--preset", "relay", "bench"]).is_err());
        assert!(Cli::try_parse_from(["x", "bench", "--table", "--preset", "relay"]).is_err());
    }
}
