//! Drains the output of background processes that commands leave running, and reaps orphans as PID 1.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use rustix::process::WaitOptions;

use super::groups;

/// The interval at which pipes are drained and orphans are reaped.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The output pipes of background processes. A thread drains them while the list is not empty.
static STREAMS: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// Discards a pipe's data until end of file, so that the writing process never blocks.
pub(super) fn discard_output(stream: OwnedFd) {
    let mut streams = STREAMS.lock().unwrap_or_else(PoisonError::into_inner);
    streams.push(File::from(stream));
    if streams.len() == 1 {
        // If the thread cannot start, the writer blocks once the pipe is full.
        let _ = thread::Builder::new().name("bruit-background".to_owned()).spawn(drain_all);
    }
}

fn drain_all() {
    loop {
        thread::sleep(POLL_INTERVAL);
        let mut streams = STREAMS.lock().unwrap_or_else(PoisonError::into_inner);
        streams.retain_mut(drain);
        if streams.is_empty() {
            return;
        }
    }
}

/// Discards the available data. Returns whether the pipe is still open.
fn drain(stream: &mut File) -> bool {
    let mut block = [0; 65_536];
    for _ in 0..64 {
        match stream.read(&mut block) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => return matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        }
    }
    true
}

/// Starts a thread that reaps zombies if the agent is PID 1, which adopts all orphans of a container.
pub(crate) fn start_reaper() -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }

    let reap = || {
        loop {
            thread::sleep(POLL_INTERVAL);
            let mut groups = groups();
            while let Ok(Some((pid, status))) = rustix::process::wait(WaitOptions::NOHANG) {
                if let Some(exit_status) = groups.get_mut(&pid.as_raw_nonzero().get()) {
                    *exit_status = Some(ExitStatus::from_raw(status.as_raw()));
                }
            }
        }
    };
    thread::Builder::new().name("bruit-reaper".to_owned()).spawn(reap).map(drop)
}
