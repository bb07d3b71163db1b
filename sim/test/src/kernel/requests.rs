//! Simulates the clients that send requests to shards, and the tasks that take them.

use core::time::Duration;

use bruit_core::requests::{RequestReply, ShardRequest, TakenRequest};
use bruit_core::{Command, Time};

use super::payload::read_header;
use super::{Op, Sim, Violation};
use crate::base::{Index, hash_bytes, mix};
use crate::process::Process;
use crate::process::engine::TaskEvent;

/// How long a task waits before it tries again to take a request, if its process was paused.
const RESUME_DELAY: Duration = Duration::from_millis(500);

/// Returns the reply of a simulated task. It answers most generated payloads, and all others, with themselves.
#[doc(hidden)]
pub fn reply_to(payload: &[u8]) -> RequestReply {
    match read_header(payload).map(|(_, serial)| mix(serial, 1) % 16) {
        Some(0) => RequestReply::Dropped,
        Some(1) => RequestReply::Failed(hash_bytes(payload).to_string()),
        _ => RequestReply::Response(payload.to_vec()),
    }
}

/// Returns how long a task works on a request. One in eight generated payloads takes up to 2 s.
fn work_on(payload: &[u8]) -> Duration {
    let hash = read_header(payload).map(|(_, serial)| mix(serial, 2));
    hash.filter(|hash| hash % 8 == 0).map_or(Duration::ZERO, |hash| Duration::from_millis(hash >> 32 & 0x7ff))
}

impl<P: Process> Sim<P> {
    /// Sends requests with generated payloads to random keys of every shard set.
    pub(super) fn send_requests(
        &mut self,
        node: Index,
        bytes: u32,
        count: u32,
        within: Duration,
    ) -> Result<(), Violation> {
        self.engine.latest_requests.retain(|(sender, _)| *sender != node);
        self.engine.started_request = None;

        for set in self.shard_sets.clone() {
            for _ in 0..count {
                let payload = self.generate_payload(node, bytes as usize);
                let request = ShardRequest::new(&set.name, self.serial.to_le_bytes(), payload).within(within);
                self.command(node, Command::Request(request))?;
                self.engine.latest_requests.extend(self.engine.started_request.take().map(|id| (node, id)));
            }
        }
        Ok(())
    }

    pub(super) fn cancel_requests(&mut self, node: Index) -> Result<(), Violation> {
        let latest: Vec<_> =
            self.engine.latest_requests.extract_if(.., |(sender, _)| *sender == node).collect();
        latest.into_iter().try_for_each(|(_, id)| self.command(node, Command::CancelRequest(id)))
    }

    /// Schedules what the tasks of a process do about the notices of the current input.
    pub(super) fn schedule_tasks(&mut self, node: Index) {
        let now = self.cluster.now;
        let events = core::mem::take(&mut self.engine.task_events);

        // Without a simulated set, the process has an application of its own.
        if self.shard_sets.is_empty() {
            return;
        }

        for event in events {
            match event {
                TaskEvent::Waiting(set, shard) => self.schedule_take(node, set, shard, now),
                TaskEvent::Taken(TakenRequest { id, key, payload, .. }) => {
                    let done_at = now + work_on(&payload);
                    let command = Command::AnswerRequest { id, reply: reply_to(&payload) };
                    self.schedule(done_at, Op::Command { node, command });

                    for set in self.shard_sets.clone() {
                        self.schedule_take(node, set.name.clone(), set.shard_of(&key), done_at);
                    }
                }
            }
        }
    }

    /// Restarts the tasks of a process that has resumed, because their commands were dropped during its pause.
    pub(super) fn resume_tasks(&mut self, node: Index) {
        let unserved =
            self.cluster.node(node).into_iter().flat_map(|member| member.requests().unserved(member.now()));
        for (set, shard) in unserved.map(|(set, shard, _)| (set.to_owned(), shard)).collect::<Vec<_>>() {
            self.schedule_take(node, set, shard, self.cluster.now + RESUME_DELAY);
        }
    }

    /// Lets a task ask for its next request with the token that it has now, which may have ended by then.
    fn schedule_take(&mut self, node: Index, set: String, shard: u16, at: Time) {
        let member = self.cluster.node(node).filter(|member| member.requests().has_request(&set, shard));
        let owned =
            member.and_then(|member| member.shards(&set)?.owned().find(|(number, _)| *number == shard));

        if let Some((_, token)) =
            owned.filter(|_| self.shard_sets.iter().any(|simulated| simulated.name == set))
        {
            self.schedule(at, Op::Command { node, command: Command::TakeRequest { set, shard, token } });
        }
    }
}
