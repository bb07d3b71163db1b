//! `shrink`: reduces a failing run until nothing more can be removed.

use core::time::Duration;
use std::io::Write;
use std::path::PathBuf;

use indicatif::{ProgressBar, ProgressStyle};

use super::output::OutputFile;
use super::run::Subject;
use super::{Exit, Failure};
use crate::shrink::{Progress, Shrunk};

/// A subject that can be reduced, and written to a file.
pub trait Shrink: Subject + Sized {
    const EXTENSION: &str;
    /// The commands that run and explain a file.
    const COMMANDS: [&str; 2];

    /// Returns `None` if the run passes.
    fn shrink(&self, limit: Duration, progress: &mut dyn FnMut(&Progress)) -> Option<Shrunk<Self>>;

    fn to_text(&self) -> Result<String, String>;
}

#[derive(Debug, clap::Args)]
pub struct Limit {
    /// Stop shrinking after this time, and use the smallest failing run found so far
    #[arg(long, default_value = "60s", value_parser = bruit_core::text::duration)]
    limit: Duration,
}

impl Limit {
    /// Shrinks a run and shows the progress on the terminal. Returns `None` if the run passes.
    pub(super) fn shrink<S: Shrink>(&self, subject: &S) -> Option<Shrunk<S>> {
        let style = ProgressStyle::with_template("{spinner} {elapsed}: {msg}");
        let bar =
            ProgressBar::new_spinner().with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));

        let result = subject.shrink(self.limit, &mut |progress| {
            bar.set_message(format!("{} after {} runs", progress.size, progress.runs));
            bar.tick();
        });
        bar.finish_and_clear();
        result
    }
}

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    limit: Limit,
    /// Write the minimal run to this file (default: the run's name plus `-small`, in the current directory)
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Shrinks the subject. The default name of the written file starts with `name`.
pub fn run<S: Shrink>(
    subject: &S,
    name: &str,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let Some(result) = options.limit.shrink(subject) else {
        writeln!(out, "all checks passed, so there is nothing to shrink")?;
        return Ok(Exit::Passed);
    };

    let path = options.out.clone().unwrap_or_else(|| format!("{name}-small.{}", S::EXTENSION).into());
    let text = result.smallest.to_text();
    let text = text.map_err(|error| Failure::Usage(format!("cannot serialise the run: {error}")))?;
    OutputFile::open(&path)?.write(&(text + "\n"))?;

    writeln!(out, "{}", result.violation)?;
    writeln!(out, "before: {}", result.before)?;
    writeln!(out, "after:  {}", result.after)?;
    let end = if result.complete { "nothing more can be removed" } else { "time limit reached" };
    writeln!(out, "{} runs; {end}", result.runs)?;

    writeln!(out, "\nwritten to {}", path.display())?;
    for command in S::COMMANDS {
        writeln!(out, "    {command} {}", path.display())?;
    }
    Ok(Exit::Violated)
}
