//! Messages of `bruit lock`. They are dropped if standard error is full, so that the client never blocks.

use std::io::stderr;
use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::base::failure::Failure;
use crate::base::output::warn;

/// How long an exiting process waits for standard error to become writable for its last message.
const LAST_MESSAGE_TIMEOUT_MS: u16 = 1_000;

/// Prints a message unless that would block.
pub(super) fn warn_if_writable(text: &str) {
    if is_writable(PollTimeout::ZERO) {
        warn(text);
    }
}

/// Returns the failure that exits with `code`. It omits the message if printing it would block.
pub(super) fn exit_failure(code: u8, text: String) -> Failure {
    let is_printable = !text.is_empty() && is_writable(LAST_MESSAGE_TIMEOUT_MS.into());
    Failure::Exit(code, if is_printable { text } else { String::new() })
}

fn is_writable(within: PollTimeout) -> bool {
    let stderr = stderr();
    poll(&mut [PollFd::new(stderr.as_fd(), PollFlags::POLLOUT)], within).is_ok_and(|ready| ready > 0)
}
