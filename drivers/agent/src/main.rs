//! The `bruit` command. `bruit agent` runs a cluster member; most other commands send it a request over its
//! control socket.
//!
//! Exit codes: 0 success, 1 refused, 2 no agent reachable, 3 usage error. `--json` prints one value per line.
//!
//! ```text
//! base/      formatting, names, paths, errors and child processes
//! cli/       the arguments
//! config/    the configuration file, and the precedence of settings
//! protocol/  the requests and responses of the control socket
//! member/    the running agent
//! client/    the commands that send it a request
//! offline/   the commands that need no agent
//! top/       the live table
//! ```
//! A module uses only those above it in this list.
#![forbid(unsafe_code)]
#![expect(clippy::std_instead_of_core, reason = "a program is built on std, and one spelling reads better")]
#![cfg_attr(
    not(unix),
    expect(dead_code, unused_imports, reason = "only the agent and its client use the rest")
)]

mod base;
mod cli;
#[cfg(unix)]
mod client;
mod config;
#[cfg(unix)]
mod member;
mod offline;
#[cfg(unix)]
mod protocol;
#[cfg(unix)]
mod top;
#[cfg(not(unix))]
mod unsupported;

use std::process::ExitCode;

use serde_json::json;

use base::failure::Failure;
use base::{label, output};
use cli::{Cli, CliCommand, ClientCommand, tips};
#[cfg(unix)]
use client::run::run as run_client;
use config::{ArgsError, ResolvedOptions};
#[cfg(unix)]
use member::agent;
use offline::{archived, install, keygen, tools};
#[cfg(not(unix))]
use unsupported::{agent, client::run as run_client};

fn main() -> ExitCode {
    #[cfg(unix)]
    if let Some(result) = client::lock::run_internal() {
        return finish(result);
    }

    match config::read(std::env::args_os().collect(), &|name| std::env::var_os(name)) {
        // A failure to write the log does not change the agent's exit code.
        Ok((cli, options)) if matches!(cli.subcommand, CliCommand::Agent(_)) => finish(run(cli, &options)),
        Ok((cli, options)) => finish(run(cli, &options).and_then(|()| output::flush_output())),
        Err(ArgsError::Config(failure)) => finish(Err(failure)),
        Err(ArgsError::CommandLine(error)) => {
            let args: Vec<_> = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
            let error = tips::with_tip(error, &args);
            let printed = error.print();
            if error.use_stderr() {
                return ExitCode::from(cli::usage_code(&args));
            }

            // The help and the version are regular output.
            output::record_write_error(printed);
            finish(output::flush_output())
        }
    }
}

fn run(cli: Cli, options: &ResolvedOptions) -> Result<(), Failure> {
    let Cli { subcommand, control, json } = cli;
    match subcommand {
        CliCommand::Agent(args) => agent::run(&args, options, control, json),
        CliCommand::Client(ClientCommand::Config { example: true, .. }) => {
            config::print_example();
            Ok(())
        }
        #[cfg(unix)]
        CliCommand::Client(ClientCommand::Config { check: Some(file), .. }) => {
            offline::check::check(&file, json)
        }
        #[cfg(unix)]
        CliCommand::Client(ClientCommand::Top) => top::top(control, json),
        CliCommand::Client(command) => run_client(&command, control, json),
        CliCommand::Estimate(mut args) => {
            // An estimate does not depend on the name of the cluster.
            args.config.cluster.get_or_insert_with(|| "any".to_owned());
            tools::estimate(&args, options.file.as_ref(), json)
        }
        CliCommand::Replay(args) => tools::replay(&args, json),
        CliCommand::Keygen { add, passphrase: _, as_typed, cluster } => {
            keygen::keygen(add.as_deref(), cluster.as_deref(), as_typed, json)
        }
        CliCommand::Completions { shell } => {
            install::completions(shell);
            Ok(())
        }
        CliCommand::Man { into: Some(dir), .. } => install::pages(&dir),
        CliCommand::Man { command, into: None } => install::page(&command),
        CliCommand::Version => {
            let version = env!("CARGO_PKG_VERSION");
            output::print(if json {
                json!({ "version": version }).to_string()
            } else {
                format!("bruit {version}")
            });
            Ok(())
        }
        CliCommand::Archived { state, registers: Some(tag), .. } => archived::export_registers(&state, &tag),
        CliCommand::Archived { state, kv: Some(tag), .. } => archived::export_kv(&state, &tag),
        CliCommand::Archived { state, cluster, key, registers: None, kv: None } => {
            archived::aside(&state, cluster.as_deref(), key.as_deref(), json)
        }
    }
}

fn finish(result: Result<(), Failure>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let text = failure.to_string();
            if !text.is_empty() {
                output::error(&label::redact_keys(&text));
            }
            ExitCode::from(failure.code())
        }
    }
}

#[cfg(test)]
mod tests {
    mod packaging;
}
