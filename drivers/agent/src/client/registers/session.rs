//! A connection for register requests. Its exit codes tell a script whether a failed write may have happened.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use crate::base::failure::Failure;
use crate::client::connection::{Agent, CodedResponse, EXIT_OUTCOME_UNKNOWN, RESPONSE_TIMEOUT, connect};
use crate::client::kv::unexpected_reply;
use crate::protocol::info::InfoView;
use crate::protocol::refusal::Code;
use crate::protocol::registers::{FenceView, RegisterView};
use crate::protocol::{Reply, Request};

/// The exit code of a request that has timed out, and never takes effect.
pub(crate) const EXIT_UNAVAILABLE: u8 = 4;
/// The exit code of a fenced read that was refused, and of any request whose lock belongs to another cluster of
/// the same name. It differs from that of a missing register.
pub(super) const EXIT_FENCE_REFUSED: u8 = 6;

/// The additional time for a request that transfers the whole table. 256 MiB take this long at 600 kbit/s.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(crate) struct Session {
    stream: UnixStream,
    /// The agent's `registers.timeout`.
    request_timeout: Duration,
}

impl Session {
    /// Connects to the agent. An unresponsive agent fails here, before any write is sent.
    pub(crate) fn open(control: Option<PathBuf>) -> Result<Self, Failure> {
        let stream = connect(control)?;
        let exchange = |request| Agent::send(&stream, &request)?.reply(Some(RESPONSE_TIMEOUT));

        let Reply::RegisterTimeout { timeout_ms } = exchange(Request::RegisterTimeout {})? else {
            return Err(unexpected_reply());
        };
        Ok(Self { stream, request_timeout: Duration::from_millis(timeout_ms) })
    }

    pub(super) const fn request_timeout(&self) -> Duration {
        self.request_timeout
    }

    pub(crate) fn info(&self) -> Result<InfoView, Failure> {
        let Reply::Info(info) = self.request(&Request::Info {})? else { return Err(unexpected_reply()) };
        Ok(*info)
    }

    pub(crate) fn request(&self, request: &Request) -> Result<Reply, Failure> {
        self.request_and_inspect(request, |_| {})
    }

    /// Reads the value of a register, or `None` if it does not exist.
    pub(crate) fn get(&self, key: &str, fence: Option<FenceView>) -> Result<Option<Vec<u8>>, Failure> {
        let mut is_absent = false;
        let request = Request::RegisterGet { key: key.to_owned(), fence };
        match self.request_and_inspect(&request, |response| is_absent = response.code == Code::NotFound) {
            Ok(Reply::Register(register)) => Ok(Some(register.value.to_vec().unwrap_or_default())),
            Ok(_) => Err(unexpected_reply()),
            Err(_) if is_absent => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Sends a request, and passes the agent's response to `inspect` before a refusal becomes a failure.
    pub(crate) fn request_and_inspect(
        &self,
        request: &Request,
        inspect: impl FnOnce(&CodedResponse),
    ) -> Result<Reply, Failure> {
        let line = Agent::send(&self.stream, request)?.response_line(Some(self.response_timeout(request)));
        Self::parse(request, line, inspect)
    }

    /// Lists a prefix atomically, without keeping the list. It leaves unused registers unused.
    pub(crate) fn for_each_register(
        &self,
        prefix: &str,
        fence: Option<FenceView>,
        inspect: impl FnOnce(&CodedResponse),
        on_register: &mut dyn FnMut(RegisterView),
    ) -> Result<(), Failure> {
        let prefix = prefix.to_owned();
        let request = Request::RegisterList { prefix, fence, inspect: Some(true), limit: None, after: None };
        let timeout = Some(self.response_timeout(&request));
        let line = Agent::send(&self.stream, &request)?.streamed_response_line(timeout, on_register);

        let Reply::Registers(_) = Self::parse(&request, line, inspect)? else {
            return Err(unexpected_reply());
        };
        Ok(())
    }

    fn parse(
        request: &Request,
        line: Result<String, Failure>,
        inspect: impl FnOnce(&CodedResponse),
    ) -> Result<Reply, Failure> {
        let response = line.and_then(|line| {
            let unreadable = |error| Failure::NoAgent(format!("cannot read the agent's response ({error})"));
            serde_json::from_str(&line).map_err(unreadable)
        });

        match response.inspect(inspect) {
            Ok(CodedResponse { code: Code::Unavailable, refused, .. }) => {
                Err(Failure::Exit(EXIT_UNAVAILABLE, refused))
            }
            Ok(CodedResponse { ok: None, code, refused, .. })
                if code != Code::NotFound && is_fenced_read(request) =>
            {
                Err(Failure::Exit(EXIT_FENCE_REFUSED, refused))
            }
            Ok(response) => response.into_reply(),
            Err(failure) if is_read(request) => Err(failure),
            Err(failure) => Err(Failure::Exit(
                EXIT_OUTCOME_UNKNOWN,
                format!("outcome unknown: {failure}. Read the register to see whether the write took effect"),
            )),
        }
    }

    /// Returns a time that exceeds the agent's own timeouts, so that the user learns the actual outcome.
    fn response_timeout(&self, request: &Request) -> Duration {
        // A request can wait for one timeout in the queue and for one in flight. A fenced read can do so
        // twice.
        let timeouts = if is_read(request) { 4 } else { 2 };
        let has_transfer = matches!(request, Request::RegisterList { .. } | Request::RegisterRecover { .. });
        self.request_timeout * timeouts + if has_transfer { TRANSFER_TIMEOUT } else { RESPONSE_TIMEOUT }
    }
}

const fn is_read(request: &Request) -> bool {
    matches!(
        request,
        Request::RegisterGet { .. }
            | Request::RegisterList { .. }
            | Request::RegisterStatus {}
            | Request::RegisterQuota {}
            | Request::Info {}
    )
}

const fn is_fenced_read(request: &Request) -> bool {
    matches!(
        request,
        Request::RegisterGet { fence: Some(_), .. } | Request::RegisterList { fence: Some(_), .. }
    )
}
