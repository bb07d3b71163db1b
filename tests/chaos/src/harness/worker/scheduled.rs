//! A schedule that all workers compete for. Each attempt leaves a file, which no other attempt may have created.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use bruit::{Bruit, Run, Schedule};

/// The folder of the files. It exists only if the cluster supports registers.
pub(super) const FOLDER: &str = "scheduled-runs";

pub(super) fn spawn(bruit: &Bruit, dir: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let folder = dir.join(FOLDER);
    if folder.exists() {
        bruit.spawn_schedule(Schedule::every("scheduled", Duration::from_secs(2))?, move |run| {
            super::or_exit(record(&folder, &run));
            Ok(())
        })?;
    }
    Ok(())
}

fn record(folder: &Path, run: &Run) -> io::Result<()> {
    let due = run.due().duration_since(UNIX_EPOCH).map_err(io::Error::other)?;
    let name = format!("{}-{}", due.as_secs(), run.attempt());
    let created = File::create_new(folder.join(&name));
    created.map(drop).map_err(|error| io::Error::other(format!("scheduled attempt {name}: {error}")))
}

/// Returns the number of attempts that have started.
pub(in crate::harness) fn count(dir: &Path) -> usize {
    fs::read_dir(dir.join(FOLDER)).map_or(0, Iterator::count)
}
