//! The owner's side of requests to shards: their encoding, and the requests that wait for a shard's task.
//!
//! A request is a direct query. Its reply tells the requester whether the task has seen it:
//!
//! | Reply | Meaning |
//! |---|---|
//! | `This` | The task has responded. |
//! | `Nothing` | No task has seen the request, so it may be sent again. |
//! | `Failed`, starting with `failed: ` | The task has reported a failure. |
//! | any other `Failed` | The task has dropped the request, so the outcome is unknown. |

#![cfg_attr(not(feature = "udp"), allow(dead_code, reason = "only the UDP drivers have shard handles"))]

use std::collections::VecDeque;

use bruit_core::limits::{QUERY_BYTES_MAX, QUESTIONS_MAX};
use bruit_core::{Command, Event, Field, MessageId, Notice, Outbox, Rejected, Reply, Time};

use super::Driver;
use crate::clock::Clock;
use crate::waiters::Topic;

/// The name of the queries that carry requests.
pub(super) const QUERY_NAME: &str = "bruit.request";
/// The start of a failure that the task has reported.
pub(super) const FAILED_PREFIX: &str = "failed: ";
/// The maximum length of a key and its payload together. The rest of a query has room for any set's name.
const REQUEST_BYTES_MAX: usize = 900;

/// Encodes a request: the set's name after its length in one byte, the key after its length in two bytes
/// (little-endian), and the payload.
pub(super) fn encode(set: &str, key: &[u8], payload: &[u8]) -> Result<Vec<u8>, Rejected> {
    let len = key.len() + payload.len();
    if len > REQUEST_BYTES_MAX {
        return Err(Rejected::Oversized { what: Field::Query, len, max: REQUEST_BYTES_MAX });
    }

    let set_len = u8::try_from(set.len()).expect("the name of an open set is short");
    let key_len = u16::try_from(key.len()).expect("the length was checked");
    Ok([&[set_len], set.as_bytes(), &key_len.to_le_bytes(), key, payload].concat())
}

fn decode(bytes: &[u8]) -> Option<(&str, &[u8], &[u8])> {
    let (set_len, rest) = bytes.split_first()?;
    let (set, rest) = rest.split_at_checked(usize::from(*set_len))?;
    let (key_len, rest) = rest.split_first_chunk()?;
    let (key, payload) = rest.split_at_checked(u16::from_le_bytes(*key_len).into())?;
    Some((str::from_utf8(set).ok()?, key, payload))
}

/// Returns the reply for a failure that a task reports. A reason that does not fit is truncated.
pub(crate) fn failure_reply(reason: &str) -> Reply {
    let mut text = format!("{FAILED_PREFIX}{reason}");
    while text.len() > QUERY_BYTES_MAX {
        text.pop();
    }
    Reply::Failed(text)
}

/// A request that no task has taken yet.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) id: MessageId,
    pub(crate) key: Vec<u8>,
    pub(crate) payload: Vec<u8>,
    set: String,
    shard: u16,
    /// The token of the ownership that the request waits for.
    token: u64,
    deadline: Time,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The queries that have arrived during the current event, with their deadlines.
    arrived: Vec<(MessageId, Vec<u8>, Time)>,
    waiting: VecDeque<Incoming>,
    /// Whether an ownership may have ended since the waiting requests were last checked.
    needs_review: bool,
}

impl Inbox {
    /// Returns whether the notice is a request, which the application must not see as a query.
    pub(super) fn on_notice(&mut self, notice: &Notice<'_>, clock: &Clock) -> bool {
        if let Notice::Query { id, name, payload, within } = notice
            && name == QUERY_NAME
            && id.is_direct()
        {
            self.arrived.push((*id, payload.to_vec(), clock.now() + *within));
            return true;
        }

        self.needs_review |= matches!(notice, Notice::Shard { .. });
        false
    }

    pub(super) const fn on_release(&mut self) {
        self.needs_review = true;
    }

    pub(super) const fn has_work(&self) -> bool {
        !self.arrived.is_empty() || self.needs_review
    }
}

impl Driver {
    /// Queues the new requests for their tasks, and hands back those whose shard this member does not own.
    pub(super) fn sort_inbox(&mut self, out: &mut Outbox) {
        let now = self.clock.now();
        let mut refused = Vec::new();

        let mut waiting = std::mem::take(&mut self.inbox.waiting);
        waiting.retain(|request| request.deadline > now);
        if std::mem::take(&mut self.inbox.needs_review) {
            waiting.retain(|request| {
                let is_owned = self.working_token(&request.set, request.shard) == Some(request.token);
                refused.extend((!is_owned).then_some(request.id));
                is_owned
            });
        }

        for (id, bytes, deadline) in std::mem::take(&mut self.inbox.arrived) {
            match self.accept_request(id, &bytes, deadline).filter(|_| waiting.len() < QUESTIONS_MAX) {
                Some(request) => {
                    self.waiters.wake(&Topic::Shard(request.set.clone(), request.shard));
                    waiting.push_back(request);
                }
                None => refused.push(id),
            }
        }
        self.inbox.waiting = waiting;

        for query in refused {
            // An error means that the requester no longer waits.
            self.step(Event::Command(Command::Respond { query, response: Reply::Nothing }), out);
        }
    }

    fn accept_request(&self, id: MessageId, bytes: &[u8], deadline: Time) -> Option<Incoming> {
        let (set, key, payload) = decode(bytes)?;
        let shard = self.running_shards(set)?.shard_of(key);
        let token = self.working_token(set, shard)?;
        Some(Incoming {
            id,
            key: key.into(),
            payload: payload.into(),
            set: set.into(),
            shard,
            token,
            deadline,
        })
    }

    fn working_token(&self, set: &str, shard: u16) -> Option<u64> {
        self.running_shards(set)?.token(shard, self.clock.now())
    }

    fn position_of_request(&self, set: &str, shard: u16, token: u64) -> Option<usize> {
        let now = self.clock.now();
        self.inbox.waiting.iter().position(|request| {
            (request.shard, request.token) == (shard, token) && request.set == set && request.deadline > now
        })
    }

    pub(crate) fn has_request(&self, set: &str, shard: u16, token: u64) -> bool {
        self.position_of_request(set, shard, token).is_some()
    }

    /// Takes the oldest request for an ownership. From now on, no other task can get that request.
    pub(crate) fn take_request(&mut self, set: &str, shard: u16, token: u64) -> Option<Incoming> {
        self.inbox.waiting.remove(self.position_of_request(set, shard, token)?)
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::limits::NAME_BYTES_MAX;

    use super::*;

    #[test]
    fn longest_request_fits_a_query_and_decodes() {
        let set = "s".repeat(NAME_BYTES_MAX);
        let payload = [7; REQUEST_BYTES_MAX - 3];
        let bytes = encode(&set, b"key", &payload).expect("within the limit");

        assert!(QUERY_NAME.len() + bytes.len() <= QUERY_BYTES_MAX);
        assert_eq!(decode(&bytes), Some((set.as_str(), &b"key"[..], &payload[..])));
        assert!(encode(&set, b"keys", &payload).is_err());
    }

    #[test]
    fn encoding_is_stable_and_a_truncated_header_is_refused() {
        let bytes = encode("ab", b"k", b"v").expect("short");
        assert_eq!(bytes, b"\x02ab\x01\x00kv");
        assert!((0..6).all(|len| decode(&bytes[..len]).is_none()));
    }
}
