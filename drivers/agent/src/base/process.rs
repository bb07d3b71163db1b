//! Process inspection: ignored signals, and on Linux the contents of `/proc/PID/stat`.

use std::process::{Command, Stdio};

/// The parent of a process, and whether the process still runs.
#[cfg(target_os = "linux")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcessStat {
    pub(crate) parent: i32,
    pub(crate) is_running: bool,
}

#[cfg(target_os = "linux")]
impl ProcessStat {
    pub(crate) fn of(pid: i32) -> Option<Self> {
        Self::parse(&std::fs::read(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Parses the format of proc_pid_stat(5).
    fn parse(stat: &[u8]) -> Option<Self> {
        // The name is in parentheses, and may contain any bytes.
        let after_name = stat.rsplit(|byte| *byte == b')').next()?;
        let mut fields = str::from_utf8(after_name).ok()?.split_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?.parse().ok()?;
        let threads = fields.nth(15)?;

        // A process also appears as a zombie if only its main thread has exited, so check the thread count
        // too.
        Some(Self { parent, is_running: !matches!(state, "Z" | "X") || threads != "1" })
    }
}

/// Whether this process ignores a signal.
pub(crate) fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").ok();
    status
        .as_deref()
        .and_then(|status| is_in_mask(status, signal))
        .unwrap_or_else(|| is_ignored_by_child(signal))
}

/// Reads the mask of ignored signals in `/proc/self/status`, as Linux writes it.
fn is_in_mask(status: &str, signal: i32) -> Option<bool> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    Some(u64::from_str_radix(mask.trim(), 16).ok()? >> (signal - 1) & 1 == 1)
}

/// Checks whether this process ignores a signal, without using `/proc`. A child shell inherits the ignored
/// signals, so the check is whether such a shell survives the signal.
fn is_ignored_by_child(signal: i32) -> bool {
    // Bash ignores SIGQUIT for itself, but restores it for the program `kill` that replaces it.
    let script = format!("ulimit -c 0; kill -{signal} $$; exec kill -{signal} $$");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &script]).stdin(Stdio::null()).stderr(Stdio::null());
    shell.status().is_ok_and(|status| status.code().is_some())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use signal_hook::consts::{SIGHUP, SIGINT, SIGUSR1};
    use signal_hook::flag;

    use super::*;

    #[test]
    fn ignored_signal_mask_is_parsed() {
        let status = "SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\nSigCgt:\t0000000000000000\n";
        assert_eq!([SIGHUP, SIGINT].map(|signal| is_in_mask(status, signal)), [Some(true), Some(false)]);
        assert_eq!(is_in_mask("", SIGHUP), None);
    }

    #[test]
    fn child_process_detects_ignored_signals() {
        assert_eq!(is_ignored_by_child(SIGHUP), is_ignored(SIGHUP));
        flag::register(SIGUSR1, Arc::default()).expect("the signal can be caught");
        assert!(!is_ignored_by_child(SIGUSR1), "a child does not inherit signal handlers");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn proc_stat_is_parsed_for_any_process_name() {
        let stat = |state: &str, threads: u32| {
            let fields = format!(" {state} 7 8 9 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 4711 0\n");
            ProcessStat::parse(&[b"12 (a) R \xff)", fields.as_bytes()].concat())
        };
        let expected = [true, false, true].map(|is_running| Some(ProcessStat { parent: 7, is_running }));
        assert_eq!([stat("S", 1), stat("Z", 1), stat("Z", 2)], expected);
    }
}
