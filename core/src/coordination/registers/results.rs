//! The committed results that exceed a datagram, and that a member therefore downloads.

use core::task::Poll;

use serde::Serialize;

use super::codec::Codec as _;
use super::env::Env;
use super::table::decode_list;
use super::transfer::Download;
use crate::api::register::{Register, RegisterError, RegisterResponse, RegisterState};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Content {
    List,
    Value,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct IncomingResult {
    pub(super) seq: u64,
    pub(super) content: Content,
    pub(super) is_fenced: bool,
    pub(super) download: Download,
}

impl IncomingResult {
    /// Continues the download. If it has ended, reports the result and returns true.
    pub(super) fn try_finish(&mut self, env: &mut Env<'_>) -> bool {
        let Poll::Ready(bytes) = self.download.poll(env) else { return false };
        let response = bytes.and_then(|bytes| match self.content {
            Content::List => decode_list(&bytes).map(RegisterResponse::List),
            Content::Value => {
                Register::decode(&bytes).map(|register| RegisterResponse::Value(Some(register)))
            }
        });

        match response {
            Some(response) => env.complete(self.seq, Ok(response)),
            None => {
                self.fail(RegisterError::Unavailable(RegisterState::LeaderSilent(self.download.source)), env)
            }
        }
        true
    }

    pub(super) fn fail(&self, error: RegisterError, env: &mut Env<'_>) {
        // Other errors promise that the request had no effect, but a fenced read has recorded its token.
        env.complete(self.seq, Err(if self.is_fenced { RegisterError::Unknown } else { error }));
    }
}
