//! Notifications to a service manager, such as systemd with `Type=notify`. They do nothing without
//! `NOTIFY_SOCKET`.

use std::ffi::OsStr;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io};

use rustix::time::{ClockId, clock_gettime};

use crate::base::label::harmless;

/// The time that the agent needs to exit once its jobs have stopped. It equals `TimeoutStopSec` in the unit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// Reports that the agent accepts requests.
pub(crate) fn ready(status: &str) {
    notify(&format!("READY=1\nSTATUS={}\n", harmless(status)));
}

/// Reports the start of a configuration reload. [`reloaded`] reports its completion.
pub(crate) fn reloading() {
    if let Ok(now) = Duration::try_from(clock_gettime(ClockId::Monotonic)) {
        notify(&format!("RELOADING=1\nMONOTONIC_USEC={}\n", now.as_micros()));
    }
}

pub(crate) fn reloaded() {
    notify("READY=1\n");
}

/// Reports that the agent is shutting down.
pub(crate) fn stopping() {
    notify("STOPPING=1\n");
}

/// Extends the service manager's stop timeout, because the leave starts up to `delay` later.
pub(crate) fn delay_stop(delay: Duration) {
    let micros = delay.saturating_add(EXIT_TIMEOUT).as_micros();
    notify(&format!("EXTEND_TIMEOUT_USEC={micros}\n"));
}

/// Sends lines of the form `NAME=VALUE`, as sd_notify(3) defines them.
fn notify(message: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    // An unreachable service manager must not stop the agent.
    let _ = send(&socket, message);
}

fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address(socket)?).map(drop)
}

/// Parses `NOTIFY_SOCKET`: a path, or `@` and a name in the abstract namespace of Linux.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::linux::net::SocketAddrExt;

    use super::*;

    #[test]
    fn service_manager_is_notified_on_an_abstract_socket() {
        let name = format!("bruit-test-{}", std::process::id());
        let addr = SocketAddr::from_abstract_name(&name).expect("a short name");
        let manager = UnixDatagram::bind_addr(&addr).expect("bound");
        send(format!("@{name}").as_ref(), "READY=1\n").expect("sent");
        let mut bytes = [0; 64];
        let len = manager.recv(&mut bytes).expect("received");
        assert_eq!(&bytes[..len], b"READY=1\n");
    }
}
