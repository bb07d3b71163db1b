//! The internal processes of `bruit lock`. Each one re-executes this binary with a hidden first argument,
//! because running code between `fork` and `exec` would need `unsafe`.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command};

/// The names of the helper processes. They do not contain "bruit", so that `pkill bruit` does not match them.
pub(super) const SUPERVISOR: &str = "lock-supervisor";
#[cfg(target_os = "linux")]
pub(super) const WITNESS: &str = "lock-witness";
pub(super) const JOB: &str = "lock-job";
pub(super) const INTERNAL_FLAG: &str = "--internal";
const OWN_EXECUTABLE: &str = "/proc/self/exe";

/// Returns a command that starts the internal process with this name.
pub(super) fn command(name: &str) -> Command {
    let mut command = own_program(name);
    command.args([INTERNAL_FLAG, name]);
    command
}

/// Returns a command that starts this program under the given process name.
pub(super) fn own_program(name: &str) -> Command {
    let mut command;
    if Path::new(OWN_EXECUTABLE).exists() {
        command = Command::new(OWN_EXECUTABLE);
        command.arg0(name).args(loader_arguments());
    } else {
        // Without `/proc`, `current_exe` fails on Linux, so fall back to `argv[0]`. The child keeps that path
        // as its own `argv[0]`, because it needs the path to start the next process.
        let first_argument = |_| env::args_os().next().unwrap_or_default().into();
        command = Command::new(env::current_exe().unwrap_or_else(first_argument));
    }
    command
}

/// Returns the arguments that the dynamic loader has consumed: its options and the path of this program.
///
/// There are none unless the program was started as `ld.so bruit`, where `/proc/self/exe` is the loader.
fn loader_arguments() -> Vec<OsString> {
    let line = fs::read("/proc/self/cmdline").unwrap_or_default();
    let args = line.strip_suffix(&[0]).unwrap_or(&line).split(|byte| *byte == 0);

    let consumed = args.clone().count().saturating_sub(env::args_os().len());
    args.skip(1).take(consumed).map(|arg| OsStr::from_bytes(arg).to_owned()).collect()
}

/// Starts an internal process that inherits exactly the current signal dispositions.
pub(super) fn spawn(command: impl Fn() -> io::Result<Command>) -> io::Result<Child> {
    // glibc's `posix_spawn` would leave two signals ignored in the child, so set the group id, which makes
    // std use `fork` instead. Setting the id fails in a user namespace that does not map it. In that case,
    // spawn again without setting the id.
    command()?.gid(rustix::process::getegid().as_raw()).spawn().or_else(|_| command()?.spawn())
}

/// The file descriptors above 2 that this process has inherited. Only the job should keep them open.
/// Otherwise the reader of a pipe would not see end of file when the job closes that pipe.
#[derive(Debug, Default)]
pub(super) struct InheritedFds(Vec<RawFd>);

impl InheritedFds {
    /// Lists the inherited descriptors. Must be called before the process opens anything. Returns `None`
    /// unless `/proc` is mounted for this PID namespace.
    pub(super) fn list() -> Option<Self> {
        fs::read_link("/proc/self").ok().filter(|pid| pid.as_os_str() == &*std::process::id().to_string())?;
        let entries = fs::read_dir("/proc/self/fd").ok()?.flatten();
        let mut open: Vec<RawFd> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        // Skip the descriptor that was used to read the directory, which is closed by now.
        open.retain(|fd| *fd > 2 && fs::symlink_metadata(format!("/proc/self/fd/{fd}")).is_ok());
        Some(Self(open))
    }

    /// Closes these descriptors, standard input and standard output.
    pub(super) fn close(self) {
        for fd in self.0 {
            let _ = nix::unistd::close(fd);
        }
        if let Ok(null) = null() {
            let _ = rustix::stdio::dup2_stdin(&null);
            let _ = rustix::stdio::dup2_stdout(&null);
        }
    }

    /// Like [`Self::close`], but also closes standard error.
    pub(super) fn close_with_stderr(self) {
        self.close();
        let _ = null().map(rustix::stdio::dup2_stderr);
    }
}

fn null() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/null")
}
