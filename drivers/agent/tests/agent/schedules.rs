//! `bruit schedule` and `bruit schedules`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::protocol::Client;
use crate::support::{Agent, KillOnDrop, bruit, signal, start_trio, wait_until};

const VOTERS: [&str; 4] = ["--voters", "a,b,c", "--lease-term", "500ms"];

/// One start of a job.
#[derive(Clone, Debug)]
struct Start {
    member: String,
    due: u64,
    attempt: u32,
    since: Option<u64>,
}

/// Starts the schedule `job`. Each run logs its start, and holds a file lock while it runs `script`.
fn schedule(dir: &Path, agent: &Agent, rule: &str, script: &str) -> KillOnDrop {
    let script = format!(
        "exec 9>>starts; flock -n 9 || echo overlap >&9; echo {} $BRUIT_DUE $BRUIT_ATTEMPT $BRUIT_SINCE >&9; {script}",
        agent.name
    );
    let mut command = bruit();
    command.args(["schedule", "job", rule, "--control"]).arg(&agent.control);
    command.stderr(fs::File::create(dir.join(format!("{}.schedule", agent.name))).expect("created"));
    KillOnDrop(command.args(["--", "sh", "-c", &script]).current_dir(dir).spawn().expect("it starts"))
}

/// Returns all starts, and checks that none overlaps or repeats another.
fn starts(dir: &Path) -> Vec<Start> {
    let text = fs::read_to_string(dir.join("starts")).unwrap_or_default();
    assert!(!text.contains("overlap"), "{text}");

    let parse = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        Start {
            member: words[0].to_owned(),
            due: words[1].parse().expect("a time"),
            attempt: words[2].parse().expect("a number"),
            since: words.get(3).map(|since| since.parse().expect("a time")),
        }
    };
    let starts: Vec<Start> = text.lines().map(parse).collect();
    assert!(starts.is_sorted_by(|a, b| (a.due, a.attempt) < (b.due, b.attempt)), "{text}");
    starts
}

#[track_caller]
fn nth_start(dir: &Path, index: usize) -> Start {
    wait_until("the start of a run", || starts(dir).get(index).cloned())
}

/// Stores the record of a yearly schedule that has missed a run.
fn owe_yearly_run(agent: &Agent) {
    store_yearly_record(agent, 0);
}

fn store_yearly_record(agent: &Agent, time: u64) {
    let record = json!({
        "format": 1, "rule": "@yearly UTC", "next": time, "written": time, "success_due": time,
        "attempt": 0, "state": "new", "member": "", "error": "",
    });
    let put = ["register", "put", "bruit.schedule/job", &record.to_string()];
    wait_until("the record is stored", || agent.cli(&put).status.success().then_some(()));
}

fn status(agent: &Agent) -> Value {
    let reply: Value = serde_json::from_str(&agent.cli_ok(&["schedules", "--json"])).expect("JSON");
    reply["schedules"][0].clone()
}

#[test]
fn a_job_runs_twice_on_a_dev_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let _schedule = schedule(dir.path(), &agent, "--every=2s", "true");

    let [first, second] = [0, 1].map(|index| nth_start(dir.path(), index));
    assert_eq!([first.since, second.since], [None, Some(first.due)]);
    assert!(agent.cli_ok(&["schedules"]).contains("job   every 2s"));
}

/// Starts a job that runs until the file `finish` exists, and exits with 0 after SIGTERM too.
fn start_long_job(dir: &Path) -> (Agent, KillOnDrop) {
    let agent = Agent::start_with(dir, "a", &[], &["--dev"], "[election]\nlease = '1m'");
    owe_yearly_run(&agent);
    let script = "trap 'exit 0' TERM; touch ready; until [ -e finish ]; do sleep 0.1; done; touch done";
    let schedule = schedule(dir, &agent, "@yearly", script);
    wait_until("the job runs", || dir.join("ready").exists().then_some(()));
    (agent, schedule)
}

fn wait_for_log(dir: &Path, text: &str) {
    wait_until(text, || fs::read_to_string(dir.join("a.schedule")).ok().filter(|log| log.contains(text)));
}

#[test]
fn the_first_sigterm_lets_the_job_finish() {
    let dir = tempfile::tempdir().expect("a directory");
    let (agent, mut schedule) = start_long_job(dir.path());
    signal(&schedule.0, "TERM");
    wait_for_log(dir.path(), "waiting for the running job");

    fs::write(dir.path().join("finish"), "").expect("written");
    assert_eq!(schedule.0.wait().expect("it exits").code(), Some(0));
    assert!(dir.path().join("done").exists() && status(&agent)["state"] == "succeeded");
}

#[test]
fn a_signalled_job_is_repeated_whatever_its_exit_code_and_uses_no_attempt() {
    let dir = tempfile::tempdir().expect("a directory");
    let (agent, mut first) = start_long_job(dir.path());
    signal(&first.0, "TERM");
    wait_for_log(dir.path(), "waiting for the running job");
    signal(&first.0, "TERM");
    assert_eq!(first.0.wait().expect("it exits").code(), Some(0));
    assert!(agent.cli_ok(&["schedules"]).contains("interrupted, overdue"));

    let _second = schedule(dir.path(), &agent, "@yearly", "true");
    assert_eq!(nth_start(dir.path(), 1).attempt, 2);
    assert_eq!(status(&agent)["attempt"], 1);
}

#[test]
fn run_now_starts_an_idle_schedule_and_fails_without_a_holder() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let mut schedule = schedule(dir.path(), &agent, "@yearly", "true");
    wait_until("the record", || (status(&agent)["state"] == "new").then_some(()));

    assert!(agent.cli_ok(&["run-now", "job"]).contains("has started on a"));
    wait_until("the success", || (status(&agent)["state"] == "succeeded").then_some(()));
    signal(&schedule.0, "TERM");
    schedule.0.wait().expect("it exits");

    let output = agent.cli(&["run-now", "job", "--wait", "100ms"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("no holder has taken"), "{output:?}");
    assert_eq!(starts(dir.path()).len(), 1);
}

#[test]
#[ignore = "long"]
fn a_record_from_the_future_is_exported_as_overdue_until_it_is_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    store_yearly_record(&agent, 1 << 36);
    assert_eq!(status(&agent)["problem"], "blocked");

    let gauge = || {
        let metrics = agent.cli_ok(&["stats", "--format", "prometheus"]);
        metrics.lines().find(|line| line.starts_with("bruit_schedule_success_due")).map(str::to_owned)
    };
    assert!(wait_until("the gauge", gauge).ends_with(" 0"));
    agent.cli_ok(&["register", "delete", "bruit.schedule/job"]);
    wait_until("the end of the gauge", || gauge().is_none().then_some(()));
}

#[test]
fn an_ignored_time_zone_is_reported_and_an_invalid_ttl_ends_the_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let mut command = bruit();
    command.args(["schedule", "job", "@daily", "--ttl", "9h", "--control"]).arg(&agent.control);
    let output = command.args(["--", "true"]).env("CRON_TZ", "Europe/London").output().expect("it runs");

    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(3) && text.contains("--time-zone") && text.contains("--ttl"),
        "{text}"
    );
}

#[test]
fn mistakes_end_the_command_at_its_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start(dir.path(), "a", &[]);
    for (args, code, cause) in
        [(["0 0 3 * * *", "--", "true"], 3, "but found 6"), (["@daily", "--", "./missing"], 127, "not found")]
    {
        let mut command = bruit();
        let output = command
            .args(["schedule", "job", "--control"])
            .arg(&agent.control)
            .args(args)
            .output()
            .expect("it runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && text.contains(cause), "{output:?}");
    }
}

#[test]
fn a_standby_continues_after_its_agent_has_left() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let mut holder = Client::connect(&agent.control);
    holder.request(r#"{"do":"lock","name":"job","try":false,"accept":true}"#);
    holder.send(r#"{"do":"accept_lock"}"#);

    let log = dir.path().join("log");
    let mut command = bruit();
    command.args(["schedule", "job", "@daily", "--control"]).arg(&agent.control).args(["--", "true"]);
    let _standby =
        KillOnDrop(command.stderr(fs::File::create(&log).expect("created")).spawn().expect("it starts"));
    let wait_for =
        |text: &str| wait_until(text, || fs::read_to_string(&log).ok().filter(|log| log.contains(text)));
    wait_for("waiting for job");

    agent.signal("TERM");
    wait_for("is leaving");
    drop(holder);
    agent.wait_exit();
    wait_for("no agent at");
}

#[test]
fn the_list_escapes_names_and_shows_unreadable_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    agent.cli_ok(&["register", "put", "bruit.schedule/\u{1b}[2J\nx", r#"{"format":2}"#]);

    let text = agent.cli_ok(&["schedules"]);
    assert!(
        !text.contains('\u{1b}') && text.lines().count() == 2 && text.contains("unknown format 2"),
        "{text}"
    );
}

#[test]
#[ignore = "long"]
fn a_failing_job_starts_three_times() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    owe_yearly_run(&agent);
    let _schedule = schedule(dir.path(), &agent, "@yearly", "exit 1");
    assert_eq!([0, 1, 2].map(|index| nth_start(dir.path(), index).attempt), [1, 2, 3]);

    // A fourth attempt would start after 30 s.
    thread::sleep(Duration::from_secs(33));
    assert_eq!(starts(dir.path()).len(), 3);
    let text = agent.cli_ok(&["schedules"]);
    assert!(text.contains("failed (attempt 3)") && text.contains("exit status: 1"), "{text}");
}

#[test]
#[ignore = "long"]
fn a_killed_run_is_retried_once_on_another_host() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut agents = Vec::from(start_trio(dir.path(), &VOTERS, ""));
    owe_yearly_run(&agents[0]);
    let script = "[ $BRUIT_ATTEMPT -gt 1 ] || sleep 600";
    let _schedules: Vec<_> =
        agents.iter().map(|agent| schedule(dir.path(), agent, "@yearly", script)).collect();

    let first = nth_start(dir.path(), 0);
    assert!(agents[0].cli_ok(&["can-stop", &first.member, "--wait", "30s"]).contains("job running"));
    agents.retain(|agent| agent.name != first.member);

    let second = nth_start(dir.path(), 1);
    assert!(second.member != first.member && (second.due, second.attempt) == (first.due, 2), "{second:?}");
    wait_until("the success", || (status(&agents[0])["state"] == "succeeded").then_some(()));
    assert_eq!(starts(dir.path()).len(), 2);
}

#[test]
#[ignore = "long"]
fn a_schedule_continues_through_a_rolling_restart_and_a_stop_of_all_agents() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let mut agents = start_trio(dir, &VOTERS, "");
    let _schedules = agents.each_ref().map(|agent| schedule(dir, agent, "--every=2s", "sleep 1"));
    let wait_for_runs_on_all_hosts = || {
        let earlier = starts(dir).len();
        let members = || starts(dir).drain(earlier..).map(|start| start.member).collect::<BTreeSet<_>>();
        wait_until("a run on each host", || (members().len() == 3).then_some(()));
    };
    wait_for_runs_on_all_hosts();

    for (index, name) in ["a", "b", "c"].into_iter().enumerate() {
        agents[index].signal("TERM");
        agents[index].wait_exit();
        agents[index] = Agent::start_with(dir, name, &[&agents[(index + 1) % 3].addr], &VOTERS, "");
        wait_for_runs_on_all_hosts();
    }

    drop(agents);
    thread::sleep(Duration::from_secs(5));
    let earlier = starts(dir);
    let _agents = start_trio(dir, &VOTERS, "");

    // One run covers the whole outage.
    let resumed = nth_start(dir, earlier.len());
    let last = earlier.last().expect("a run");
    assert!(resumed.due >= last.due + 4, "{last:?}, {resumed:?}");
    assert!([last.since, Some(last.due)].contains(&resumed.since), "{last:?}, {resumed:?}");
}
