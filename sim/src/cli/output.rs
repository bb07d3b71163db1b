//! Output files for images and reports.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use crate::faults::trial::{Outcome, Verdict};
use crate::report::{About, MEMBERS_MAX, Report};
use crate::{Check, Cluster};
use bruit_core::{Node, Time};

use super::Failure;

/// An image or report file. It is created before the run, so that an invalid path fails early.
#[derive(Debug)]
pub struct OutputFile<'a> {
    path: &'a Path,
    file: File,
}

impl<'a> OutputFile<'a> {
    pub fn open(path: &'a Path) -> Result<Self, Failure> {
        let file = File::create(path).map_err(|error| cannot_write(path, &error))?;
        Ok(Self { path, file })
    }

    /// Writes the whole file.
    pub fn write(mut self, text: &str) -> Result<(), Failure> {
        self.file.write_all(text.as_bytes()).map_err(|error| cannot_write(self.path, &error))
    }
}

/// A report file and the recording from which the report is rendered.
#[derive(Debug)]
pub struct ReportFile<'a> {
    file: OutputFile<'a>,
    report: Report,
}

impl<'a> ReportFile<'a> {
    /// Creates the file. Fails if the run has more members than a report can show.
    pub fn open(path: &'a Path, members: u32) -> Result<Self, Failure> {
        if members as usize > MEMBERS_MAX {
            let text = format!("--report shows at most {MEMBERS_MAX} members, and {members} start");
            return Err(Failure::Usage(text));
        }
        Ok(Self { file: OutputFile::open(path)?, report: Report::new() })
    }

    /// Returns the check that records the run.
    pub fn observer(&self) -> Box<dyn Check<Cluster<Node>>> {
        Box::new(self.report.clone())
    }

    /// Writes the report. `command` is the command line that reproduces the run.
    pub fn write(self, title: &str, command: &str, outcome: &Outcome) -> Result<(), Failure> {
        let violation =
            if let Verdict::Violated(violation) = &outcome.verdict { Some(violation) } else { None };
        let about = About::new(title, Time::ZERO + outcome.simulated).again(command);
        self.file.write(&self.report.page(&about.violation(violation).judged(&outcome.judged)))
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::Usage(format!("cannot write {}: {error}", path.display()))
}
