//! Tests that every check has a test with a bad history, and a row in `docs/internals/checks.md`.

pub(crate) mod fixture;

use std::fs;
use std::path::{Path, PathBuf};

use bruit_core::MemberChange::Down;

use self::fixture::Fixture;
use super::{EXEMPTIONS, REPLACED, TABLE};
use crate::faults::trial::Verdict;
use crate::scenario::{self, Scenario};

/// Returns the path and text of the source files of the checks, the kernel and the oracle.
fn sources() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut directories = vec![
        root.join("checks"),
        root.join("../test/src/kernel"),
        root.join("../../tests/rig/src/faults/oracle"),
    ];
    let mut found = Vec::new();

    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).expect("the sources can be read") {
            let path = entry.expect("the directory entry can be read").path();
            if path.is_dir() {
                directories.push(path);
            } else if path
                .file_name()
                .is_some_and(|name| name != "tests.rs" || directory != root.join("checks"))
            {
                found.push((path.clone(), fs::read_to_string(&path).expect("a source file is UTF-8")));
            }
        }
    }
    found
}

/// Returns whether a file's tests mention this check id, and include a test named for detecting a violation.
fn has_detection_test(source: &str, id: &str) -> bool {
    let tests = source.find("#[cfg(test)]\nmod tests").map_or(source, |start| &source[start..]);
    let found = ["_is_detected", "_are_detected"].iter().any(|marker| tests.contains(marker));
    found && tests.contains(&format!("\"{id}\""))
}

#[test]
fn every_check_has_a_test_in_which_it_detects_a_violation() {
    let sources = sources();
    let with_history = |id: &str| sources.iter().any(|(_, source)| has_detection_test(source, id));
    let ids = TABLE.iter().map(|(id, ..)| *id).chain(["CS6"]);
    let ids = ids.filter(|id| REPLACED.iter().all(|(replaced, _)| replaced != id));
    let missing: Vec<&str> = ids.filter(|id| !with_history(id)).collect();
    assert!(missing.is_empty(), "no test feeds these checks a bad history: {missing:?}");
}

#[test]
fn every_check_is_documented() {
    assert_eq!(super::promises().find(|(_, promise)| promise.is_empty()), None);

    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/internals/checks.md");
    let page = fs::read_to_string(page).expect("the list of checks can be read");
    let missing: Vec<&str> =
        TABLE.iter().map(|(id, ..)| *id).filter(|id| !page.contains(&format!("\n| {id} | `"))).collect();
    assert!(missing.is_empty(), "not in docs/internals/checks.md: {missing:?}");
}

#[test]
fn every_safety_exemption_quotes_the_guarantees() {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guarantees.md"));
    let guarantees = page.expect("the page can be read").split_whitespace().collect::<Vec<_>>().join(" ");

    for (name, quotation) in EXEMPTIONS {
        assert!(quotation.is_none_or(|text| guarantees.contains(text)), "{name} quotes {quotation:?}");
    }
}

#[test]
fn graded_run_continues_only_after_a_timed_clause() {
    let mut history = Fixture::new(2, "CM2");
    let audit = history.grades();
    history.reports(0, Down, 2).reports(1, Down, 1);
    history.assert_passes();
    assert_eq!(audit.misses().len(), 1);

    let mut history = Fixture::new(2, "CM9");
    history.grades();
    history.sends(0, &[0; 1_401]).assert_violation("above the mtu");
}

/// Runs a scenario in which `n3` of four members takes this step, and returns a check's evaluation count.
fn evaluations(step: &str, id: &str) -> u64 {
    let text = format!(
        r#"
        name = "departure"
        about = "One of four members goes."
        nodes = 4
        for = "300s"
        step = [{{ at = "20s", node = "n3", {step} }}]
        "#
    );
    let outcome = scenario::run(&Scenario::parse(&text).expect("the scenario is valid"), 1, Vec::new());
    assert_eq!(outcome.verdict, Verdict::Passed);
    outcome.judged.iter().find(|(check, _)| *check == id).map_or(0, |(_, count)| *count)
}

#[test]
fn every_remaining_view_is_checked_after_a_member_leaves() {
    assert_eq!(evaluations(r#"op = "leave", within = "5s""#, "CM8"), 3);
}

#[test]
fn every_remaining_view_is_checked_after_a_member_crashes() {
    assert_eq!(evaluations(r#"op = "crash""#, "CM1"), 3);
}
