//! The command line and the exit codes. The doc comments are the help texts.

use std::io;
use std::process::ExitCode;
use std::sync::LazyLock;

use bruit::internal::clock::calendar_nanos;
use bruit_maelstrom::lin_kv::{self, Backend};
use bruit_maelstrom::overrides::{self, Override};
use bruit_maelstrom::{Host, Preset, Settings, Workload, stdio};
use clap::builder::PossibleValue;
use clap::{Parser, ValueEnum};

const EXIT_USAGE: u8 = 3;

/// The value of `--workload`. `lin-kv` is separate, because it has its own settings.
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

/// Runs bruit as a Maelstrom node: `maelstrom test -w broadcast --bin bruit-maelstrom`.
///
/// The node exchanges JSON lines on stdin and stdout until the end of its input, and logs to stderr. It serves the
/// echo, unique-ids and broadcast workloads. For g-set, g-counter, pn-counter or lin-kv, append
/// `-- --workload NAME` to the Maelstrom command.
#[derive(Debug, Parser)]
#[command(name = "bruit-maelstrom", version, max_term_width = 100)]
struct Cli {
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

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self::Usage(text)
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

    let (code, text) = match run(&cli) {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Failure::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => return ExitCode::SUCCESS,
        Err(Failure::Io(error)) => (ExitCode::FAILURE, error.to_string()),
        Err(Failure::Usage(text)) => (ExitCode::from(EXIT_USAGE), text),
    };
    eprintln!("bruit-maelstrom: {text}");
    code
}

/// Rejects options that would have no effect on the workload.
fn check_options(Cli { workload, backend, preset, .. }: &Cli) -> Result<(), String> {
    let is_lin_kv = *workload == WorkloadArg::LinKv;
    if is_lin_kv && preset.is_some() {
        return Err("lin-kv has no presets; change its settings with --set".to_owned());
    }
    if !is_lin_kv && backend.is_some() {
        return Err("--backend applies only to lin-kv; add --workload lin-kv".to_owned());
    }
    Ok(())
}

fn run(args: &Cli) -> Result<(), Failure> {
    check_options(args)?;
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
    Ok(stdio::run(host.map_err(io::Error::other)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
