//! Runs each situation in a process of its own, which may be built against another release of the core.

use core::hash::{Hash as _, Hasher as _};
use std::hash::DefaultHasher;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, thread};

use serde::{Deserialize, Serialize};

use super::oracle;
use super::outcome::{Outcome, Verdict};
use super::service::Variation;
use super::situation::Situation;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Job {
    /// Calibrate a generated situation, and run it.
    Calibrate(Situation),
    /// Run a situation as it is.
    Run(Situation, Variation),
}

impl Job {
    pub(super) const fn situation(&self) -> &Situation {
        let (Self::Calibrate(situation) | Self::Run(situation, _)) = self;
        situation
    }
}

/// Reads a job from the standard input, and prints the situation as it has run, with its outcome.
pub(crate) fn serve() -> io::Result<()> {
    let result = match serde_json::from_reader(io::stdin().lock())? {
        Job::Calibrate(situation) => oracle::calibrate_and_judge(situation),
        Job::Run(situation, variation) => {
            let outcome = oracle::judge(&situation, variation);
            (situation, outcome)
        }
    };
    Ok(serde_json::to_writer(io::stdout().lock(), &result)?)
}

/// One build of this program.
pub(super) struct Worker {
    program: PathBuf,
    /// The directory with this build's earlier results. A run is deterministic, so they stay valid.
    cache: Option<PathBuf>,
}

impl Worker {
    pub(super) fn new(program: PathBuf, caches: Option<&Path>) -> io::Result<Self> {
        let mut cache = None;
        if let Some(caches) = caches {
            fs::create_dir_all(cache.insert(caches.join(fingerprint(&fs::read(&program)?))))?;
        }
        Ok(Self { program, cache })
    }

    pub(super) fn run(&self, job: &Job) -> io::Result<(Situation, Outcome)> {
        let request = serde_json::to_vec(job)?;
        let is_traced = matches!(job, Job::Run(_, Variation { is_traced: true, .. }));
        let file = self.cache.as_ref().filter(|_| !is_traced).map(|cache| cache.join(fingerprint(&request)));

        // An interrupted write leaves a file that does not parse.
        if let Some(result) =
            file.as_ref().and_then(|file| serde_json::from_slice(&fs::read(file).ok()?).ok())
        {
            return Ok(result);
        }

        let mut child = Command::new(&self.program)
            .arg("situation-worker")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(if is_traced { Stdio::inherit() } else { Stdio::piped() })
            .spawn()?;
        child.stdin.take().expect("the input is a pipe").write_all(&request)?;
        let output = child.wait_with_output()?;

        if !output.status.success() {
            let details = format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
            return Ok((job.situation().clone(), Outcome::new(Verdict::Panicked, details)));
        }
        if let Some(file) = file {
            fs::write(file, &output.stdout)?;
        }
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

fn fingerprint(bytes: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Calls `work` for each item on several threads, and returns the results in no particular order.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> io::Result<R> + Sync,
) -> io::Result<Vec<R>> {
    let queue = std::sync::Mutex::new(items.iter());
    let next = || queue.lock().expect("no thread panics while it takes an item").next();
    let drain = || core::iter::from_fn(next).map(&work).collect::<io::Result<Vec<R>>>();

    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(drain)).collect();
        let mut results = Vec::new();
        for thread in threads {
            results.extend(thread.join().expect("a panic of the core stays in its process")?);
        }
        Ok(results)
    })
}
