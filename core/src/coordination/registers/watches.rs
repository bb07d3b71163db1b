//! This member's watches of the registers (rule I18).
//!
//! A watch has two sources. A *confirmed read* passes through a round: it starts the watch, closes a gap, and shows
//! once in each lease that nothing was missed. In between, a *held read* waits at the leader for the next change.

use alloc::string::String;
use core::time::Duration;

use serde::Serialize;

use super::client::Client;
use super::env::{Env, RetryTimer, WatchResult};
use super::list::decode_list;
use super::message::{Message, Reader, Span, Stamp};
use super::mirror::{Fit, Mirror};
use super::pending::Timeout;
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::api::register::{RegisterError, RegisterRequest, RegisterResponse};
use crate::api::register_snapshot::RegisterSnapshot;
use crate::api::rows::Rows;
use crate::base::id::NodeId;
use crate::base::limits::REGISTER_WATCHES_MAX;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A watch renews its held read, or repeats a failed read, after the lease divided by this.
const RENEWAL_DIVISOR: u32 = 5;
/// The shortest time between two reads of a prefix, so that watchers leave the leader time for the writers.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// What the application has been told last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Reported {
    Nothing,
    Snapshot,
    Error,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum ConfirmedRead {
    Due(Time),
    Running { id: u64, started_at: Time, since: Option<Stamp> },
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct HeldRead {
    /// The leader that was asked, with the token of its lease.
    leader: Option<(NodeId, u64)>,
    /// The state that was sent, while the leader has not answered.
    unanswered: Option<Stamp>,
    sent_at: Time,
    due_at: Time,
    retry: RetryTimer,
}

impl HeldRead {
    fn step(&mut self, prefix: &str, since: Stamp, env: &mut Env<'_>) {
        let Some((leader, _)) = env.leader else { return };
        if self.leader != env.leader {
            *self = Self { leader: env.leader, ..Self::default() };
        }

        if env.poll_deadline(self.due_at)
            && let Some(attempt) = self.retry.next_attempt(env)
        {
            self.unanswered = Some(since);
            self.sent_at = env.now;
            env.send_attempt(leader, Message::AwaitChanges { prefix: prefix.into(), since }, attempt);
        }
    }

    fn send_at(&mut self, due_at: Time) {
        *self = Self { due_at, unanswered: None, retry: RetryTimer::default(), ..*self };
    }

    fn send_soon(&mut self) {
        self.send_at(self.sent_at + READ_INTERVAL_MIN);
    }
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Watch {
    mirror: Mirror,
    reported: Reported,
    confirmed_read: ConfirmedRead,
    held_read: HeldRead,
    /// The application may rely on the last snapshot for a lease and a request timeout from this time.
    confirmed_at: Time,
    /// Whether the application has repeated its command since the start of the read that yields the next item.
    /// It then expects a further item.
    is_repeated: bool,
}

impl Watch {
    const fn running_read(&self) -> Option<u64> {
        if let ConfirmedRead::Running { id, .. } = self.confirmed_read { Some(id) } else { None }
    }

    const fn is_listing(&self) -> bool {
        self.is_repeated || self.running_read().is_some()
    }

    fn read_by(&mut self, time: Time) {
        if let ConfirmedRead::Due(due) = &mut self.confirmed_read {
            *due = time.min(*due);
        }
    }

    /// Reports the copy, unless it repeats the last item. `previous` has the rows before the latest update.
    fn report_snapshot(&mut self, prefix: &str, previous: Rows, env: &mut Env<'_>) -> bool {
        let is_news = self.reported != Reported::Snapshot || self.mirror.rows != previous;
        if is_news {
            let Mirror { rows, version, .. } = self.mirror.clone();
            self.report(prefix, Ok(RegisterSnapshot { rows, previous, version }), env);
        }
        is_news
    }

    fn report_error(&mut self, prefix: &str, error: RegisterError, env: &mut Env<'_>) {
        if self.reported != Reported::Error {
            self.report(prefix, Err(error), env);
        }
    }

    fn report(&mut self, prefix: &str, result: Result<RegisterSnapshot, RegisterError>, env: &mut Env<'_>) {
        self.reported = if result.is_ok() { Reported::Snapshot } else { Reported::Error };
        env.out.notices.push(Notice::RegistersChanged { prefix: prefix.into(), result });

        if core::mem::take(&mut self.is_repeated) {
            self.reported = Reported::Nothing;
            self.read_by(env.now);
        }
    }

    fn on_confirmed_read(
        &mut self,
        prefix: &str,
        WatchResult { span, result, .. }: WatchResult,
        env: &mut Env<'_>,
    ) {
        let ConfirmedRead::Running { started_at, since, .. } = self.confirmed_read else { return };
        let Ok(RegisterResponse::Snapshot(RegisterSnapshot { rows, .. })) = result else {
            self.confirmed_read = ConfirmedRead::Due(env.now + env.lease_duration / RENEWAL_DIVISOR);
            return self.report_error(prefix, result.err().unwrap_or(RegisterError::Unknown), env);
        };

        let previous = self.mirror.rows.clone();
        if self.mirror.on_read(since, span, rows) == Fit::Unrelated {
            self.confirmed_read = ConfirmedRead::Due(env.now + READ_INTERVAL_MIN);
            return;
        }

        self.confirmed_read = ConfirmedRead::Due(started_at + env.lease_duration);
        self.confirmed_at = started_at;

        // A new item restarts the promise, so that a long download is not followed by an error. A read that the
        // leader holds, or has refused, starts from an earlier state.
        if self.report_snapshot(prefix, previous, env) {
            self.confirmed_at = env.now;
            self.held_read.send_soon();
        } else if self.held_read.due_at == Time::MAX {
            self.held_read.send_soon();
        }
    }

    /// Leaves the changes to a confirmed read.
    fn on_behind(&mut self, env: &Env<'_>) {
        self.read_by(env.now);
        self.held_read.send_at(Time::MAX);
    }

    fn step(&mut self, prefix: &str, holds_reads: bool, client: &mut Client, env: &mut Env<'_>) -> bool {
        let is_due = matches!(self.confirmed_read, ConfirmedRead::Due(at) if env.poll_deadline(at));
        if is_due {
            let since = self.mirror.stamp;
            let timeout = Timeout::new(env.now, env.request_timeout, None);
            let id = client.submit(RegisterRequest::list(prefix), Reader::Watch { since }, timeout);
            self.confirmed_read = ConfirmedRead::Running { id, started_at: env.now, since };
        }
        if self.reported != Reported::Snapshot {
            return is_due;
        }

        // A download has no deadline while it makes progress, but the last snapshot has.
        if env.poll_deadline(self.confirmed_at + env.lease_duration + env.request_timeout) {
            let error = client.delay_error(self.running_read().unwrap_or_default(), env);
            self.report_error(prefix, error, env);
        } else if let Some(since) = self.mirror.stamp.filter(|_| holds_reads) {
            self.held_read.step(prefix, since, env);
        }
        is_due
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Watches {
    by_prefix: SortedMap<String, Watch>,
    /// Whether the node starts no read during the current step, because it is stopped or leaving.
    pub(super) is_suspended: bool,
}

impl Watches {
    /// Starts a watch. An existing one reports the read in flight, if any, and then a new snapshot.
    pub(super) fn start(&mut self, prefix: String, now: Time) -> Result<(), Rejected> {
        if let Some(watch) = self.by_prefix.get_mut(&prefix) {
            watch.is_repeated = watch.is_listing();
            watch.reported = Reported::Nothing;
            watch.read_by(now);
            return Ok(());
        }

        if self.by_prefix.len() >= REGISTER_WATCHES_MAX {
            let max = REGISTER_WATCHES_MAX;
            return Err(Rejected::TooMany { what: Field::RegisterWatches, len: max + 1, max });
        }
        let watch = Watch {
            mirror: Mirror::default(),
            reported: Reported::Nothing,
            confirmed_read: ConfirmedRead::Due(now),
            held_read: HeldRead::default(),
            confirmed_at: now,
            is_repeated: false,
        };
        self.by_prefix.insert(prefix, watch);
        Ok(())
    }

    pub(super) fn end(&mut self, prefix: &str, client: &mut Client) {
        if let Some(id) = self.by_prefix.remove(prefix).and_then(|watch| watch.running_read()) {
            client.cancel(id);
        }
    }

    pub(super) fn is_listing(&self, prefix: &str) -> bool {
        self.by_prefix.get(prefix).is_some_and(Watch::is_listing)
    }

    pub(super) fn running_reads(&self) -> usize {
        self.by_prefix.values().filter_map(Watch::running_read).count()
    }

    /// Returns a watch that takes unconfirmed changes. After an error or a command, the next item must be current.
    fn following(&mut self, prefix: &str) -> Option<&mut Watch> {
        self.by_prefix.get_mut(prefix).filter(|watch| watch.reported == Reported::Snapshot)
    }

    pub(super) fn on_changed(&mut self, prefix: &str, span: Span, rows: &[u8], env: &mut Env<'_>) {
        let Some((watch, rows)) = self.following(prefix).zip(decode_list(rows)) else { return };
        let is_held = rows.size().rows == 0;
        let previous = watch.mirror.rows.clone();
        let fit = watch.mirror.on_changes(span, &rows);
        watch.report_snapshot(prefix, previous, env);

        if watch.mirror.stamp.is_none() {
            watch.on_behind(env);
        } else if !is_held || fit == Fit::Unrelated {
            watch.held_read.send_soon();
        } else if watch.held_read.unanswered == span.after {
            watch.held_read.send_at(env.now + env.lease_duration / RENEWAL_DIVISOR);
        }
    }

    pub(super) fn on_behind(&mut self, prefix: &str, env: &Env<'_>) {
        if let Some(watch) = self.following(prefix) {
            watch.on_behind(env);
        }
    }

    /// Reports that the node runs no requests. The watches continue if it joins again.
    pub(super) fn on_stopped(&mut self, reason: &Rejected, env: &mut Env<'_>) {
        self.is_suspended = true;
        self.take_results(env);
        for (prefix, watch) in &mut self.by_prefix {
            watch.report_error(prefix, reason.clone().into(), env);
            watch.read_by(env.now);
        }
    }

    /// Does the work that is due. Returns whether it has submitted a read.
    pub(super) fn step(&mut self, client: &mut Client, env: &mut Env<'_>) -> bool {
        self.take_results(env);
        if self.is_suspended || self.by_prefix.is_empty() {
            return false;
        }

        let holds_reads = env.leader.is_some_and(|(leader, _)| env.has_channel(leader));
        let mut has_submitted = false;
        for (prefix, watch) in &mut self.by_prefix {
            has_submitted |= watch.step(prefix, holds_reads, client, env);
        }
        has_submitted
    }

    fn take_results(&mut self, env: &mut Env<'_>) {
        for result in core::mem::take(&mut env.out.watch_results) {
            let watch = self.by_prefix.iter_mut().find(|(_, watch)| watch.running_read() == Some(result.id));
            if let Some((prefix, watch)) = watch {
                watch.on_confirmed_read(prefix, result, env);
            }
        }
    }
}
