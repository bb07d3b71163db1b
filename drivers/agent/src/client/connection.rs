//! The client side of the control socket: finds the agent, sends requests and reads responses.

use std::io;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use crate::base::duration::{format_ms, millis};
use crate::base::failure::Failure;
use crate::base::label::{harmless, redact_keys};
use crate::base::output::print;
use crate::base::output::warn;
use crate::base::paths;
use crate::base::paths::ignore_disconnect;
use crate::base::register::RegisterView;
use crate::protocol::refusal::Code;
use crate::protocol::{REQUEST_BYTES_MAX, REQUEST_TOO_LARGE, Reply, Request};

/// The exit code of a request that may have taken effect.
pub(crate) const EXIT_OUTCOME_UNKNOWN: u8 = 5;
/// How long to wait for a response, beyond the time that the agent needs to execute the request.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the given socket. By default, connects to this user's only running agent.
///
/// The reply to the greeting precedes the first response. Not waiting for it saves a round trip, and leaves the
/// timeout to the caller's request.
pub(crate) fn connect(control: Option<PathBuf>) -> Result<UnixStream, Failure> {
    let stream = open_socket(control)?;
    send(&stream, &Request::Hello {})?;
    Ok(stream)
}

/// Returns a warning if the agent runs another release, whose requests and replies may differ. A process gets it once.
pub(crate) fn version_warning(agent: &str) -> Option<String> {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);

    let client = env!("CARGO_PKG_VERSION");
    if agent == client || HAS_WARNED.swap(true, Ordering::Relaxed) {
        return None;
    }
    Some(format!(
        "version mismatch: the agent runs bruit {}, and this command is bruit {client}; if a request fails, use the \
         agent's binary, or restart the agent with this one",
        harmless(agent)
    ))
}

fn open_socket(control: Option<PathBuf>) -> Result<UnixStream, Failure> {
    let Some(path) = control else {
        return connect_unique(&paths::trusted_sockets()?, "this user is running several agents")?
            .ok_or_else(|| {
                Failure::NoAgent(format!(
                    "no running agent of this user found in {}; if the agent uses --control, pass the same \
                 option here",
                    paths::directory().display()
                ))
            });
    };

    paths::check_socket_path_len(&path)?;
    let stream = UnixStream::connect(&path)
        .or_else(|error| paths::find_with_plus_separator(&path).map_or(Err(error), UnixStream::connect));

    // `--control` also accepts a member name.
    stream.or_else(|error| {
        let ambiguity_error = format!("several agents have the name {}", path.display());
        connect_unique(&paths::member_sockets(&path)?, &ambiguity_error)?.ok_or_else(|| {
            let advice = if error.kind() == io::ErrorKind::NotFound {
                "; the agent logs its socket path at startup"
            } else {
                ""
            };
            Failure::NoAgent(format!("no agent at {}: {error}{advice}", path.display()))
        })
    })
}

/// Connects to the only socket that has a listener, and fails if there are several. Sockets without a
/// listener are skipped, because killed agents leave their socket files behind.
fn connect_unique(sockets: &[PathBuf], ambiguity_error: &str) -> Result<Option<UnixStream>, Failure> {
    let connected = |path: &PathBuf| Some((path.display().to_string(), UnixStream::connect(path).ok()?));
    let (paths, mut live): (Vec<String>, Vec<UnixStream>) = sockets.iter().filter_map(connected).unzip();
    if live.len() > 1 {
        return Err(Failure::Usage(format!(
            "{ambiguity_error}; select one with --control: {}",
            paths.join(", ")
        )));
    }
    Ok(live.pop())
}

/// Sends a request. A closed connection is not an error here, because the caller can still read the agent's
/// reason for closing it.
pub(crate) fn send(mut stream: &UnixStream, request: &Request) -> Result<(), Failure> {
    let mut line = serde_json::to_string(request).map_err(Failure::refused)?;
    line.push('\n');
    if line.len() > REQUEST_BYTES_MAX {
        return Err(Failure::Refused(format!("{REQUEST_TOO_LARGE}, and this one has {} bytes", line.len())));
    }
    match stream.write_all(line.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(connection_failure(&error, None)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// A connection to the agent on which a request has been sent.
#[derive(Debug)]
pub(crate) struct Agent<'a> {
    stream: &'a UnixStream,
    reader: BufReader<&'a UnixStream>,
}

impl<'a> Agent<'a> {
    /// Sends a request.
    pub(crate) fn send(stream: &'a UnixStream, request: &Request) -> Result<Self, Failure> {
        send(stream, request)?;
        Ok(Self { stream, reader: BufReader::new(stream) })
    }

    /// Waits for the next response for at most `within`, or without limit. Prints the notes before it.
    pub(crate) fn response_line(&mut self, within: Option<Duration>) -> Result<String, Failure> {
        loop {
            let line = self.next_line(within)?;

            // Parsing every line twice would double the cost of a long list.
            let is_preamble =
                [r#"{"ok":{"note""#, r#"{"ok":{"hello""#].iter().any(|start| line.starts_with(start));
            match is_preamble.then(|| serde_json::from_str(&line)) {
                Some(Ok(CodedResponse { ok: Some(Reply::Note { text }), .. })) => warn(&harmless(&text)),
                Some(Ok(CodedResponse { ok: Some(Reply::Hello { version, .. }), .. })) => {
                    if let Some(text) = version_warning(&version) {
                        warn(&text);
                    }
                }
                Some(_) | None => return Ok(line),
            }
        }
    }

    /// Like [`Self::response_line`], but passes on each register of a list as it arrives. The line lacks them.
    pub(crate) fn streamed_response_line(
        &mut self,
        within: Option<Duration>,
        on_register: &mut dyn FnMut(RegisterView),
    ) -> Result<String, Failure> {
        const START: &str = r#"{"ok":{"registers":["#;
        let failed = |error: io::Error| connection_failure(&error, within);
        ignore_disconnect(self.stream.set_read_timeout(within)).map_err(failed)?;

        // Every response is longer than this start.
        let mut start = Vec::new();
        self.reader.by_ref().take(START.len() as u64).read_to_end(&mut start).map_err(failed)?;
        while start == START.as_bytes() {
            match self.reader.fill_buf().map_err(failed)?.first() {
                Some(b',') => self.reader.consume(1),
                Some(b']') | None => break,
                Some(_) => {
                    let mut json = serde_json::Deserializer::from_reader(&mut self.reader);
                    on_register(RegisterView::deserialize(&mut json).map_err(|error| failed(error.into()))?);
                }
            }
        }
        Ok(String::from_utf8_lossy(&start).into_owned() + &self.next_line(within)?)
    }

    fn next_line(&mut self, within: Option<Duration>) -> Result<String, Failure> {
        ignore_disconnect(self.stream.set_read_timeout(within))
            .map_err(|error| connection_failure(&error, within))?;
        let mut line = String::new();
        match self.reader.read_line(&mut line) {
            // An agent that closes the connection with an unread request resets it.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => line.clear(),
            Err(error) => return Err(connection_failure(&error, within)),
            Ok(_) => {}
        }
        if line.is_empty() {
            let text = "the agent closed the connection without a response; it may have stopped";
            return Err(Failure::NoAgent(text.to_owned()));
        }
        Ok(line)
    }

    /// Waits like [`Self::response_line`], and parses the line.
    pub(crate) fn response(&mut self, within: Option<Duration>) -> Result<CodedResponse, Failure> {
        serde_json::from_str(&self.response_line(within)?)
            .map_err(|error| Failure::Refused(format!("cannot read the agent's response ({error})")))
    }

    /// Waits like [`Self::response`], and turns a refusal into a failure.
    pub(crate) fn reply(&mut self, within: Option<Duration>) -> Result<Reply, Failure> {
        self.response(within)?.into_reply()
    }
}

/// A response, as the client reads it.
#[derive(Debug, Deserialize)]
pub(crate) struct CodedResponse {
    pub(crate) ok: Option<Reply>,
    #[serde(default)]
    pub(crate) refused: String,
    #[serde(default)]
    pub(crate) code: Code,
    /// The register whose condition has failed, in a write of several.
    key: Option<String>,
}

impl CodedResponse {
    pub(crate) fn into_reply(self) -> Result<Reply, Failure> {
        match self.ok {
            Some(reply) => Ok(reply),
            None if self.code == Code::OutcomeUnknown => {
                Err(Failure::Exit(EXIT_OUTCOME_UNKNOWN, self.refused))
            }
            None if self.refused.is_empty() => {
                Err(Failure::Refused("cannot read the agent's response".to_owned()))
            }
            None => Err(Failure::Refused(self.refused)),
        }
    }

    /// Prints a refusal as JSON, because several codes share one exit code.
    pub(crate) fn print_refusal(&self) {
        if self.ok.is_some() {
            return;
        }

        let mut refusal = json!({ "refused": redact_keys(&self.refused), "code": self.code });
        if let Some(key) = &self.key {
            refusal["key"] = json!(key);
        }
        print(refusal);
    }
}

/// Converts an I/O error on the connection into a failure. `within` is the read timeout.
fn connection_failure(error: &io::Error, within: Option<Duration>) -> Failure {
    let text = match (error.kind(), within) {
        (io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut, Some(within)) => {
            format!(
                "the agent did not respond within {}; it may be stopped or overloaded",
                format_ms(millis(within))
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
    fn timeout_is_distinguished_from_disconnect() {
        let silent =
            connection_failure(&io::ErrorKind::WouldBlock.into(), Some(Duration::from_secs(10))).to_string();
        assert_eq!(silent, "the agent did not respond within 10.0s; it may be stopped or overloaded");
        assert!(ignore_disconnect(Err(io::ErrorKind::InvalidInput.into())).is_ok());
        assert!(ignore_disconnect(Err(io::ErrorKind::NotConnected.into())).is_err());
    }
}
