//! The client's end of the local socket: finds the agent, sends it a request, and reads its answers.

use std::io;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use crate::base::duration::{millis, span};
use crate::base::failure::Failure;
use crate::base::paths;
use crate::base::paths::unless_gone;
use crate::protocol::{REQUEST_BYTES_MAX, REQUEST_TOO_LARGE, Reply, Request, Response};

/// The time to wait for an answer, in addition to the time that the request itself may take.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Connects to the given socket, or else to the only one of this user's sockets that answers.
pub(crate) fn connect(control: Option<PathBuf>) -> Result<UnixStream, Failure> {
    let Some(path) = control else {
        return only_one(&paths::sockets(), "this user is running several agents")?.ok_or_else(|| {
            Failure::NoAgent(format!(
                "no running agent of this user found in {}; if the agent uses --control, pass the same \
                 option here",
                paths::directory().display()
            ))
        });
    };
    paths::must_fit(&path)?;
    let stream = UnixStream::connect(&path)
        .or_else(|error| paths::with_plus(&path).map_or(Err(error), UnixStream::connect));
    stream.or_else(|error| {
        let several = format!("several agents have the name {}", path.display());
        only_one(&paths::of_member(&path), &several)?.ok_or_else(|| {
            let advice = if error.kind() == io::ErrorKind::NotFound {
                "; the agent logs its socket path at startup"
            } else {
                ""
            };
            Failure::NoAgent(format!("no agent at {}: {error}{advice}", path.display()))
        })
    })
}

/// Connects to the only one of these sockets that answers. The others are left from agents that were killed.
fn only_one(sockets: &[PathBuf], several: &str) -> Result<Option<UnixStream>, Failure> {
    let connected = |path: &PathBuf| Some((path.display().to_string(), UnixStream::connect(path).ok()?));
    let (paths, mut live): (Vec<String>, Vec<UnixStream>) = sockets.iter().filter_map(connected).unzip();
    if live.len() > 1 {
        return Err(Failure::Usage(format!("{several}; select one with --control: {}", paths.join(", "))));
    }
    Ok(live.pop())
}

/// Sends a request. If the agent has already closed the connection, the caller reads its reason next.
pub(crate) fn send(mut stream: &UnixStream, request: &Request) -> Result<(), Failure> {
    let mut line = serde_json::to_string(request).map_err(Failure::refused)?;
    line.push('\n');
    if line.len() > REQUEST_BYTES_MAX {
        return Err(Failure::Refused(format!("{REQUEST_TOO_LARGE}, and this one has {} bytes", line.len())));
    }
    match stream.write_all(line.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(lost(&error, None)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// A connected agent that was sent a request.
#[derive(Debug)]
pub(crate) struct Agent<'a> {
    stream: &'a UnixStream,
    reader: BufReader<&'a UnixStream>,
}

impl<'a> Agent<'a> {
    /// Sends a request.
    pub(crate) fn ask(stream: &'a UnixStream, request: &Request) -> Result<Self, Failure> {
        send(stream, request)?;
        Ok(Self { stream, reader: BufReader::new(stream) })
    }

    /// Waits for the next reply for at most `within`, or without limit.
    pub(crate) fn reply(&mut self, within: Option<Duration>) -> Result<Reply, Failure> {
        unless_gone(self.stream.set_read_timeout(within)).map_err(|error| lost(&error, within))?;
        let mut line = String::new();
        self.reader.read_line(&mut line).map_err(|error| lost(&error, within))?;
        if line.is_empty() {
            let text = "the agent closed the connection without a response; it may have stopped";
            return Err(Failure::NoAgent(text.to_owned()));
        }
        match serde_json::from_str(&line) {
            Ok(Response::Ok(reply)) => Ok(reply),
            Ok(Response::Refused(refusal)) => Err(Failure::Refused(refusal.text)),
            Err(error) => Err(Failure::Refused(format!("cannot read the agent's response ({error})"))),
        }
    }
}

/// The failure of an agent that was sent a request, and did not answer `within` this time.
fn lost(error: &io::Error, within: Option<Duration>) -> Failure {
    let text = match (error.kind(), within) {
        (io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut, Some(within)) => {
            format!(
                "the agent did not respond within {}; it may be stopped or overloaded",
                span(millis(within))
            )
        }
        _ => format!("the agent did not respond: {error}"),
    };
    Failure::NoAgent(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_that_is_silent_is_told_from_one_that_has_gone() {
        let silent = lost(&io::ErrorKind::WouldBlock.into(), Some(Duration::from_secs(10))).to_string();
        assert_eq!(silent, "the agent did not respond within 10.0s; it may be stopped or overloaded");
        assert!(unless_gone(Err(io::ErrorKind::InvalidInput.into())).is_ok());
        assert!(unless_gone(Err(io::ErrorKind::NotConnected.into())).is_err());
    }
}
