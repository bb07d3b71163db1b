//! The commands that print several replies: `listen`, and `broadcast --report`. Also reads the payload of a
//! broadcast.

use std::ffi::OsStr;
use std::io::{Read, Write, stdin, stdout};
use std::os::fd::AsFd as _;
use std::time::Duration;
use std::{io, process, thread};

use bruit::core::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::base::command;
use crate::base::failure::Failure;
use crate::base::output::write_failure;
use crate::client::connection::{Agent, RESPONSE_TIMEOUT};
use crate::client::text::text;
use crate::protocol::Reply;

/// The maximum payload size under any configuration.
const PAYLOAD_BYTES_MAX: usize = FRAGMENTS_MAX * FRAGMENT_BYTES;

/// Whether standard output still has a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Open,
    /// The reader has closed the pipe or the terminal, so it wants no more.
    Closed,
}

/// Returns the payload for an argument: the argument itself, or all of standard input for `-`.
pub(crate) fn payload(arg: &OsStr) -> Result<Vec<u8>, Failure> {
    if arg != "-" {
        return Ok(arg.as_encoded_bytes().to_vec());
    }

    let mut payload = Vec::new();
    let read = stdin().lock().take(PAYLOAD_BYTES_MAX as u64 + 1).read_to_end(&mut payload);
    read.map_err(|error| Failure::Usage(format!("cannot read standard input: {error}")))?;
    if payload.len() > PAYLOAD_BYTES_MAX {
        return Err(Failure::Refused(format!(
            "payload too large: it exceeds {PAYLOAD_BYTES_MAX} bytes, the maximum for any configuration"
        )));
    }
    Ok(payload)
}

/// Prints the delivery reports of a broadcast, up to the final report.
pub(crate) fn report(agent: &mut Agent<'_>, within: Duration, json: bool) -> Result<(), Failure> {
    loop {
        let reply = agent.reply(Some(within.saturating_add(RESPONSE_TIMEOUT)))?;
        // Ignore a closed standard output, because the exit code still reports the result.
        show(&reply, json)?;
        if let Reply::All { .. } = reply {
            return Ok(());
        }
        if let Reply::TimedOut { .. } = reply {
            return Err(Failure::Refused("not all members acknowledged the broadcast in time".to_owned()));
        }
    }
}

/// Prints replies until Ctrl-C, or until standard output is closed.
pub(crate) fn listen(agent: &mut Agent<'_>, json: bool) -> Result<(), Failure> {
    exit_on_signals()?;
    exit_on_closed_output()?;
    loop {
        let reply = agent.reply(None)?;
        if show(&reply, json)? == Output::Closed {
            return Ok(());
        }
        if let Reply::Ended {} = reply {
            return Err(Failure::NoAgent("the agent has exited".to_owned()));
        }
    }
}

/// Exits the process once its pipe or its terminal is closed. A quiet cluster causes no write that would show
/// that.
pub(super) fn exit_on_closed_output() -> Result<(), Failure> {
    let exit_when_closed = || {
        if closes_within(PollTimeout::NONE) {
            command::kill_all();
            process::exit(0);
        }
    };
    thread::Builder::new()
        .name("bruit-output".to_owned())
        .spawn(exit_when_closed)
        .map(drop)
        .map_err(Failure::refused)
}

/// Returns whether standard output is closed, or closes within this time.
fn closes_within(timeout: PollTimeout) -> bool {
    // Without requested events, only a hang-up or an error ends the wait.
    let out = stdout();
    let mut outputs = [PollFd::new(out.as_fd(), PollFlags::empty())];
    while poll(&mut outputs, timeout) == Err(Errno::EINTR) {}

    outputs[0].revents().is_some_and(|events| events.intersects(PollFlags::POLLERR | PollFlags::POLLHUP))
}

/// Exits the process gracefully on Ctrl-C.
pub(crate) fn exit_on_signals() -> Result<(), Failure> {
    let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(Failure::refused)?;
    let exit_on_signal = move || {
        if signals.forever().next().is_some() {
            command::kill_all();
            process::exit(0);
        }
    };
    thread::Builder::new()
        .name("bruit-signals".to_owned())
        .spawn(exit_on_signal)
        .map_err(Failure::refused)?;
    Ok(())
}

/// Prints a reply. Fails if a reader that still wants the output would miss it, as on a full disk.
pub(crate) fn show(reply: &Reply, json: bool) -> Result<Output, Failure> {
    let line =
        if json { serde_json::to_string(reply).map_err(Failure::refused)? + "\n" } else { text(reply) };

    let mut out = stdout().lock();
    match out.write_all(line.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(Output::Open),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe || closes_within(PollTimeout::ZERO) => {
            Ok(Output::Closed)
        }
        Err(error) => Err(write_failure(error)),
    }
}
