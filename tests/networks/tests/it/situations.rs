//! A fixed sample of the situations, in which the service must return after an ordinary event
//! (`tests/networks`).

use std::process::Command;

/// Fails if a situation does not recover, unless it is excused or a known failure.
fn assert_recovers(situations: &str) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_networks"));
    let output = program.args(["situations", situations]).output().expect("the program starts");

    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}

#[test]
#[ignore = "deep"]
fn service_returns_in_the_situations_that_have_shown_a_fault() {
    assert_recovers(concat!(env!("CARGO_MANIFEST_DIR"), "/situations/saved.jsonl"));
}

#[test]
#[ignore = "deep"]
fn service_returns_in_a_sample_of_situations() {
    assert_recovers("0..40");
}
