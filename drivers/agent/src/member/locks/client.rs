//! The connection of a lock client. Nothing here waits for the client to read.

use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::member::control::{Connection, IDLE_TIMEOUT, Resume};
use crate::member::send_buffer::{restore_buffer, watch_reads};
use crate::protocol::refusal::Refusal;
use crate::protocol::{Reply, Request, Response};

/// The maximum size of a request on a connection that is dedicated to a lock. Valid requests are only a few
/// bytes long.
const REQUEST_BYTES_MAX: usize = 4_096;
/// The limit on unsent response bytes. At this limit, the agent stops reading the client's requests.
const UNSENT_BYTES_MAX: usize = 16 * 1_024;

/// An event that wakes a lock task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Accept,
    Release,
    /// The client releases the lock without having started its job.
    ReleaseUnused,
    /// The connection is closed. This is reported once.
    Closed,
    /// The lock may have changed, or the task's timer has fired.
    Check,
}

pub(super) struct Client {
    /// The socket, and the callback that returns it to the server; `None` once it is closed or returned.
    open: Option<(UnixStream, Resume)>,
    unread: Vec<u8>,
    unsent: Vec<u8>,
    /// When the socket last took a byte of `unsent`, or when that was last empty.
    written_at: Instant,
    /// The size of the socket's send buffer, while it is replaced by the smallest one.
    usual_buffer_bytes: Option<usize>,
    changes: watch::Receiver<()>,
    /// Counts the connection against the limit on lock clients.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

impl Client {
    pub(super) fn new(
        connection: Connection,
        changes: watch::Receiver<()>,
        resume: Resume,
    ) -> io::Result<Self> {
        let Connection { stream, unread } = connection;
        stream.set_nonblocking(true)?;
        Ok(Self {
            open: Some((UnixStream::from_std(stream)?, resume)),
            unread,
            unsent: Vec::new(),
            written_at: Instant::now(),
            usual_buffer_bytes: None,
            changes,
            permit: None,
        })
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.open.is_none()
    }

    /// Shrinks the send buffer to a few lines, so that the agent soon notices if the client stops reading.
    pub(super) fn watch_reads(&mut self) {
        let Some((stream, _)) = &self.open else { return };
        self.usual_buffer_bytes = watch_reads(stream);
    }

    /// Returns for how long the client has left its full buffer unread, or `None` if the buffer has room.
    pub(super) fn silence(&mut self) -> Option<Duration> {
        self.write_unsent();
        (!self.unsent.is_empty()).then(|| self.written_at.elapsed())
    }

    /// Sends a response, or queues it if the client does not read.
    pub(super) fn send(&mut self, response: &Response) {
        if self.unsent.is_empty() {
            self.written_at = Instant::now();
        }
        if !self.is_closed() {
            self.unsent.extend(response.to_line());
            self.write_unsent();
        }
    }

    /// Writes to the socket directly, because Tokio may not know yet that it is writable.
    fn write_unsent(&mut self) {
        let Some((stream, _)) = self.open.as_ref().filter(|_| !self.unsent.is_empty()) else { return };
        let written = rustix::io::write(stream, &self.unsent).unwrap_or(0);
        self.on_written(written);
    }

    fn on_written(&mut self, len: usize) {
        if len > 0 {
            self.unsent.drain(..len);
            self.written_at = Instant::now();
        }
    }

    /// Sends a reply about the lock's status. If the client is slow to read, the reply is dropped to bound
    /// the queue. That is safe, because a later reply supersedes it.
    pub(super) fn send_status(&mut self, reply: Reply) {
        if self.unsent.is_empty() {
            self.send(&Response::Ok(reply));
        }
    }

    /// Responds to an `AcceptLock` for which there is no grant.
    pub(super) fn refuse_accept(&mut self) {
        let text = "no grant to accept: send accept_lock once after each `locked`";
        self.send(&Response::Refused(Refusal::invalid(text)));
    }

    /// Waits for the next event, at most until `deadline`.
    pub(super) async fn next(&mut self, deadline: Option<Instant>) -> Event {
        let mut changes = self.changes.clone();
        let event = {
            let mut changed = pin!(changes.changed());
            let mut timer = pin!(async move {
                match deadline {
                    Some(deadline) => sleep_until(deadline).await,
                    None => pending().await,
                }
            });

            poll_fn(|cx| match self.poll_request(cx) {
                Poll::Pending
                    if changed.as_mut().poll(cx).is_ready() || timer.as_mut().poll(cx).is_ready() =>
                {
                    Poll::Ready(Event::Check)
                }
                request @ (Poll::Pending | Poll::Ready(_)) => request,
            })
            .await
        };

        self.changes = changes;
        event
    }

    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        while !self.is_closed() {
            if self.poll_flush(cx).is_pending() && self.unsent.len() >= UNSENT_BYTES_MAX {
                break;
            }

            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Poll::Ready(self.on_request(&line));
            }

            if self.unread.len() >= REQUEST_BYTES_MAX {
                // Replace the oversized line with one invalid byte. This frees the buffer, and the request is
                // refused once its newline arrives.
                self.unread = b"!".to_vec();
                return Poll::Ready(Event::Check);
            }

            if !ready!(self.poll_read(cx)) {
                self.open = None;
                return Poll::Ready(Event::Closed);
            }
        }
        Poll::Pending
    }

    fn on_request(&mut self, line: &[u8]) -> Event {
        match serde_json::from_slice(line) {
            Ok(Request::AcceptLock {}) => Event::Accept,
            Ok(Request::ReleaseLock { unused: false }) => Event::Release,
            Ok(Request::ReleaseLock { unused: true }) => Event::ReleaseUnused,
            Ok(_) | Err(_) => {
                self.send(&Response::Refused(Refusal::connection_busy("a lock")));
                Event::Check
            }
        }
    }

    /// Reads more bytes. Returns `false` at the end of the connection.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        let mut buffer = [0; 512];
        while let Some((stream, _)) = &self.open {
            match ready!(stream.poll_read_ready(cx)).and_then(|()| stream.try_read(&mut buffer)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => break,
                Ok(len) => {
                    self.unread.extend_from_slice(&buffer[..len]);
                    return Poll::Ready(true);
                }
            }
        }
        Poll::Ready(false)
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some((stream, _)) = &self.open
            && !self.unsent.is_empty()
        {
            match ready!(stream.poll_write_ready(cx)).and_then(|()| stream.try_write(&self.unsent)) {
                Ok(len) => self.on_written(len),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // The next read reports the end of the connection.
                Err(_) => self.unsent.clear(),
            }
        }
        Poll::Ready(())
    }

    /// Detaches the connection from this lock request. Queued responses are still sent. If the client sends
    /// another request, the control server takes the connection back.
    pub(super) fn finish(&mut self) {
        if let Some((stream, _)) = &self.open {
            restore_buffer(stream, self.usual_buffer_bytes.take());
        }

        let mut detached = Self {
            open: self.open.take(),
            unread: std::mem::take(&mut self.unread),
            unsent: std::mem::take(&mut self.unsent),
            written_at: self.written_at,
            usual_buffer_bytes: None,
            changes: watch::channel(()).1,
            permit: self.permit.take(),
        };

        tokio::spawn(async move {
            let has_request = poll_fn(|cx| {
                ready!(detached.poll_flush(cx));
                if detached.unread.is_empty() { detached.poll_read(cx) } else { Poll::Ready(true) }
            });
            if timeout(IDLE_TIMEOUT, has_request).await == Ok(true)
                && let Some((stream, resume)) = detached.open
                && let Ok(stream) = stream.into_std()
            {
                resume(Connection { stream, unread: detached.unread });
            }
            drop(detached.permit);
        });
    }
}
