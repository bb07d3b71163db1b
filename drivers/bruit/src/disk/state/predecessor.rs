//! The note in the lock file, from which a member learns that its previous process has exited (rule E28).
//!
//! ```text
//! KERNEL DEVICE INODE +BOOT     written at the start
//! CLOCK_OFFSET NANOSECONDS      added at a stop, by a voter that has saved its state
//! ```
//!
//! A process keeps the file locked for as long as it has tokens. A process that locks the same file under the same
//! kernel therefore knows that the noted one has none. A copy of the file has another inode or kernel, unless
//! it is part of a memory snapshot of the whole machine. An old note is still true, so the note needs no fsync.
//!
//! The exit of a process does not stop the other processes to which it has passed the deadline of a lock. It
//! therefore *withdraws* its note first, by emptying the file. Release 0.1.5 does not, so only a note with the plus
//! sign counts.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use crate::base::clock::raw_nanos;
use crate::disk::directory::{DirLock, LOCK_FILE};

/// A process that has held the same lock file before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    pub(crate) boot: u64,
    /// How long ago it has stopped, or zero if that is unknown.
    pub(crate) stopped_for: Duration,
}

/// A reading of the kernel's boot clock.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Uptime {
    /// What the time namespace of the process adds to the clock. Readings with different offsets are not compared.
    offset: String,
    nanos: u64,
}

impl Uptime {
    fn now() -> Option<Self> {
        // The file shows the namespace of this process's children, which is normally its own.
        let namespace = |name| fs::read_link(Path::new("/proc/self/ns").join(name)).ok();
        let offset = match fs::read_to_string("/proc/self/timens_offsets") {
            Ok(offsets) if namespace("time")? == namespace("time_for_children")? => {
                offsets.split_whitespace().collect::<Vec<_>>().join(":")
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => "none".to_owned(),
            Ok(_) | Err(_) => return None,
        };
        Some(Self { offset, nanos: raw_nanos() })
    }
}

/// Identifies a locked file. Returns `None` on systems other than Linux.
fn place_of(lock: &DirLock) -> Option<String> {
    let kernel =
        fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().filter(|_| cfg!(target_os = "linux"))?;
    let (device, inode) = lock.identity()?;
    Some(format!("{} {device} {inode}", kernel.trim()))
}

/// Reads the note in the lock file of `dir`, which `lock` has locked.
pub(super) fn read(dir: &Path, lock: &DirLock) -> Option<Predecessor> {
    let note = fs::read_to_string(dir.join(LOCK_FILE)).ok()?;
    parse(&note, &place_of(lock)?, Uptime::now().as_ref())
}

fn parse(note: &str, place: &str, now: Option<&Uptime>) -> Option<Predecessor> {
    let (start, stop) = note.split_once('\n')?;
    let boot = start.strip_prefix(place)?.strip_prefix(" +")?.parse().ok()?;

    let since_stop = |now: &Uptime| {
        let stopped_at: u64 =
            stop.strip_prefix(&now.offset)?.strip_prefix(' ')?.strip_suffix('\n')?.parse().ok()?;
        now.nanos.checked_sub(stopped_at)
    };
    Some(Predecessor { boot, stopped_for: Duration::from_nanos(now.and_then(since_stop).unwrap_or(0)) })
}

/// Returns the note of a running process, or `None` if this system cannot prove its exit.
pub(super) fn start_note(lock: &DirLock, boot: u64) -> Option<String> {
    Some(format!("{} +{boot}\n", place_of(lock)?))
}

/// Returns the note of a process whose node has handled its last event.
pub(super) fn stop_note(lock: &DirLock, boot: u64) -> Option<String> {
    let Uptime { offset, nanos } = Uptime::now()?;
    Some(format!("{}{offset} {nanos}\n", start_note(lock, boot)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_counts_only_for_the_same_file_and_its_time_only_for_the_same_clock() {
        let now = Uptime { offset: "0".to_owned(), nanos: 900 };
        let read = |note| {
            parse(note, "kernel 1 2", Some(&now)).map(|found| (found.boot, found.stopped_for.as_nanos()))
        };

        assert_eq!(read("kernel 1 2 +7\n0 100\n"), Some((7, 800)));
        for note in
            ["kernel 1 2 +7\n", "kernel 1 2 +7\n0:5 100\n", "kernel 1 2 +7\n0 10", "kernel 1 2 +7\n0 901\n"]
        {
            assert_eq!(read(note), Some((7, 0)), "{note:?}");
        }
        for note in ["", "other 1 2 +7\n", "kernel 1 23 +7\n", "kernel 9 2 +7\n", "kernel 1 2 +7"] {
            assert_eq!(read(note), None, "{note:?}");
        }
    }

    #[test]
    fn note_of_a_release_that_never_withdraws_it_does_not_count() {
        assert_eq!(parse("kernel 1 2 7\n", "kernel 1 2", None), None);
    }
}
