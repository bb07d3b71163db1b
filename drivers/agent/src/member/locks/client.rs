//! The connection of a lock client. Nothing here waits for the client to read.

use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};

use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::member::control::{Connection, IDLE, Resume};
use crate::protocol::{Reply, Request, Response};

/// The maximum size of a request on a connection that has a lock. Valid ones have a few bytes.
const REQUEST_BYTES_MAX: usize = 4_096;

/// What a task is woken by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Accept,
    Release,
    /// A release by a client that has not started its job.
    ReleaseUnused,
    /// The connection is closed. This is reported once.
    Closed,
    /// The lock may have changed, or the task's timer has fired.
    Check,
}

pub(super) struct Client {
    /// The socket and the way back to the server; `None` once it is closed or returned.
    open: Option<(UnixStream, Resume)>,
    unread: Vec<u8>,
    unsent: Vec<u8>,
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
            changes,
            permit: None,
        })
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.open.is_none()
    }

    /// Sends a response, or queues it if the client does not read.
    pub(super) fn send(&mut self, response: &Response) {
        let Some((stream, _)) = &self.open else { return };
        serde_json::to_writer(&mut self.unsent, response).expect("a response is JSON");
        self.unsent.push(b'\n');
        // The runtime may not know yet that a new socket is writable.
        let written = rustix::io::write(stream, &self.unsent).unwrap_or(0);
        self.unsent.drain(..written);
    }

    /// Sends a reply that a later one supersedes. It is dropped if the client is behind, which bounds the queue.
    pub(super) fn inform(&mut self, reply: Reply) {
        if self.unsent.is_empty() {
            self.send(&Response::Ok(reply));
        }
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
            let _ = self.poll_flush(cx);
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                match serde_json::from_slice(&line) {
                    Ok(Request::AcceptLock {}) => return Poll::Ready(Event::Accept),
                    Ok(Request::ReleaseLock { unused: false }) => return Poll::Ready(Event::Release),
                    Ok(Request::ReleaseLock { unused: true }) => return Poll::Ready(Event::ReleaseUnused),
                    // Clients of release 0.1.1 may end their lock by sending any other request.
                    Ok(_) | Err(_) => {}
                }
            } else if self.unread.len() < REQUEST_BYTES_MAX && ready!(self.poll_read(cx)) {
                continue;
            }
            self.open = None;
            return Poll::Ready(Event::Closed);
        }
        Poll::Pending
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
        while let Some((stream, _)) = self.open.as_ref().filter(|_| !self.unsent.is_empty()) {
            match ready!(stream.poll_write_ready(cx)).and_then(|()| stream.try_write(&self.unsent)) {
                Ok(len) => drop(self.unsent.drain(..len)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // The next read reports the end of the connection.
                Err(_) => self.unsent.clear(),
            }
        }
        Poll::Ready(())
    }

    /// Detaches the connection. Its queued responses are sent, and it returns to the server if another request
    /// arrives.
    pub(super) fn finish(&mut self) {
        let mut rest = Self {
            open: self.open.take(),
            unread: std::mem::take(&mut self.unread),
            unsent: std::mem::take(&mut self.unsent),
            changes: watch::channel(()).1,
            permit: self.permit.take(),
        };
        tokio::spawn(async move {
            let has_request = poll_fn(|cx| {
                ready!(rest.poll_flush(cx));
                if rest.unread.is_empty() { rest.poll_read(cx) } else { Poll::Ready(true) }
            });
            if timeout(IDLE, has_request).await == Ok(true)
                && let Some((stream, resume)) = rest.open
                && let Ok(stream) = stream.into_std()
            {
                resume(Connection { stream, unread: rest.unread });
            }
            drop(rest.permit);
        });
    }
}
