//! State directories of earlier releases. Each fixture has the directory of the voter `a` after a crash, with
//! the output of that release's `bruit kv export`. From 0.1.4 on, a fixture has all three voters, and the JSON
//! output of further commands on `c`.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::locks::lock;
use crate::support::{Agent, bruit, wait_until};

fn fixture(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(release)
}

/// Returns a temporary directory in which the member `name` has a copy of a fixture's state.
fn copy_state(release: &str, source: &str, name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    copy_state_to(&dir.path().join(name), release, source);
    dir
}

/// Copies a fixture's state without its `identity`, so that it stands for the original directory.
fn copy_state_to(state: &Path, release: &str, source: &str) {
    fs::create_dir(state).expect("created");

    let files = fs::read_dir(fixture(release).join(source)).expect("listed").flatten();
    for file in files.filter(|file| file.file_name() != "identity") {
        fs::copy(file.path(), state.join(file.file_name())).expect("copied");
    }
}

/// Starts an agent on the state directory of an earlier release. Checks that the restored KV store and one
/// member map entry replicate to a new member.
fn assert_restores(release: &str, (key, value): (&str, &str)) {
    let dir = copy_state(release, "state-a", "a");
    let a = Agent::start_with(dir.path(), "a", &[], &["--cluster", "fixture"], "");
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &["--cluster", "fixture"], "");

    let export = fs::read(fixture(release).join("kv-export.jsonl")).expect("read");
    wait_until("the KV store", || (b.cli(&["kv", "export"]).stdout == export).then_some(()));
    wait_until("the map", || (b.cli(&["get", key]).stdout.trim_ascii() == value.as_bytes()).then_some(()));
    assert!(b.cli_ok(&["roster", "show"]).contains("[nodes.c]"), "only the stored roster names c");
}

#[test]
fn kv_store_is_restored_from_the_single_file_format() {
    assert_restores("1d98d4a", ("key-20", "value 20"));
}

#[test]
fn kv_store_is_restored_from_the_three_file_format() {
    assert_restores("2e71a09", ("role", "db"));
}

#[test]
fn state_with_stored_member_addresses_is_restored() {
    assert_restores("44b95e9", ("role", "db"));
}

#[test]
fn sole_voter_of_an_earlier_release_continues_its_lock_tokens() {
    let dir = copy_state("44b95e9", "state-sole", "s");
    let voter = Agent::start_with(dir.path(), "s", &[], &["--cluster", "sole", "--voters", "s"], "");

    let output = lock(&voter, &["job", "--", "sh", "-c", "echo $BRUIT_TOKEN"]);
    let token = String::from_utf8_lossy(&output.stdout);
    assert!(token.trim().parse::<u64>().expect("a token") > 1_798_404_643_731_013_633);
    assert_eq!(voter.cli_ok(&["kv", "get", "only"]).trim(), "here");
}

const SHORT_LEASE: &str = "[election]\nlease = '600ms'\npatience = '75ms'\n";

fn output_once_serving(agent: &Agent, args: &[&str]) -> Vec<u8> {
    wait_until("the registers serve", || Some(agent.cli(args)).filter(|output| output.status.success()))
        .stdout
}

fn exported_registers() -> Vec<u8> {
    fs::read(fixture("ba185bb").join("register-export.jsonl")).expect("read")
}

#[test]
fn registers_are_restored_from_the_write_ahead_log_of_0_1_3() {
    let dir = copy_state("ba185bb", "state-a", "a");
    copy_state_to(&dir.path().join("b"), "ba185bb", "state-b");
    // That release overwrites this file in place, so a power loss can tear it.
    fs::write(dir.path().join("b/registers-log.slot"), "torn").expect("written");

    let args = ["--cluster", "fixture", "--voters", "a,b,c"];
    let a = Agent::start_with(dir.path(), "a", &[], &args, SHORT_LEASE);
    let b = Agent::start_with(dir.path(), "b", &[&a.addr], &args, SHORT_LEASE);
    assert_eq!(output_once_serving(&b, &["register", "export"]), exported_registers());
    assert_eq!(
        b.cli(&["kv", "export"]).stdout,
        fs::read(fixture("ba185bb").join("kv-export.jsonl")).expect("read")
    );

    assert_job_is_fenced_at(&b, 1_798_514_595_162_226_690);
}

/// Checks that the lock `job` has this fence, so that a write with a lower token is refused.
fn assert_job_is_fenced_at(agent: &Agent, fence: u64) {
    let mut put = bruit();
    put.args(["register", "put", "k", "v", "--fenced", "--control"]).arg(&agent.control);
    put.env("BRUIT_LOCK", "job").env("BRUIT_TOKEN", (fence - 1).to_string());

    let stale = put.output().expect("it runs");
    assert!(!stale.status.success(), "{stale:?}");
    assert!(String::from_utf8_lossy(&stale.stderr).contains(&fence.to_string()), "{stale:?}");
}

#[test]
fn a_sole_voter_of_0_1_3_keeps_its_data_and_serves_after_a_torn_write() {
    let dir = copy_state("ba185bb", "state-sole", "s");
    let start =
        || Agent::start_with(dir.path(), "s", &[], &["--cluster", "sole", "--voters", "s"], SHORT_LEASE);
    let mut voter = start();
    output_once_serving(&voter, &["register", "put", "only", "torn value"]);
    assert_eq!(voter.cli_ok(&["kv", "get", "only"]).trim(), "here");
    voter.signal("KILL");
    voter.wait_exit();

    let path = dir.path().join("s/registers-log.slot");
    let mut log = fs::read(&path).expect("read");
    let at = log.windows(10).position(|bytes| bytes == b"torn value").expect("the value is in the log");
    log[at..].fill(0);
    fs::write(&path, log).expect("written");

    let voter = start();
    voter.wait("the warning", |line| line.to_string().contains("registers-log.damaged.slot"));
    assert_eq!(output_once_serving(&voter, &["register", "get", "only"]).trim_ascii(), b"here");
}

#[test]
fn the_siblings_of_a_missing_register_file_are_kept_listed_and_exported() {
    let dir = copy_state("ba185bb", "state-a", "a");
    let state = dir.path().join("a");
    fs::remove_file(state.join("registers-log.slot")).expect("removed");
    let _agent = Agent::start_with(dir.path(), "a", &[], &["--cluster", "fixture"], "");

    let archived = |args: &[&str]| {
        bruit().args(["archived", "--state"]).arg(&state).args(args).output().expect("it runs").stdout
    };
    assert!(String::from_utf8_lossy(&archived(&[])).contains("--registers damaged"));
    assert_eq!(archived(&["--registers", "damaged"]), exported_registers());

    for name in ["registers", "registers-log"] {
        let from = fixture("ba185bb").join(format!("state-a/{name}.slot"));
        fs::copy(from, state.join(format!("{name}.replaced-1.slot"))).expect("copied");
    }
    assert_eq!(archived(&["--registers", "replaced-1"]), exported_registers());
}

/// A release whose fixture has all three voters.
struct Release {
    commit: &'static str,
    /// The fence of the lock `job`.
    fence: u64,
}

const V0_1_4: Release = Release { commit: "79abdd6", fence: 1_798_611_383_323_983_873 };
const V0_1_5: Release = Release { commit: "6a0ba5b", fence: 1_798_730_883_272_802_305 };
const V0_1_6: Release = Release { commit: "714179a", fence: 1_798_820_451_326_099_457 };
const V0_1_7: Release = Release { commit: "21a4de4", fence: 1_798_881_432_345_509_889 };
const V0_1_8: Release = Release { commit: "93b9ac2", fence: 1_798_946_827_785_994_241 };
const V0_1_9: Release = Release { commit: "33a2d63", fence: 1_799_060_360_146_190_337 };
const V0_1_10: Release = Release { commit: "e35868b", fence: 1_799_156_276_698_021_889 };
const V0_2_0: Release = Release { commit: "c49e410", fence: 1_799_527_085_920_747_521 };

/// Starts these voters on their state directories of a release, with a new encryption key.
fn start_voters<const N: usize>(release: &Release, dir: &Path, names: [&str; N]) -> [Agent; N] {
    let keyring = dir.join("keyring");
    assert!(bruit().args(["keygen", "--add"]).arg(&keyring).output().expect("it runs").status.success());
    let args = ["--cluster", "fixture", "--voters", "a,b,c", "--keyring", keyring.to_str().expect("UTF-8")];
    let settings = format!("{SHORT_LEASE}[registers]\ntrust_disk = true\n");

    let mut seed: Option<String> = None;
    names.map(|name| {
        copy_state_to(&dir.join(name), release.commit, &format!("state-{name}"));
        // The stored addresses have fixed ports, which another process on this host may use.
        fs::remove_file(dir.join(name).join("members.slot")).expect("removed");

        let agent = Agent::start_with(dir, name, seed.as_deref().as_slice(), &args, &settings);
        seed.get_or_insert_with(|| agent.addr.clone());
        agent
    })
}

fn output_of(release: &Release, file: &str) -> Vec<u8> {
    fs::read(fixture(release.commit).join(file)).expect("read")
}

#[test]
fn any_two_voters_of_0_1_4_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_4);
}

#[test]
fn any_two_voters_of_0_1_5_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_5);
}

#[test]
fn any_two_voters_of_0_1_6_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_6);
}

#[test]
fn any_two_voters_of_0_1_7_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_7);
}

#[test]
fn any_two_voters_of_0_1_8_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_8);
}

#[test]
fn any_two_voters_of_0_1_9_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_9);
}

#[test]
fn any_two_voters_of_0_1_10_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_1_10);
}

#[test]
fn any_two_voters_of_0_2_0_restore_the_registers_the_fences_and_the_kv_store() {
    assert_any_two_voters_restore(&V0_2_0);
}

fn assert_any_two_voters_restore(release: &Release) {
    for names in [["a", "b"], ["b", "c"], ["c", "a"]] {
        let dir = tempfile::tempdir().expect("a directory");
        let [_first, agent] = &start_voters(release, dir.path(), names);

        let registers = output_once_serving(agent, &["register", "export"]);
        assert_eq!(registers, output_of(release, "register-export.jsonl"), "{names:?}");
        assert_eq!(output_once_serving(agent, &["kv", "export"]), output_of(release, "kv-export.jsonl"));
        for store in ["register", "kv"] {
            assert!(!agent.cli(&[store, "get", "gone"]).status.success(), "{store} on {names:?}");
        }
        assert_job_is_fenced_at(agent, release.fence);
    }
}

/// Returns whether `current` has every field of `released`, with the same type. One element of an array
/// must have the fields of each released element.
fn has_fields_of(current: &Value, released: &Value) -> bool {
    match (current, released) {
        (Value::Object(current), Value::Object(released)) => released.iter().all(|(name, released)| {
            current.get(name).is_some_and(|current| has_fields_of(current, released))
        }),
        (Value::Array(current), Value::Array(released)) => {
            released.iter().all(|released| current.iter().any(|current| has_fields_of(current, released)))
        }
        // Whether an optional field has a value depends on the moment.
        _ => released.is_null() || std::mem::discriminant(current) == std::mem::discriminant(released),
    }
}

#[test]
fn json_output_has_every_field_of_0_1_4() {
    assert_json_output_has_every_field(&V0_1_4);
}

#[test]
fn json_output_has_every_field_of_0_1_5() {
    assert_json_output_has_every_field(&V0_1_5);
}

#[test]
fn json_output_has_every_field_of_0_1_6() {
    assert_json_output_has_every_field(&V0_1_6);
}

#[test]
fn json_output_has_every_field_of_0_1_7() {
    assert_json_output_has_every_field(&V0_1_7);
}

#[test]
fn json_output_has_every_field_of_0_1_8() {
    assert_json_output_has_every_field(&V0_1_8);
}

#[test]
fn json_output_has_every_field_of_0_1_9() {
    assert_json_output_has_every_field(&V0_1_9);
}

#[test]
fn json_output_has_every_field_of_0_1_10() {
    assert_json_output_has_every_field(&V0_1_10);
}

#[test]
fn json_output_has_every_field_of_0_2_0() {
    assert_json_output_has_every_field(&V0_2_0);
}

fn assert_json_output_has_every_field(release: &Release) {
    let dir = tempfile::tempdir().expect("a directory");
    let [_a, _b, c] = &start_voters(release, dir.path(), ["a", "b", "c"]);

    for (file, command) in [
        ("register-get", "register get cursor"),
        ("register-put", "register put new value"),
        ("register-status", "register status"),
        ("health", "health"),
        ("info", "info"),
        ("leader", "leader"),
        ("locks", "locks"),
        ("members", "members"),
        ("roster-show", "roster show"),
        ("status", "status"),
    ]
    .into_iter()
    .chain(fixture(release.commit).join("schedules.json").exists().then_some(("schedules", "schedules")))
    {
        let released = serde_json::from_slice(&output_of(release, &format!("{file}.json"))).expect("JSON");
        let args: Vec<_> = command.split(' ').chain(["--json"]).collect();
        wait_until(&format!("`bruit {command}` has the fields of {released}"), || {
            let current = serde_json::from_slice(&c.cli(&args).stdout).ok()?;
            has_fields_of(&current, &released).then_some(())
        });
    }
}

#[test]
fn a_sole_voter_of_0_1_4_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_4);
}

#[test]
fn a_sole_voter_of_0_1_5_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_5);
}

#[test]
fn a_sole_voter_of_0_1_6_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_6);
}

#[test]
fn a_sole_voter_of_0_1_7_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_7);
}

#[test]
fn a_sole_voter_of_0_1_8_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_8);
}

#[test]
fn a_sole_voter_of_0_1_9_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_9);
}

#[test]
fn a_sole_voter_of_0_1_10_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_1_10);
}

#[test]
fn a_sole_voter_of_0_2_0_keeps_its_data() {
    assert_sole_voter_keeps_its_data(&V0_2_0);
}

#[test]
fn backup_of_0_2_0_restores_long_registers_a_layered_map_and_values_with_a_ttl() {
    let dir = copy_state(V0_2_0.commit, "state-layers", "l");
    let identity = fixture(V0_2_0.commit).join("state-layers/identity");
    fs::copy(identity, dir.path().join("l/identity")).expect("copied");

    let voter =
        Agent::start_with(dir.path(), "l", &[], &["--cluster", "layers", "--voters", "l"], SHORT_LEASE);
    voter.wait("the report of the copy", |line| line.to_string().contains("is a copy"));
    let registers = output_once_serving(&voter, &["register", "export"]);
    assert!(registers == output_of(&V0_2_0, "layers-registers.jsonl"), "the registers differ");

    let map = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).expect("JSON");
    let restored = voter.cli(&["snapshot", "--json"]).stdout;
    assert!(map(&restored) == map(&output_of(&V0_2_0, "layers-map.json")), "the maps differ");

    // The rest of a TTL depends on the day of the test.
    let entries = |export: &[u8]| -> Vec<(Value, bool)> {
        let entry = |line: &[u8]| {
            let mut entry = map(line);
            let life = entry.as_object_mut().expect("an object").remove("life_ms");
            (entry, life.is_some())
        };
        export.trim_ascii().split(|byte| *byte == b'\n').map(entry).collect()
    };
    let export = output_once_serving(&voter, &["kv", "export"]);
    assert!(entries(&export) == entries(&output_of(&V0_2_0, "layers-kv.jsonl")), "the KV stores differ");
}

fn assert_sole_voter_keeps_its_data(release: &Release) {
    let dir = copy_state(release.commit, "state-sole", "s");
    let args = ["--cluster", "sole", "--voters", "s"];
    let voter = Agent::start_with(dir.path(), "s", &[], &args, SHORT_LEASE);

    for store in ["register", "kv"] {
        assert_eq!(output_once_serving(&voter, &[store, "get", "only"]).trim_ascii(), b"here", "{store}");
    }
}
