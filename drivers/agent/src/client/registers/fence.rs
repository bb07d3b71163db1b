//! Selects the fencing token of a register command, so that a job under `bruit lock` cannot forget it.

use std::env;
use std::ffi::OsString;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use crate::base::failure::Failure;
use crate::cli::FenceArgs;
use crate::client::connection::connect;
use crate::protocol::registers::FenceView;

/// The variable in which a job receives the [address](agent_address) of the agent that granted its lock.
pub(crate) const AGENT_VARIABLE: &str = "BRUIT_LOCK_AGENT";

/// Returns the path that the agent has bound, which is the same however a client has found the socket.
pub(crate) fn agent_address(stream: &UnixStream) -> OsString {
    let addr = stream.peer_addr().ok();
    addr.and_then(|addr| Some(addr.as_pathname()?.into())).unwrap_or_default()
}

/// Returns the lock under which this process runs.
pub(crate) fn job_fence() -> Result<FenceView, Failure> {
    let variable = |name| {
        env::var(name).ok().filter(|value| !value.is_empty()).ok_or_else(|| {
            Failure::Usage(format!(
                "--fenced needs {name}; run this command under `bruit lock NAME -- COMMAND`"
            ))
        })
    };
    Ok(FenceView { lock: variable("BRUIT_LOCK")?, token: variable("BRUIT_TOKEN")? })
}

/// Returns the fence of a command that goes to the agent at `control`.
pub(super) fn select(args: FenceArgs, control: Option<PathBuf>) -> Result<Option<FenceView>, Failure> {
    if let Some(is_fenced) = args.fenced {
        return is_fenced.then(job_fence).transpose();
    }
    let Ok(fence) = job_fence() else { return Ok(None) };

    // Another agent may belong to another cluster, where the token means nothing.
    let Some(granter) = env::var_os(AGENT_VARIABLE) else { return Ok(Some(fence)) };
    Ok((agent_address(&connect(control)?) == granter).then_some(fence))
}
