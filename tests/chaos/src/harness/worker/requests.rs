//! Sends requests to the shards, and witnesses their fate in the file system.
//!
//! The task that takes a request creates a file with the request's name, and so does a sender that is told that
//! the request was not handled. A worker that finds that file already there reports a violation.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{process, thread};

use bruit::errors::RequestError;
use bruit::{Request, Shards};

use crate::harness::context::monotonic;

const DIRECTORY: &str = "requests";
const INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(3);

/// Counts the requests of all threads of this process.
static SERIAL: AtomicU64 = AtomicU64::new(0);

/// The files of all workers.
#[derive(Debug)]
pub(super) struct Witness(PathBuf);

impl Witness {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(DIRECTORY);
        fs::create_dir_all(&path).map(|()| Self(path))
    }

    fn claim(&self, name: &str, fate: &str) -> io::Result<File> {
        File::create_new(self.0.join(name)).map_err(|error| {
            io::Error::other(format!(
                "request {name} is {fate}, but may have been taken or refused before: {error}"
            ))
        })
    }

    /// Takes a request, and responds with its payload.
    pub(super) fn handle(&self, request: Request) -> io::Result<()> {
        self.claim(&String::from_utf8_lossy(request.key()), "taken")?.set_len(1)?;
        let payload = request.payload().to_vec();
        request.respond(payload);
        Ok(())
    }

    /// Sends one request after another until `stop` is set. Every fiftieth has many fragments.
    pub(super) fn send(&self, shards: &Shards, stop: &AtomicBool) -> io::Result<()> {
        for number in (0_u32..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            // Process ids are reused, and two threads can read the same time.
            let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
            let name = format!("{}-{}-{serial}", process::id(), monotonic().as_micros());
            let payload = name.repeat(if number % 50 == 0 { 1_000 } else { 4 });

            match shards.request_within(&name, &payload, TIMEOUT) {
                Ok(response) if response == payload.as_bytes() => {}
                Err(RequestError::Unknown) => {}
                Err(RequestError::Unavailable | RequestError::Overloaded | RequestError::Rejected(_)) => {
                    self.claim(&name, "refused")?;
                }
                other => {
                    return Err(io::Error::other(format!("request {name} has a false result: {other:?}")));
                }
            }
            thread::sleep(INTERVAL);
        }
        Ok(())
    }
}

/// Returns the numbers of the requests that were taken, and of those that were refused.
pub(in crate::harness) fn count(dir: &Path) -> io::Result<(usize, usize)> {
    let lengths = fs::read_dir(dir.join(DIRECTORY))?.map(|entry| Ok(entry?.metadata()?.len()));
    let lengths: Vec<u64> = lengths.collect::<io::Result<_>>()?;
    let taken = lengths.iter().filter(|len| **len > 0).count();
    Ok((taken, lengths.len() - taken))
}
