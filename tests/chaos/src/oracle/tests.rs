//! Bad histories that the oracle must reject, and the limits of each excuse. Times are in seconds.

mod counter;
mod exclusion;
mod failed_disk;

use super::report::Excuse;
use super::*;

const A: AgentId = AgentId(0);
const B: AgentId = AgentId(1);
const C: AgentId = AgentId(2);
const AGENTS: usize = 5;
const KEY: u64 = 7;

/// The history of a cluster whose agents all started at time zero. Operations must succeed within 40 s, and
/// the cluster counts as settled after 20 s.
struct History(Oracle);

fn secs(seconds: u64) -> Time {
    Time::from_secs(seconds)
}

fn agents() -> impl Iterator<Item = AgentId> {
    (0..AGENTS).map(AgentId)
}

fn cluster() -> History {
    let history = History(Oracle::new(AGENTS, Limits::new(secs(2))));
    agents().fold(history, |history, agent| history.change(0, Change::Started(agent)))
}

fn job(at: u64, agent: AgentId, token: u64) -> Job {
    Job { lock: SHARED_LOCKS[0].to_owned(), agent, token, started: secs(at) }
}

impl History {
    fn event(mut self, at: u64, event: Event) -> Self {
        self.0.record(secs(at), event);
        self
    }

    fn change(self, at: u64, change: Change) -> Self {
        self.event(at, Event::Changed(change))
    }

    /// Blocks the packets from `from` to each of `to`.
    fn block(self, at: u64, from: AgentId, to: impl IntoIterator<Item = AgentId>) -> Self {
        let blocked = to.into_iter().map(|to| (from, to)).collect();
        self.change(at, Change::Network(Links { blocked, ..Links::default() }))
    }

    fn isolate(self, at: u64, agent: AgentId) -> Self {
        self.block(at, agent, agents().filter(|&other| other != agent))
    }

    fn crash(self, at: u64, agent: AgentId) -> Self {
        self.change(at, Change::Killed(agent)).change(at, Change::Started(agent))
    }

    fn wipe(self, at: u64, agent: AgentId) -> Self {
        self.change(at, Change::Killed(agent))
            .change(at, Change::Wiped(agent))
            .change(at, Change::Started(agent))
    }

    fn launch(self, at: u64, job: Job, ttl: u64) -> Self {
        self.event(at, Event::Launched(job, Launch { at: secs(at), ttl: secs(ttl) }))
    }

    fn start(self, at: u64, agent: AgentId, token: u64) -> Self {
        self.event(at, Event::JobStarted(job(at, agent, token)))
    }

    /// A job on `B` with token 5 finds that a job on `A` holds the `flock`.
    fn overlap(self, at: u64, holder_token: u64) -> Self {
        self.event(at, Event::Overlap { job: job(at, B, 5), holder: Some(job(1, A, holder_token)) })
    }

    fn lose_lock(self, at: u64) -> Self {
        self.event(at, Event::LockLost { agent: A, lock: SHARED_LOCKS[0].to_owned() })
    }

    /// Records a write that `A` confirms. The time `at` also serves as the write's number.
    fn write(self, at: u64, kind: WriteKind) -> Self {
        self.event(at, Event::WriteStarted { key: KEY, write: at, kind })
            .event(at, Event::WriteConfirmed { agent: A, key: KEY, write: at, started: secs(at) })
    }

    fn put(self, at: u64) -> Self {
        self.write(at, WriteKind::Put)
    }

    fn list(self, at: u64, agent: AgentId, value: Option<u64>) -> Self {
        let table = value.map(|value| (KEY, value)).into_iter().collect();
        self.event(at, Event::Listed { agent, table, started: secs(at) })
    }

    /// Ends the run with the same value at all agents.
    fn finish(self, at: u64, value: Option<u64>) -> Self {
        let mut history = agents().fold(self, |history, agent| history.list(at, agent, value));
        history.0.finish(secs(at));
        history
    }

    fn send(self, at: u64) -> Self {
        self.event(at, Event::Sent { sender: A, message: secs(at) })
    }

    fn deliver(self, at: u64, sent: u64) -> Self {
        self.event(at, Event::Delivered { sender: A, receiver: B, message: secs(sent) })
    }

    fn query_without(self, at: u64, silent: AgentId) -> Self {
        let responders = agents().filter(|&agent| agent != silent).collect();
        self.event(at, Event::QueryEnded { requester: A, responders, started: secs(at) })
    }

    /// Records a success at time `at` for every task that is not in `stuck`, and then checks the time limits.
    fn check(mut self, at: u64, stuck: &[Task]) -> Self {
        for task in progress::required(&self.0.world, &[]).into_iter().filter(|task| !stuck.contains(task)) {
            self.0.progress.succeeded(secs(at), task);
        }
        self.0.check_deadlines(secs(at));
        self
    }

    #[track_caller]
    fn assert(self, findings: &[Check], excuses: &[Excuse]) {
        let report = self.0.report;
        assert!(report.findings.keys().eq(findings) && report.excuses.keys().eq(excuses), "{report}");
    }

    #[track_caller]
    fn holds(self) {
        self.assert(&[], &[]);
    }

    #[track_caller]
    fn fails(self, check: Check) {
        self.assert(&[check], &[]);
    }

    #[track_caller]
    fn excuses(self, excuse: Excuse) {
        self.assert(&[], &[excuse]);
    }
}

#[test]
fn jobs_of_one_lock_must_not_overlap() {
    cluster().overlap(9, 4).fails(Check::OverlappingJobs);
    cluster().change(2, Change::Stopping(A)).overlap(9, 4).fails(Check::OverlappingJobs);
    cluster().event(9, Event::Overlap { job: job(9, B, 5), holder: None }).fails(Check::OverlappingJobs);
}

#[test]
fn jobs_may_overlap_only_if_the_earlier_lock_holder_is_paused() {
    let paused = |agent, scope| cluster().change(2, Change::Paused(agent, scope));
    paused(A, Scope::Host).overlap(9, 4).excuses(Excuse::PausedJob);
    paused(A, Scope::Host).overlap(9, 5).fails(Check::OverlappingJobs);
    paused(A, Scope::Host).overlap(9, 6).fails(Check::OverlappingJobs);
    paused(A, Scope::Agent).overlap(9, 4).fails(Check::OverlappingJobs);
    paused(B, Scope::Host).overlap(9, 4).fails(Check::OverlappingJobs);
}

#[test]
fn job_with_an_expired_lock_must_stop_soon_after_resuming() {
    let resumed = || cluster().change(2, Change::Paused(A, Scope::Host)).change(12, Change::Resumed(A));
    resumed().overlap(13, 4).excuses(Excuse::PausedJob);
    resumed().overlap(20, 4).fails(Check::OverlappingJobs);
    resumed().start(11, B, 5).launch(1, job(12, A, 4), 6).start(12, A, 4).excuses(Excuse::PausedJob);
    resumed().start(11, B, 5).launch(1, job(20, A, 4), 6).start(20, A, 4).fails(Check::TokenOrder);
}

#[test]
fn tokens_must_increase() {
    cluster().start(1, A, 4).start(2, B, 5).holds();
    cluster().start(1, A, 5).start(2, B, 5).fails(Check::TokenOrder);
    cluster().start(1, A, 5).start(2, B, 4).fails(Check::TokenOrder);
}

#[test]
fn locks_and_queries_must_survive_one_broken_link() {
    cluster().block(30, A, [B]).lose_lock(36).fails(Check::LockLost);
    cluster().block(30, A, [B]).query_without(31, B).fails(Check::QueryUnanswered);
    cluster().isolate(30, A).lose_lock(36).query_without(37, B).holds();
    cluster().crash(30, C).lose_lock(36).query_without(37, B).holds();
}

#[test]
fn indirectly_connected_agents_must_still_make_progress() {
    for (task, check) in [
        (Task::Lock(A, SHARED_LOCKS[1].to_owned()), Check::LockProgress),
        (Task::Write(A), Check::AgentUnavailable),
        (Task::Read(A), Check::AgentUnavailable),
        (Task::Health(A), Check::AgentUnavailable),
        (Task::Broadcast { sender: A, receiver: B }, Check::BroadcastNotDelivered),
        (Task::Query { requester: A, responder: B }, Check::QueryUnanswered),
    ] {
        let stuck = [task];
        let bridged = || cluster().block(10, A, agents().filter(|agent| ![A, C].contains(agent)));

        bridged().check(49, &stuck).holds();
        bridged().check(51, &stuck).fails(check);
        bridged().change(45, Change::Stalled).check(51, &stuck).holds();
        cluster().isolate(10, A).check(51, &stuck).holds();
    }
}

#[test]
fn confirmed_write_must_reach_every_connected_agent() {
    cluster().put(1).list(40, B, None).list(42, B, Some(1)).holds();
    cluster().put(1).list(42, B, None).fails(Check::WriteNotReplicated);
    cluster().put(1).isolate(1, B).list(42, B, None).holds();
}

#[test]
fn agent_must_not_return_to_an_older_value() {
    cluster().put(1).list(2, A, None).fails(Check::WriteLost);
    cluster().put(1).put(2).list(3, B, Some(2)).list(4, B, Some(1)).fails(Check::WriteLost);
    let deleted = cluster().put(1).list(2, B, Some(1)).write(3, WriteKind::Delete).list(4, B, None);
    deleted.list(5, B, Some(1)).fails(Check::WriteLost);
}

#[test]
fn write_may_be_lost_only_if_all_its_copies_were_destroyed() {
    cluster().put(20).crash(21, A).finish(30, None).excuses(Excuse::UnreplicatedWrite);
    cluster().put(1).wipe(21, A).finish(30, None).excuses(Excuse::UnreplicatedWrite);
    cluster().put(20).crash(21, A).finish(30, Some(20)).holds();
    cluster().put(1).list(2, B, Some(1)).wipe(3, A).finish(30, None).fails(Check::WriteLost);
}

#[test]
fn persisted_write_must_survive_a_restart() {
    cluster().put(1).crash(21, A).finish(30, None).fails(Check::WriteLost);
    let stopped = cluster().put(1).change(1, Change::Stopping(A)).change(2, Change::Stopped(A));
    stopped.change(3, Change::Started(A)).crash(4, A).finish(30, None).fails(Check::WriteLost);
    let paused = cluster().put(1).change(1, Change::Paused(A, Scope::Agent)).change(20, Change::Resumed(A));
    paused.crash(21, A).finish(30, None).excuses(Excuse::UnreplicatedWrite);
}

#[test]
fn value_that_was_never_written_is_reported_as_corrupt() {
    cluster().list(2, A, Some(9)).fails(Check::CorruptData);
    cluster().put(1).list(2, A, Some(9)).fails(Check::CorruptData);
}

#[test]
fn all_agents_must_end_with_the_same_kv_contents() {
    let mut history = cluster().put(1).list(2, A, Some(1)).list(2, B, None);
    history.0.finish(secs(3));
    history.fails(Check::TablesDiffer);
}

#[test]
fn broadcast_must_be_delivered_exactly_once() {
    let sent = || cluster().deliver(1, 1).send(2);
    sent().deliver(3, 2).check(50, &[]).holds();
    sent().deliver(3, 2).deliver(4, 2).fails(Check::DuplicateBroadcast);
    sent().check(50, &[]).fails(Check::BroadcastNotDelivered);
    sent()
        .change(3, Change::Paused(B, Scope::Host))
        .change(9, Change::Resumed(B))
        .check(50, &[])
        .fails(Check::BroadcastNotDelivered);
    sent().crash(3, A).check(50, &[]).holds();
    sent().crash(3, B).check(50, &[]).holds();
}

#[test]
fn only_mutual_exclusion_is_checked_in_a_mixed_version_cluster() {
    let mixed = || {
        let mut history = cluster();
        history.0.check_only_exclusion(&[C]);
        history
    };
    mixed().lose_lock(36).holds();
    mixed().overlap(10, 4).fails(Check::OverlappingJobs);
}

fn shard(at: u64, agent: AgentId, number: u16, token: u64) -> Job {
    Job { lock: format!("{SHARD_PREFIX}{number}"), ..job(at, agent, token) }
}

/// Returns a cluster with balanced shards. `A` owns shard 0, and has one shard more than the other workers.
fn sharded() -> History {
    let start = |number| Event::JobStarted(shard(1, AgentId(usize::from(number) % AGENTS), number, 4));
    (0..SHARDS).fold(cluster(), |history, number| history.event(1, start(number)))
}

#[test]
fn shard_may_have_two_owners_only_if_the_earlier_one_is_paused() {
    let overlap = |token| Event::Overlap { job: shard(9, B, 0, token), holder: Some(shard(1, A, 0, 4)) };
    let paused = || sharded().change(2, Change::Paused(A, Scope::Agent));
    sharded().event(9, overlap(5)).assert(&[Check::OverlappingJobs], &[]);
    paused().event(9, overlap(5)).assert(&[], &[Excuse::PausedJob]);
    paused().event(9, overlap(3)).assert(&[Check::OverlappingJobs], &[]);
}

#[test]
fn tokens_of_a_shard_increase() {
    sharded().event(9, Event::JobStarted(shard(9, B, 0, 5))).holds();
    sharded().event(9, Event::JobStarted(shard(9, B, 0, 3))).assert(&[Check::TokenOrder], &[]);
}

#[test]
fn all_shards_must_be_evenly_assigned_at_the_end() {
    let finish = |mut history: History| {
        history.0.finish_shards(secs(99));
        history
    };
    let end = |agent, number| sharded().event(9, Event::ShardEnded(shard(1, agent, number, 4)));
    finish(end(A, 0).event(9, Event::JobStarted(shard(9, B, 0, 5)))).holds();
    let uneven = end(B, 1).event(9, Event::JobStarted(shard(9, A, 1, 5)));
    for bad in [end(A, 0), sharded().crash(9, A), uneven] {
        finish(bad).assert(&[Check::ShardsUnbalanced], &[]);
    }
}

#[test]
fn shard_must_not_stay_without_an_owner() {
    let ended = || sharded().event(9, Event::ShardEnded(shard(1, A, 0, 4)));
    ended().check(48, &[]).holds();
    ended().check(50, &[]).fails(Check::LockProgress);
    sharded().crash(9, A).check(50, &[]).fails(Check::LockProgress);
}

#[test]
fn locks_and_writes_must_survive_a_moderately_slow_disk() {
    let slow = |millis| cluster().change(0, Change::SlowDisks(Duration::from_millis(millis)));
    slow(400).lose_lock(36).fails(Check::LockLost);
    slow(401).lose_lock(36).holds();
    slow(400).put(1).crash(21, A).finish(30, None).fails(Check::WriteLost);
    slow(401).put(1).crash(21, A).finish(30, None).excuses(Excuse::UnreplicatedWrite);
}

#[test]
fn demoted_voter_does_not_count_towards_a_quorum() {
    let stuck = [Task::Write(A)];
    let two_down = || cluster().change(1, Change::Killed(B)).change(1, Change::Killed(C));
    two_down().change(1, Change::Demoted(Some(B))).check(50, &stuck).fails(Check::AgentUnavailable);
    two_down().change(1, Change::Demoted(Some(A))).check(50, &stuck).holds();
}
