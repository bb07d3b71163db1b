//! The local socket of an agent. Only its owner can open it, and the socket of an agent that has ended is replaced.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::fs::Mode;

use crate::base::failure::Failure;
use crate::base::paths;
use crate::base::paths::unless_gone;
use crate::protocol::locks::LockRequest;
use crate::protocol::{REQUEST_BYTES_MAX, REQUEST_TOO_LARGE, Request, Response};

/// The maximum number of connections with a thread of their own. Connections of locks need none.
pub(crate) const CALLERS_MAX: usize = 256;
/// A further connection waits this long for a thread, and is then refused.
const ADMITS_WITHIN: Duration = Duration::from_millis(500);
/// A caller that sends no request for this time is disconnected.
pub(crate) const IDLE: Duration = Duration::from_secs(30);

/// A connection between two requests, with the bytes that were read but not yet parsed.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: UnixStream,
    pub(crate) unread: Vec<u8>,
}

/// Returns a connection to the server, for its next request.
pub(crate) type Resume = Box<dyn FnOnce(Connection) + Send>;

/// Handles the requests of the control socket.
pub(crate) trait Handler: Send + Sync + 'static {
    /// Returns the last response to a request, and may send others before it.
    fn answer(&self, request: Request, caller: &Caller<'_>) -> Response;

    /// Called once the last response was sent, or could not be.
    fn written(&self, response: &Response);

    /// Takes over a connection for as long as it waits for a lock or holds it.
    fn lock(&self, request: LockRequest, connection: Connection, resume: Resume);
}

/// A bound local socket. Dropping it removes its file.
#[derive(Debug)]
pub(crate) struct Control {
    listener: UnixListener,
    path: PathBuf,
}

impl Control {
    /// Binds the socket with mode 0600. Call it before threads are started, because it changes the mask of file modes
    /// of the whole process for a moment.
    pub(crate) fn bind(path: PathBuf) -> Result<Self, Failure> {
        paths::must_fit(&path)?;
        if UnixStream::connect(&path).is_ok() {
            let path = path.display();
            return Err(Failure::Refused(format!(
                "an agent is already listening at {path}; choose a different path with --control"
            )));
        }
        remove_stale(&path)?;
        let before = rustix::process::umask(Mode::from_raw_mode(0o177));
        let bound = UnixListener::bind(&path);
        rustix::process::umask(before);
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

    /// Answers callers on threads of their own, until the process ends.
    pub(crate) fn serve(&self, handler: impl Handler) -> io::Result<()> {
        let listener = self.listener.try_clone()?;
        let server = Arc::new(Server { handler, callers: Mutex::new(0), has_room: Condvar::new() });
        let accept = move || {
            for stream in listener.incoming() {
                match stream {
                    Ok(stream) => server.admit(stream),
                    // Most likely there are no file descriptors left. That passes when callers go.
                    Err(_) => thread::sleep(Duration::from_millis(100)),
                }
            }
        };
        thread::Builder::new().name("bruit-control".to_owned()).spawn(accept).map(drop)
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Removes a socket without a listener. A file of another kind is not removed.
fn remove_stale(path: &Path) -> Result<(), Failure> {
    use std::os::unix::fs::FileTypeExt;
    match fs::symlink_metadata(path) {
        Ok(about) if about.file_type().is_socket() => fs::remove_file(path)
            .map_err(|error| Failure::Refused(format!("cannot replace {}: {error}", path.display()))),
        Ok(_) => Err(Failure::Refused(format!("{} exists and is not a socket", path.display()))),
        Err(_) => Ok(()),
    }
}

struct Server<H> {
    handler: H,
    /// The number of connections that have a thread.
    callers: Mutex<usize>,
    has_room: Condvar,
}

impl<H: Handler> Server<H> {
    fn admit(self: &Arc<Self>, stream: UnixStream) {
        let callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        let waited =
            self.has_room.wait_timeout_while(callers, ADMITS_WITHIN, |callers| *callers >= CALLERS_MAX);
        if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
            let text =
                format!("too many connections: the agent serves at most {CALLERS_MAX} commands at a time");
            // The buffer of a new connection is empty, so this does not block.
            let _ = Caller { stream: &stream }.send(&Response::Refused(text));
            return;
        }
        self.start(Connection { stream, unread: Vec::new() });
    }

    fn start(self: &Arc<Self>, connection: Connection) {
        *self.callers.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        let server = Arc::clone(self);
        let serve = move || {
            let _ = server.converse(connection);
            server.finish();
        };
        if thread::Builder::new().name("bruit-caller".to_owned()).spawn(serve).is_err() {
            self.finish();
        }
    }

    fn finish(&self) {
        *self.callers.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        self.has_room.notify_one();
    }

    fn converse(self: &Arc<Self>, Connection { stream, unread }: Connection) -> io::Result<()> {
        stream.set_nonblocking(false)?;
        unless_gone(stream.set_read_timeout(Some(IDLE)))?;
        unless_gone(stream.set_write_timeout(Some(IDLE)))?;
        let caller = Caller { stream: &stream };
        let mut reader = BufReader::new(unread.as_slice().chain(&stream));
        let mut line = Vec::new();
        loop {
            line.clear();
            reader.by_ref().take(REQUEST_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
            if !line.ends_with(b"\n") {
                let is_too_large = line.len() == REQUEST_BYTES_MAX;
                return if is_too_large {
                    caller.send(&Response::Refused(REQUEST_TOO_LARGE.to_owned()))
                } else {
                    Ok(())
                };
            }
            let response = match serde_json::from_slice(&line) {
                Ok(Request::Lock(request)) => {
                    let unread = [reader.buffer(), reader.get_ref().get_ref().0].concat();
                    let server = Arc::clone(self);
                    let resume = Box::new(move |connection| server.start(connection));
                    self.handler.lock(request, Connection { stream, unread }, resume);
                    return Ok(());
                }
                Ok(request) => self.handler.answer(request, &caller),
                Err(error) => Response::Refused(format!("cannot read the request: {error}")),
            };
            let result = caller.send(&response);
            self.handler.written(&response);
            result?;
        }
    }
}

/// The caller that sent a request.
#[derive(Debug)]
pub(crate) struct Caller<'a> {
    stream: &'a UnixStream,
}

impl Caller<'_> {
    /// Sends one response.
    pub(crate) fn send(&self, response: &Response) -> io::Result<()> {
        let mut text = serde_json::to_string(response).map_err(io::Error::other)?;
        text.push('\n');
        let mut stream = self.stream;
        stream.write_all(text.as_bytes())
    }

    /// From now on, waits without limit for the caller to read. A listener that reads slowly is told what it misses.
    pub(crate) fn wait_without_limit(&self) -> io::Result<()> {
        self.stream.set_write_timeout(None)
    }

    /// The caller's process id, if the system reports it. A process in another PID namespace has none.
    pub(crate) fn process(&self) -> Option<i32> {
        #[cfg(target_os = "linux")]
        return nix::sys::socket::getsockopt(self.stream, nix::sys::socket::sockopt::PeerCredentials)
            .ok()
            .map(|peer| peer.pid())
            .filter(|pid| *pid != 0);
        #[cfg(not(target_os = "linux"))]
        None
    }

    /// True if the caller is still connected and has sent no further request.
    pub(crate) fn is_listening(&self) -> bool {
        let mut stream = self.stream;
        let silent = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        stream.set_nonblocking(true).is_ok()
            && stream.read(&mut [0]).is_err_and(silent)
            && stream.set_nonblocking(false).is_ok()
    }
}
