//! Histories in which the disk of `A` stays full or hung.

use super::*;

fn failed() -> History {
    cluster().change(1, Change::FailedDisk(Some(A)))
}

#[test]
fn every_agent_must_commit_beside_a_failed_disk() {
    for agent in [A, B] {
        failed().check(50, &[Task::Increment(agent)]).fails(Check::RegisterProgress);
    }
}

#[test]
fn each_leader_change_needs_a_new_commit() {
    let stuck = [Task::Increment(B)];
    let changed = || failed().check(5, &[]).change(20, Change::Candidates);

    assert!(changed().check(50, &[]).0.has_progressed(secs(20)));
    assert!(!changed().check(50, &stuck).0.has_progressed(secs(20)));
    changed().check(50, &stuck).holds();
    changed().check(70, &stuck).fails(Check::RegisterProgress);
}

#[test]
fn a_failed_disk_excuses_only_its_own_agents_health_and_kv_writes() {
    for task in [Task::Health, Task::Write] {
        failed().check(50, &[task(A)]).holds();
        failed().check(50, &[task(B)]).fails(Check::AgentUnavailable);
        failed().change(5, Change::FailedDisk(None)).check(50, &[task(A)]).fails(Check::AgentUnavailable);
    }
}
