//! One connection to the control socket, served by its own thread. Every request on it gets a response.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{self, BufRead as _, BufWriter, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use bruit::errors::RecvError;
use bruit::{Bruit, DriverNotice, Notices};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, SendFlags, recv, send};

use super::capacity::{Capacity, SUBSCRIPTIONS_MAX};
use serde::Serialize;

use crate::base::paths::ignore_disconnect;
use crate::member::send_buffer::{WATCHED_BUFFER_LINES, restore_buffer, watch_reads};
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{REQUEST_BYTES_MAX, REQUEST_TOO_LARGE, Reply, Response};

/// A caller that sends no request for this time is disconnected.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a waiting thread checks its connection.
pub(crate) const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const DISCONNECTED_MESSAGE: &str = "the client has disconnected";

const READ_BYTES: usize = 8 * 1_024;
/// A longer response is sent in pieces, so that its JSON is never in memory as a whole.
const WRITE_BYTES: usize = 64 * 1_024;

/// A client connection that is waiting for its next request, with any bytes that were read but not yet
/// parsed.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: UnixStream,
    pub(crate) unread: Vec<u8>,
}

impl Connection {
    pub(super) const fn new(stream: UnixStream) -> Self {
        Self { stream, unread: Vec::new() }
    }
}

/// The client that sent a request.
#[derive(Debug)]
pub(crate) struct Caller<'a> {
    stream: UnixStream,
    unread: RefCell<Vec<u8>>,
    capacity: &'a Capacity,
}

impl<'a> Caller<'a> {
    pub(super) fn new(Connection { stream, unread }: Connection, capacity: &'a Capacity) -> Self {
        Self { stream, unread: RefCell::new(unread), capacity }
    }

    pub(super) fn into_connection(self) -> Connection {
        Connection { stream: self.stream, unread: self.unread.into_inner() }
    }

    pub(super) fn set_timeouts(&self) -> io::Result<()> {
        self.stream.set_nonblocking(false)?;
        ignore_disconnect(self.stream.set_read_timeout(Some(IDLE_TIMEOUT)))?;
        ignore_disconnect(self.stream.set_write_timeout(Some(IDLE_TIMEOUT)))
    }

    /// Reads more bytes, and returns their number, which is 0 at the end of the connection.
    fn read(&self, flags: RecvFlags) -> io::Result<usize> {
        let mut buffer = [0; READ_BYTES];
        let (len, _) = retry_on_intr(|| recv(&self.stream, &mut buffer, flags))?;
        self.unread.borrow_mut().extend_from_slice(&buffer[..len]);
        Ok(len)
    }

    /// Removes the first complete line. The first `scanned` bytes are known to contain no line break.
    fn take_line(&self, scanned: usize) -> Option<Vec<u8>> {
        let mut unread = self.unread.borrow_mut();
        let mut unscanned = &unread[scanned..unread.len().min(REQUEST_BYTES_MAX)];
        let len = scanned + unscanned.skip_until(b'\n').ok()?;
        if !unread[..len].ends_with(b"\n") {
            return None;
        }

        let rest = unread.split_off(len);
        Some(std::mem::replace(&mut unread, rest))
    }

    /// Returns whether a whole further request has arrived already.
    pub(super) fn has_request(&self) -> bool {
        let has_line = || self.unread.borrow().iter().take(REQUEST_BYTES_MAX).any(|byte| *byte == b'\n');
        has_line() || self.read(RecvFlags::DONTWAIT).is_ok() && has_line()
    }

    /// Waits for the next request. Returns `None` if the connection must be closed.
    pub(super) fn next_request(&self) -> io::Result<Option<Vec<u8>>> {
        let mut scanned = 0;
        let refusal = loop {
            if let Some(line) = self.take_line(scanned) {
                return Ok(Some(line));
            }

            scanned = self.unread.borrow().len();
            if scanned >= REQUEST_BYTES_MAX {
                break Refusal::new(Code::TooLarge, REQUEST_TOO_LARGE);
            }

            match self.read(RecvFlags::empty()) {
                Ok(1..) => {}
                _ if scanned == 0 => return Ok(None),
                _ => break Refusal::invalid("incomplete request: end each request with a line break"),
            }
        };

        self.send(&Response::Refused(refusal))?;
        Ok(None)
    }

    /// Refuses a connection for which no thread is available. Sending the refusal cannot block, because the
    /// send buffer is still empty.
    pub(super) fn refuse(self, text: String) {
        let _ = self.read(RecvFlags::DONTWAIT);
        let _ = self.send(&Response::Refused(Refusal::new(Code::Overloaded, text)));
    }

    pub(super) fn send(&self, response: &impl Serialize) -> io::Result<()> {
        let mut writer = BufWriter::with_capacity(WRITE_BYTES, &self.stream);
        let written = serde_json::to_writer(&mut writer, response).map_err(io::Error::from);
        let flushed = written.and_then(|()| writer.write_all(b"\n")).and_then(|()| writer.flush());

        // After a timeout, a dropped writer would wait for the client once more.
        drop(writer.into_parts());
        flushed
    }

    /// Sends an intermediate reply to the current request.
    pub(crate) fn reply(&self, reply: Reply) -> io::Result<()> {
        self.send(&Response::Ok(reply))
    }

    /// Sends an intermediate reply that is encoded like a [`Reply`].
    pub(crate) fn reply_with(&self, reply: &impl Serialize) -> io::Result<()> {
        self.send(&BTreeMap::from([("ok", reply)]))
    }

    /// Sends a line for the user, before the result of an administrative request.
    pub(crate) fn note(&self, text: String) {
        let _ = self.reply(Reply::Note { text });
    }

    /// Dedicates the connection to an endless stream of replies.
    pub(crate) fn subscribe(&self) -> Result<Subscription<'_>, Refusal> {
        if !self.capacity.try_add_subscription() {
            let text =
                format!("too many clients are subscribed to this agent: the limit is {SUBSCRIPTIONS_MAX}");
            return Err(Refusal::new(Code::Overloaded, text));
        }
        Ok(Subscription { caller: self })
    }

    /// Disables the write timeout. A slow subscriber stays connected, and is notified of dropped replies.
    pub(crate) fn disable_write_timeout(&self) -> io::Result<()> {
        self.stream.set_write_timeout(None)
    }

    /// The caller's process id, if the system reports it. A process in another PID namespace has none.
    pub(crate) fn process(&self) -> Option<i32> {
        #[cfg(target_os = "linux")]
        return nix::sys::socket::getsockopt(&self.stream, nix::sys::socket::sockopt::PeerCredentials)
            .ok()
            .map(|peer| peer.pid())
            .filter(|pid| *pid != 0);
        #[cfg(not(target_os = "linux"))]
        None
    }

    /// Returns whether the client can no longer read a reply. It still can if it has closed only its sending side.
    pub(crate) fn has_hung_up(&self) -> bool {
        send(&self.stream, &[], SendFlags::DONTWAIT) == Err(Errno::PIPE)
    }

    /// Returns whether the client is still connected, without consuming any pending request.
    pub(crate) fn is_connected(&self) -> bool {
        let peeked = recv(&self.stream, &mut [0], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        matches!(peeked, Ok((1.., _)) | Err(Errno::AGAIN | Errno::INTR))
    }
}

/// A guard that counts its connection towards the limit on subscriptions.
#[derive(Debug)]
pub(crate) struct Subscription<'a> {
    caller: &'a Caller<'a>,
}

impl Subscription<'_> {
    /// Waits for the next notice. Returns `None` once the node has stopped, and fails if the caller is gone.
    pub(crate) fn next(&self, notices: &mut Notices) -> Result<Option<DriverNotice>, Refusal> {
        loop {
            self.refuse_requests()?;
            match notices.recv_timeout(LIVENESS_CHECK_INTERVAL) {
                Ok(notice) => return Ok(Some(notice)),
                Err(RecvError::Timeout) if self.caller.is_connected() => {}
                Err(RecvError::Timeout) => return Err(DISCONNECTED_MESSAGE.into()),
                Err(RecvError::Ended) => return Ok(None),
            }
        }
    }

    /// Waits for the next item of a watch, which `next_within` returns. Returns `None` once the node has stopped, and
    /// fails if the caller is gone.
    pub(crate) fn next_item<T>(
        &self,
        mut next_within: impl FnMut(Duration) -> Option<T>,
        bruit: &Bruit,
    ) -> Result<Option<T>, Refusal> {
        loop {
            self.refuse_requests()?;
            if let Some(item) = next_within(LIVENESS_CHECK_INTERVAL) {
                return Ok(Some(item));
            }

            if bruit.stopped_within(Duration::ZERO).is_some() {
                return Ok(next_within(Duration::ZERO));
            }
            if !self.caller.is_connected() {
                return Err(DISCONNECTED_MESSAGE.into());
            }
        }
    }

    /// Waits until the node has stopped. Fails as soon as the caller is gone.
    pub(crate) fn wait_until_stopped(&self, bruit: &Bruit) -> Result<(), Refusal> {
        self.next_item(|within| self.wait_for_input(within), bruit).map(drop)
    }

    /// Like [`wait_until_stopped`](Self::wait_until_stopped), but also returns once the caller has read nothing for `ttl`.
    pub(crate) fn wait_while_read(&self, ttl: Duration, bruit: &Bruit) -> Result<(), Refusal> {
        let stream = &self.caller.stream;
        let usual_bytes = watch_reads(stream);
        stream.set_write_timeout(Some(ttl))?;

        // The buffer is full a quarter of the TTL after the last read.
        let interval = ttl / (4 * WATCHED_BUFFER_LINES);
        let mut sent_at = Instant::now();
        let send_if_due = |within: Duration| {
            self.wait_for_input(within.min(interval.saturating_sub(sent_at.elapsed())));
            (sent_at.elapsed() >= interval).then(|| sent_at = Instant::now())?;
            self.caller.reply(Reply::PublicationHolds {}).err()
        };
        let ended = self.next_item(send_if_due, bruit);

        restore_buffer(stream, usual_bytes);
        self.caller.set_timeouts()?;
        ended.map(drop)
    }

    fn wait_for_input(&self, within: Duration) -> Option<Infallible> {
        let mut input = [PollFd::new(self.caller.stream.as_fd(), PollFlags::POLLIN)];
        let _ = poll(
            &mut input,
            PollTimeout::try_from(within + Duration::from_millis(1)).unwrap_or(PollTimeout::MAX),
        );
        None
    }

    /// Refuses the requests that have arrived during the subscription.
    pub(crate) fn refuse_requests(&self) -> io::Result<()> {
        // Limit the number of reads, so that a client that sends endlessly cannot stall its subscription.
        for _ in 0..REQUEST_BYTES_MAX / READ_BYTES {
            let has_more = matches!(self.caller.read(RecvFlags::DONTWAIT), Ok(READ_BYTES));
            for _ in self.caller.unread.take().into_iter().filter(|byte| *byte == b'\n') {
                self.caller.send(&Response::Refused(Refusal::connection_busy("a subscription")))?;
            }

            if !has_more {
                break;
            }
        }
        Ok(())
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        self.caller.capacity.remove_subscription();
    }
}
