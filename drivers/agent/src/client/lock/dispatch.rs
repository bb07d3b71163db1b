//! The entry point of the internal processes of `bruit lock`.

use std::io::stdin;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::{env, fs};

use super::internal::{INTERNAL_FLAG, InheritedFds, JOB, SUPERVISOR};
#[cfg(target_os = "linux")]
use super::{internal::WITNESS, witness};
use super::{job, supervisor};
use crate::base::failure::Failure;

/// Runs an internal process if the arguments select one, and otherwise returns `None`.
pub(crate) fn run_internal() -> Option<Result<(), Failure>> {
    let mut args = env::args_os().skip(1);
    let name = args.next().filter(|marker| marker == INTERNAL_FLAG).and(args.next())?.into_string().ok()?;
    let run = match name.as_str() {
        JOB => return Some(job::exec(args)),
        SUPERVISOR => supervisor::run,
        #[cfg(target_os = "linux")]
        WITNESS => witness::run,
        _ => return None,
    };

    let _ = fs::write("/proc/self/comm", &name);
    let inherited = InheritedFds::list().unwrap_or_default();
    let wrapper = stdin().as_fd().try_clone_to_owned().map(UnixStream::from);
    Some(wrapper.and_then(|wrapper| run(wrapper, inherited)).map_err(Failure::refused))
}
