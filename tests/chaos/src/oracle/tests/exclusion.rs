//! Histories in which a fault must not excuse a violation of the lock guarantees.

use super::*;

/// A stable cluster in which the host `A` is paused at 100 s. The default TTL is 6 s.
fn paused() -> History {
    cluster().change(100, Change::Paused(A, Scope::Host))
}

fn resumed() -> History {
    paused().change(112, Change::Resumed(A))
}

impl History {
    /// Starts two jobs. The second finds that the first holds the `flock`.
    fn collide(self, holder: Job, job: Job) -> Self {
        let at = job.started.as_secs();
        self.event(holder.started.as_secs(), Event::JobStarted(holder.clone()))
            .event(at, Event::JobStarted(job.clone()))
            .event(at, Event::Overlap { job, holder: Some(holder) })
    }
}

#[test]
fn paused_holder_keeps_its_lock_for_its_ttl() {
    let taken_over = |at| paused().collide(shard(99, A, 1, 1), shard(at, B, 1, 2));
    taken_over(101).fails(Check::OverlappingJobs);
    taken_over(105).fails(Check::OverlappingJobs);
    taken_over(106).excuses(Excuse::PausedJob);

    let short = |at| paused().launch(99, job(99, A, 1), 2).collide(job(99, A, 1), job(at, B, 2));
    short(101).fails(Check::OverlappingJobs);
    short(102).excuses(Excuse::PausedJob);
}

#[test]
fn lock_may_expire_sooner_if_its_holder_was_isolated_before_pausing() {
    let isolated = || cluster().isolate(94, A).change(100, Change::Paused(A, Scope::Host));
    isolated().collide(job(90, A, 1), job(102, B, 2)).excuses(Excuse::PausedJob);
    isolated().collide(job(90, A, 1), job(100, B, 2)).fails(Check::OverlappingJobs);
}

#[test]
fn resumed_owner_must_not_keep_working_beside_its_successor() {
    let owner = || shard(99, A, 1, 1);
    let replaced = || resumed().collide(owner(), shard(109, B, 1, 2));
    replaced().event(113, Event::ShardEnded(owner())).check(172, &[]).excuses(Excuse::PausedJob);

    for late in [
        replaced().event(172, Event::ShardEnded(owner())),
        replaced().check(118, &[]),
        resumed().collide(job(99, A, 1), job(109, B, 2)).event(118, Event::JobRunning(job(99, A, 1))),
    ] {
        late.assert(&[Check::OverlappingJobs], &[Excuse::PausedJob]);
    }
}

#[test]
fn resumed_host_must_not_launch_a_job_under_an_expired_lock() {
    let launched = |at| resumed().launch(at, job(116, A, 1), 6).collide(job(109, B, 2), job(116, A, 1));
    launched(99).excuses(Excuse::PausedJob);
    launched(112).assert(&[Check::OverlappingJobs, Check::TokenOrder], &[]);
    launched(116).assert(&[Check::OverlappingJobs, Check::TokenOrder], &[]);
}

#[test]
fn earlier_pause_does_not_excuse_an_overlap_of_new_jobs() {
    resumed().collide(job(114, A, 1), job(115, B, 2)).fails(Check::OverlappingJobs);
}

#[test]
fn tokens_must_increase_even_after_disks_are_wiped() {
    let used = || cluster().start(50, A, 9);
    used().wipe(100, A).wipe(300, B).wipe(500, C).start(900, B, 1).fails(Check::TokenOrder);
    used().wipe(51, A).wipe(51, B).wipe(51, C).start(70, B, 1).fails(Check::TokenOrder);
}

#[test]
fn lock_must_survive_the_failure_of_an_unrelated_non_voter() {
    let non_voter = AgentId(VOTERS);
    let six = || {
        let history = History(Oracle::new(VOTERS + 1, Limits::new(secs(2))));
        agents().chain([non_voter]).fold(history, |history, agent| history.change(0, Change::Started(agent)))
    };
    six().change(100, Change::Killed(non_voter)).lose_lock(103).fails(Check::LockLost);
    six().isolate(100, non_voter).lose_lock(103).fails(Check::LockLost);
    six().isolate(100, non_voter).event(106, Event::LockLost { agent: non_voter, lock: "l".into() }).holds();
}

#[test]
fn stale_token_is_reported_even_after_a_pause() {
    resumed().event(112, Event::StaleToken { job: shard(99, A, 1, 1), recorded: 2 }).fails(Check::StaleToken);
}
