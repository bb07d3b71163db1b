//! This member's watches of the registers (rule I18).
//!
//! ```text
//! Due ──► Listing ──► Waiting ──► Due, after a hint or a lease without a reply
//!            └──────► Due, after an error
//! ```
//!
//! Every snapshot comes from an ordinary list. The leader's replies only decide when the next one starts.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::client::Client;
use super::env::{Env, RetryTimer};
use super::message::{Digest, Message};
use crate::api::action::Notice;
use crate::api::error::{Field, Rejected};
use crate::api::register::{Register, RegisterError, RegisterRequest, RegisterResponse, RegisterState};
use crate::base::id::NodeId;
use crate::base::limits::REGISTER_WATCHES_MAX;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A watch asks the leader, or repeats a failed list, after the lease divided by this.
const RENEWAL_DIVISOR: u32 = 5;
/// The shortest pause between two lists of a prefix, so that watchers leave the leader time for the writers.
const LIST_PAUSE_MIN: Duration = Duration::from_millis(20);

type Rows = Vec<(String, Register)>;

/// What the application has been told last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Reported {
    Nothing,
    Snapshot(Digest),
    Error,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Stage {
    /// A list is needed since this time.
    Due(Time),
    Listing,
    Waiting(Wait),
}

/// The wait for a change.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Wait {
    digest: Digest,
    /// When the list has ended, or the leader has last found no change.
    confirmed_at: Time,
    /// The leader that has given that reply, with the token of its lease.
    confirmed_by: Option<(NodeId, u64)>,
    retry: RetryTimer,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Watch {
    stage: Stage,
    reported: Reported,
    /// No list starts before this time.
    pauses_until: Time,
}

/// The list that runs for a watch.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Listing {
    seq: u64,
    prefix: String,
    started_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Watches {
    by_prefix: SortedMap<String, Watch>,
    /// Lists are sent one at a time, so further ones would only take the capacity of the application's requests.
    listing: Option<Listing>,
    /// Whether the node starts no list during the current step, because it is stopped or leaving.
    pub(super) is_suspended: bool,
}

impl Watch {
    /// Reports a result, unless it repeats the previous one.
    fn report(&mut self, prefix: &str, result: Result<Rows, RegisterError>, env: &mut Env<'_>) {
        let digest = |rows: &Rows| Digest::of(rows.iter().map(|(_, register)| register));
        let reported = result.as_ref().map_or(Reported::Error, |rows| Reported::Snapshot(digest(rows)));
        if core::mem::replace(&mut self.reported, reported) != reported {
            env.out.notices.push(Notice::RegistersChanged { prefix: prefix.into(), result });
        }
    }

    /// Reports an overload if the lists of other prefixes have delayed this one for a request timeout.
    fn report_long_wait(&mut self, prefix: &str, env: &mut Env<'_>) {
        if let Stage::Due(since) = self.stage
            && let Some((leader, _)) = env.leader
            && env.poll_deadline(since + env.request_timeout)
        {
            self.report(prefix, Err(RegisterError::Unavailable(RegisterState::Overloaded(leader))), env);
        }
    }

    fn on_listed(&mut self, listing: &Listing, result: Result<Rows, RegisterError>, env: &mut Env<'_>) {
        self.report(&listing.prefix, result, env);
        let pause = match self.reported {
            Reported::Snapshot(_) => env.now.since(listing.started_at).max(LIST_PAUSE_MIN),
            Reported::Nothing | Reported::Error => env.lease_duration / RENEWAL_DIVISOR,
        };
        self.pauses_until = env.now + pause.min(env.lease_duration);

        match (self.stage, self.reported) {
            (Stage::Listing, Reported::Snapshot(digest)) => {
                let wait =
                    Wait { digest, confirmed_at: env.now, confirmed_by: None, retry: RetryTimer::default() };
                self.stage = Stage::Waiting(wait);
            }
            (Stage::Listing, Reported::Nothing | Reported::Error) => self.stage = Stage::Due(env.now),
            // The application has repeated its command during the list, and expects a later snapshot.
            (Stage::Due(_) | Stage::Waiting(_), _) => self.reported = Reported::Nothing,
        }
    }
}

impl Wait {
    /// Asks the leader if that is due. Returns false once the leader has been silent for a lease.
    fn poll(&mut self, prefix: &str, env: &mut Env<'_>) -> bool {
        if env.poll_deadline(self.confirmed_at + env.lease_duration) {
            return false;
        }

        let Some((leader, _)) = env.leader else { return true };
        let renews_at = self.confirmed_at + env.lease_duration / RENEWAL_DIVISOR;
        if (self.confirmed_by != env.leader || env.poll_deadline(renews_at))
            && let Some(attempt) = self.retry.next_attempt(env)
        {
            env.send_attempt(leader, Message::Watch { prefix: prefix.into(), digest: self.digest }, attempt);
        }
        true
    }
}

impl Watches {
    /// Starts a watch. An existing one reports the list in flight, if any, and then a new snapshot.
    pub(super) fn start(&mut self, prefix: String, now: Time) -> Result<(), Rejected> {
        if self.by_prefix.len() >= REGISTER_WATCHES_MAX && !self.by_prefix.contains_key(&prefix) {
            let max = REGISTER_WATCHES_MAX;
            return Err(Rejected::TooMany { what: Field::RegisterWatches, len: max + 1, max });
        }

        self.by_prefix
            .insert(prefix, Watch { stage: Stage::Due(now), reported: Reported::Nothing, pauses_until: now });
        Ok(())
    }

    pub(super) fn end(&mut self, prefix: &str) {
        self.by_prefix.remove(prefix);
    }

    pub(super) fn is_listing(&self, prefix: &str) -> bool {
        self.listing.as_ref().is_some_and(|listing| listing.prefix == prefix)
    }

    pub(super) fn on_reply(&mut self, from: NodeId, prefix: &str, has_changed: bool, env: &Env<'_>) {
        let Some(watch) = self.by_prefix.get_mut(prefix) else { return };
        let Stage::Waiting(wait) = &mut watch.stage else { return };

        if has_changed {
            watch.stage = Stage::Due(env.now);
        } else if env.leader.is_some_and(|(leader, _)| leader == from) {
            *wait = Wait {
                confirmed_at: env.now,
                confirmed_by: env.leader,
                retry: RetryTimer::default(),
                ..*wait
            };
        }
    }

    /// Reports that the node runs no requests. The watches continue if it joins again.
    pub(super) fn on_stopped(&mut self, reason: &Rejected, env: &mut Env<'_>) {
        self.is_suspended = true;
        self.take_result(env);
        for (prefix, watch) in &mut self.by_prefix {
            watch.report(prefix, Err(reason.clone().into()), env);
            watch.stage = Stage::Due(env.now);
        }
    }

    /// Does the work that is due. Returns whether it has submitted a list.
    pub(super) fn step(&mut self, client: &mut Client, env: &mut Env<'_>) -> bool {
        self.take_result(env);
        if self.is_suspended {
            return false;
        }

        for (prefix, watch) in &mut self.by_prefix {
            if let Stage::Waiting(wait) = &mut watch.stage
                && !wait.poll(prefix, env)
            {
                watch.stage = Stage::Due(env.now);
            }
            watch.report_long_wait(prefix, env);
        }
        self.listing.is_none() && self.start_list(client, env)
    }

    /// Takes the result of the running list out of the application's notices.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the notice is known to be a result")]
    fn take_result(&mut self, env: &mut Env<'_>) {
        let Some(Listing { seq, .. }) = self.listing else { return };
        let is_result = |notice: &Notice<'_>| matches!(notice, Notice::Register { id, .. } if id.0 == seq);
        let Some(index) = env.out.notices.iter().position(is_result) else { return };

        let result = match env.out.notices.remove(index) {
            Notice::Register { result: Ok(RegisterResponse::List(rows)), .. } => Ok(rows),
            Notice::Register { result: Err(error), .. } => Err(error),
            _ => Err(RegisterError::Unknown),
        };
        let Some(listing) = self.listing.take() else { return };

        // The other watches would fail in the same way, but only one timeout after another.
        if let Err(error) = &result {
            for (prefix, watch) in self.by_prefix.iter_mut().filter(|(prefix, _)| **prefix != listing.prefix)
            {
                if matches!(watch.stage, Stage::Due(_)) {
                    watch.report(prefix, Err(error.clone()), env);
                }
            }
        }
        if let Some(watch) = self.by_prefix.get_mut(&listing.prefix) {
            watch.on_listed(&listing, result, env);
        }
    }

    /// Submits the list of the watch whose pause has ended first.
    fn start_list(&mut self, client: &mut Client, env: &mut Env<'_>) -> bool {
        let due = self.by_prefix.iter_mut().filter(|(_, watch)| matches!(watch.stage, Stage::Due(_)));
        let first = due.min_by_key(|(_, watch)| watch.pauses_until);
        let Some((prefix, watch)) = first.filter(|(_, watch)| env.poll_deadline(watch.pauses_until)) else {
            return false;
        };

        let seq = client.submit(RegisterRequest::list(prefix), env.now + env.request_timeout, Duration::ZERO);
        watch.stage = Stage::Listing;
        self.listing = Some(Listing { seq, prefix: prefix.clone(), started_at: env.now });
        true
    }
}
