//! Shrinks the send buffer of a client's socket, so that the agent soon notices if the client stops reading.

use std::os::fd::AsFd;

use rustix::net::sockopt::{set_socket_send_buffer_size, socket_send_buffer_size};

/// Linux raises this size to its minimum, which holds [`WATCHED_BUFFER_LINES`].
const WATCHED_BUFFER_BYTES: usize = 512;
pub(super) const WATCHED_BUFFER_LINES: u32 = 6;

/// Shrinks the buffer, and returns its usual size.
pub(super) fn watch_reads(socket: &impl AsFd) -> Option<usize> {
    let usual_bytes = socket_send_buffer_size(socket).ok();
    // If this fails, the client's silence only shows later.
    let _ = set_socket_send_buffer_size(socket, WATCHED_BUFFER_BYTES);
    usual_bytes
}

pub(super) fn restore_buffer(socket: &impl AsFd, usual_bytes: Option<usize>) {
    if let Some(bytes) = usual_bytes {
        // Linux reports twice the size that was set.
        let _ =
            set_socket_send_buffer_size(socket, if cfg!(target_os = "linux") { bytes / 2 } else { bytes });
    }
}
