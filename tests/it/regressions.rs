//! Replays the inputs of the fuzz targets that failed once, and their corpora, with the stable compiler.

use std::fs;
use std::path::{Path, PathBuf};

use bruit_sim::bytes;

#[path = "../../fuzz/bodies/files.rs"]
mod files;

/// The files of one target in `fuzz/corpus` or `fuzz/regressions`, sorted. There may be none.
fn inputs(kind: &str, target: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz").join(kind).join(target);
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("it is readable").path()).collect();
    files.sort();
    files
}

fn replay(target: &str, body: fn(&[u8])) {
    let corpus = inputs("corpus", target);
    assert!(corpus.len() >= 5, "{target} has a corpus");
    for file in corpus.into_iter().chain(inputs("regressions", target)) {
        // Printed if the test fails.
        println!("{}", file.display());
        body(&fs::read(&file).expect("it is readable"));
    }
}

#[test]
fn fuzz_inputs_of_the_wire() {
    replay("wire", bytes::wire);
}

#[test]
fn fuzz_inputs_of_a_node() {
    replay("node", bytes::node);
}

#[test]
#[ignore = "long"]
fn fuzz_inputs_of_a_cluster() {
    replay("cluster", bytes::cluster);
}

#[test]
fn fuzz_inputs_of_the_quorum() {
    replay("quorum", bytes::quorum);
}

#[test]
#[ignore = "long"]
fn fuzz_inputs_of_elections() {
    replay("election", bytes::election);
}

#[test]
fn fuzz_inputs_of_locks() {
    replay("locks", bytes::locks);
}

#[test]
fn fuzz_inputs_of_the_store() {
    replay("store", bytes::store);
}

#[test]
fn fuzz_inputs_of_the_keys_of_the_cluster() {
    replay("kv", bytes::kv);
}

#[test]
fn fuzz_inputs_of_broadcasts() {
    replay("broadcast", bytes::broadcast);
}

#[test]
fn fuzz_inputs_of_a_hostile_peer() {
    replay("peer", bytes::peer);
}

#[test]
fn fuzz_inputs_of_commands() {
    replay("commands", bytes::commands);
}

#[test]
fn fuzz_inputs_of_restored_slots() {
    replay("slots", bytes::slots);
}

#[test]
fn fuzz_inputs_of_journals_and_state_files() {
    replay("files", files::files);
}

/// The names of the entries of a folder of `fuzz`, without endings, sorted.
fn names(folder: &str) -> Vec<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz").join(folder);
    let entries =
        fs::read_dir(folder).expect("it is readable").map(|entry| entry.expect("it is readable").path());
    let stems = entries.map(|path| path.file_stem().expect("it has a name").to_string_lossy().into_owned());
    let mut names: Vec<String> = stems.collect();
    names.sort();
    names
}

#[test]
fn the_inputs_of_every_target_are_replayed() {
    assert_eq!(
        names("fuzz_targets"),
        [
            "broadcast",
            "cluster",
            "commands",
            "election",
            "files",
            "kv",
            "locks",
            "node",
            "peer",
            "quorum",
            "slots",
            "store",
            "wire"
        ],
        "each has a test above"
    );
    assert_eq!(names("corpus"), names("fuzz_targets"), "a corpus of no target would not be replayed");
    let known = |name: &String| name == "README" || names("fuzz_targets").contains(name);
    assert!(names("regressions").iter().all(known), "each is of a target: {:?}", names("regressions"));
}
