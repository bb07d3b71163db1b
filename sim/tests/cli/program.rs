//! Runs the command whose path the parent module has in `PROGRAM`.

use std::process::{Command, Output};

pub(crate) fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(super::PROGRAM);
    command.args(arguments).env_remove("CLICOLOR_FORCE").env_remove("NO_COLOR");
    command
}

pub(crate) fn run(arguments: &[&str]) -> Output {
    command(arguments).output().expect("the binary runs")
}

/// Returns a temporary path that is unique to this test process.
pub(crate) fn temp_path(name: &str) -> String {
    let path = std::env::temp_dir().join(format!("bruit-sim-{}-{name}", std::process::id()));
    path.into_os_string().into_string().expect("the text is UTF-8")
}

#[track_caller]
pub(crate) fn assert_usage_error(arguments: &[&str], part: &str) {
    let output = run(arguments);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(text.contains(part), "{text}");
}
