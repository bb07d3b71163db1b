//! Replays the seeds and the regression inputs of the fuzz targets, with the stable compiler.

use std::fs;
use std::path::{Path, PathBuf};

use bruit_rig::bytes;
use data_encoding::HEXLOWER;

#[path = "../../../../fuzz/bodies/files.rs"]
mod files;

fn fuzz_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz")
}

/// Returns the files of one target in `fuzz/regressions`, sorted. There may be none.
fn regressions(target: &str) -> Vec<PathBuf> {
    let directory = fuzz_directory().join("regressions").join(target);
    let Ok(entries) = fs::read_dir(directory) else { return Vec::new() };

    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("it is readable").path()).collect();
    files.sort();
    files
}

/// Runs `body` on every stored input of `target`. After a failure, the last line printed names the input.
fn replay(target: &str, body: fn(&[u8])) {
    let path = format!("seeds/{target}.txt");
    let seeds = fs::read_to_string(fuzz_directory().join(&path)).expect("the target has a seed file");
    assert!(seeds.lines().count() >= 5, "{target} has too few seeds");

    for (index, line) in seeds.lines().enumerate() {
        let (hex, name) = line.split_once(' ').unwrap_or((line, ""));
        println!("fuzz/{path}:{} {name}", index + 1);
        body(&HEXLOWER.decode(hex.as_bytes()).expect("a seed is in lower-case hex"));
    }

    for file in regressions(target) {
        println!("{}", file.display());
        body(&fs::read(&file).expect("it is readable"));
    }
}

#[test]
fn stored_fuzz_inputs_for_the_wire_format_cause_no_panic() {
    replay("wire", bytes::wire);
}

#[test]
fn stored_fuzz_inputs_for_a_node_cause_no_panic() {
    replay("node", bytes::node);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn stored_fuzz_inputs_for_a_cluster_cause_no_panic() {
    replay("cluster", bytes::cluster);
}

#[test]
fn stored_fuzz_inputs_for_the_quorum_cause_no_panic() {
    replay("quorum", bytes::quorum);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn stored_fuzz_inputs_for_elections_cause_no_panic() {
    replay("election", bytes::election);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn stored_fuzz_inputs_for_locks_cause_no_panic() {
    replay("locks", bytes::locks);
}

#[test]
fn stored_fuzz_inputs_for_the_store_cause_no_panic() {
    replay("store", bytes::store);
}

#[test]
fn stored_fuzz_inputs_for_the_kv_store_cause_no_panic() {
    replay("kv", bytes::kv);
}

#[test]
fn stored_fuzz_inputs_for_broadcasts_cause_no_panic() {
    replay("broadcast", bytes::broadcast);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn stored_fuzz_inputs_for_a_hostile_peer_cause_no_panic() {
    replay("peer", bytes::peer);
}

#[test]
fn stored_fuzz_inputs_for_a_congestion_window_cause_no_panic() {
    replay("path", bytes::path);
}

#[test]
fn stored_fuzz_inputs_for_requests_cause_no_panic() {
    replay("requests", bytes::requests);
}

#[test]
fn stored_fuzz_inputs_for_commands_cause_no_panic() {
    replay("commands", bytes::commands);
}

#[test]
fn stored_fuzz_inputs_for_registers_cause_no_panic() {
    replay("registers", bytes::registers);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn stored_fuzz_inputs_for_restored_slots_cause_no_panic() {
    replay("slots", bytes::slots);
}

#[test]
fn stored_fuzz_inputs_for_journals_and_state_files_cause_no_panic() {
    replay("files", files::files);
}

#[test]
fn stored_fuzz_inputs_for_tcp_frames_cause_no_panic() {
    replay("frames", bruit::internal::fuzz_frames);
}

/// Returns the names in a subdirectory of `fuzz`, without extensions, sorted.
fn names(subdirectory: &str) -> Vec<String> {
    let directory = fuzz_directory().join(subdirectory);
    let entries =
        fs::read_dir(directory).expect("it is readable").map(|entry| entry.expect("it is readable").path());
    let stems = entries.map(|path| path.file_stem().expect("it has a name").to_string_lossy().into_owned());
    let mut names: Vec<String> = stems.collect();
    names.sort();
    names
}

#[test]
fn every_fuzz_target_has_a_replay_test() {
    assert_eq!(
        names("fuzz_targets"),
        [
            "broadcast",
            "cluster",
            "commands",
            "election",
            "files",
            "frames",
            "kv",
            "locks",
            "node",
            "path",
            "peer",
            "quorum",
            "registers",
            "requests",
            "slots",
            "store",
            "wire"
        ],
        "each has a test above"
    );
    assert_eq!(names("seeds"), names("fuzz_targets"), "seeds without a target would not be replayed");
    let known = |name: &String| name == "README" || names("fuzz_targets").contains(name);
    assert!(names("regressions").iter().all(known), "each is of a target: {:?}", names("regressions"));
}
