//! The control socket of an agent. Only its owner, and optionally one group, can open it. The socket of an
//! agent that has exited is replaced.
//!
//! Files: `caller` (one connection), `capacity` (the limits on connections), `group` (`--control-group`).

mod caller;
mod capacity;
mod group;

use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::fs::Mode;

use crate::base::failure::Failure;
use crate::base::paths;
use crate::protocol::locks::LockRequest;
use crate::protocol::refusal::Refusal;
use crate::protocol::{Request, Response};
pub(crate) use caller::{Caller, Connection, DISCONNECTED_MESSAGE, IDLE_TIMEOUT, LIVENESS_CHECK_INTERVAL};
use capacity::Capacity;
pub(crate) use capacity::{CALLERS_MAX, SUBSCRIPTIONS_MAX};
pub(crate) use group::SocketGroup;

/// How long an exiting agent waits for the removal of its socket file.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The most pipelined writes of one connection whose responses wait for the same flush.
const WRITES_PER_FLUSH_MAX: usize = 1_024;

/// The data that a request writes, and that the disk must have before the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Kv,
    Map,
}

impl Written {
    const fn by(request: &Request) -> Option<Self> {
        if matches!(request, Request::KvWrite { .. } | Request::KvImport { more: false, .. }) {
            Some(Self::Kv)
        } else if matches!(request, Request::Write(_)) {
            Some(Self::Map)
        } else {
            None
        }
    }
}

/// A callback that hands a connection back to the server, which then reads the next request.
pub(crate) type Resume = Box<dyn FnOnce(Connection) + Send>;

/// Handles the requests of the control socket.
pub(crate) trait Handler: Send + Sync + 'static {
    /// Handles a request, and returns its final response. May send intermediate responses to `caller`.
    fn handle(&self, request: Request, caller: &Caller<'_>) -> Response;

    /// Waits until the disk has the writes of this kind that were handled so far.
    fn flush(&self, written: Written) -> Result<(), Refusal>;

    /// Called after the attempt to send the final response, even if that attempt failed.
    fn on_response_sent(&self, response: &Response);

    /// Handles a lock request. Owns the connection while the client waits for the lock or holds it.
    fn lock(&self, request: LockRequest, connection: Connection, resume: Resume);
}

/// A bound local socket. Dropping it removes its file.
#[derive(Debug)]
pub(crate) struct Control {
    listener: UnixListener,
    path: PathBuf,
}

impl Control {
    /// Binds the socket with mode 0600. Must be called before any thread starts, because it briefly changes
    /// the process-wide umask.
    pub(crate) fn bind(path: PathBuf) -> Result<Self, Failure> {
        paths::check_socket_path_len(&path)?;
        if UnixStream::connect(&path).is_ok() {
            let path = path.display();
            return Err(Failure::Refused(format!(
                "an agent is already listening at {path}; choose a different path with --control"
            )));
        }

        remove_stale(&path)?;
        let previous_umask = rustix::process::umask(Mode::from_raw_mode(0o177));
        let bound = UnixListener::bind(&path);
        rustix::process::umask(previous_umask);

        match bound {
            Ok(listener) => Ok(Self { listener, path }),
            Err(error) => {
                let path = path.display();
                Err(Failure::Refused(format!(
                    "cannot listen at {path}: {error}; choose a different path with --control"
                )))
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Serves each connection on its own thread, until the process exits.
    pub(crate) fn serve(&self, handler: impl Handler) -> io::Result<()> {
        let listener = self.listener.try_clone()?;
        let server = Arc::new(Server { handler, capacity: Capacity::default() });
        let accept = move || {
            for stream in listener.incoming() {
                match stream {
                    Ok(stream) => server.admit(stream),
                    // The process is probably out of file descriptors, which are freed as clients disconnect.
                    Err(_) => thread::sleep(Duration::from_millis(100)),
                }
            }
        };
        thread::Builder::new().name("bruit-control".to_owned()).spawn(accept).map(drop)
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        // Use a thread, because the socket may be on a hung disk. The next agent replaces a stale socket.
        let path = self.path.clone();
        let (done, removed) = mpsc::channel();
        let remove = move || drop(done.send(fs::remove_file(path)));
        let _ = thread::Builder::new().name("bruit-unlink".to_owned()).spawn(remove);
        let _ = removed.recv_timeout(REMOVAL_TIMEOUT);
    }
}

/// Removes a socket without a listener. A file of another kind is not removed.
fn remove_stale(path: &Path) -> Result<(), Failure> {
    use std::os::unix::fs::FileTypeExt;
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.file_type().is_socket() => fs::remove_file(path)
            .map_err(|error| Failure::Refused(format!("cannot replace {}: {error}", path.display()))),
        Ok(_) => Err(Failure::Refused(format!("{} exists and is not a socket", path.display()))),
        Err(_) => Ok(()),
    }
}

struct Server<H> {
    handler: H,
    capacity: Capacity,
}

impl<H: Handler> Server<H> {
    fn admit(self: &Arc<Self>, stream: UnixStream) {
        let connection = Connection::new(stream);
        if self.capacity.await_free_slot() {
            return self.start(connection);
        }

        let text = format!("too many connections: the agent serves at most {CALLERS_MAX} commands at a time");
        Caller::new(connection, &self.capacity).refuse(text);
    }

    fn start(self: &Arc<Self>, connection: Connection) {
        // Send the connection to the thread through a channel, so that the client can still get a refusal if
        // the thread fails to start.
        let (sender, receiver) = mpsc::channel();
        let server = Arc::clone(self);
        let serve = move || {
            if let Ok(connection) = receiver.recv() {
                let _ = server.serve_connection(Caller::new(connection, &server.capacity));
                server.capacity.remove_connection();
            }
        };

        match thread::Builder::new().name("bruit-caller".to_owned()).spawn(serve) {
            Ok(_) => {
                self.capacity.add_connection();
                sender.send(connection).expect("the thread waits for its connection");
            }
            Err(error) => {
                let text = format!("too many connections: the agent cannot start a thread: {error}");
                Caller::new(connection, &self.capacity).refuse(text);
            }
        }
    }

    fn serve_connection(self: &Arc<Self>, caller: Caller<'_>) -> io::Result<()> {
        caller.set_timeouts()?;

        let mut unstored = Vec::new();
        while let Some(line) = caller.next_request()? {
            let request = match serde_json::from_slice(&line) {
                Ok(request) if let Some(written) = Written::by(&request) => {
                    unstored.push((written, self.handler.handle(request, &caller)));
                    if unstored.len() >= WRITES_PER_FLUSH_MAX || !caller.has_request() {
                        self.confirm_writes(&mut unstored, &caller)?;
                    }
                    continue;
                }
                other => other,
            };
            self.confirm_writes(&mut unstored, &caller)?;

            let response = match request {
                Ok(Request::Lock(request)) => {
                    let server = Arc::clone(self);
                    let resume = Box::new(move |connection| server.start(connection));
                    self.handler.lock(request, caller.into_connection(), resume);
                    break;
                }
                Ok(request) => self.handler.handle(request, &caller),
                Err(error) => Response::Refused(Refusal::unreadable(&error)),
            };

            let result = caller.send(&response);
            self.handler.on_response_sent(&response);
            result?;
        }
        Ok(())
    }

    /// Sends the responses to writes, once the disk has them. Pipelined writes thus share one flush.
    fn confirm_writes(
        &self,
        responses: &mut Vec<(Written, Response)>,
        caller: &Caller<'_>,
    ) -> io::Result<()> {
        let [kv_failure, map_failure] = [Written::Kv, Written::Map].map(|kind| {
            let has_written = responses
                .iter()
                .any(|(written, response)| *written == kind && matches!(response, Response::Ok(_)));
            if has_written { self.handler.flush(kind).err() } else { None }
        });

        for (written, response) in responses.drain(..) {
            let failure = match written {
                Written::Kv => &kv_failure,
                Written::Map => &map_failure,
            };
            match (response, failure) {
                (Response::Ok(_), Some(failure)) => caller.send(&Response::Refused(failure.clone()))?,
                (response, _) => caller.send(&response)?,
            }
        }
        Ok(())
    }
}
