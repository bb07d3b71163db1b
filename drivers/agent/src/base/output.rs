//! Writes to standard output and standard error without panicking.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

use crate::base::failure::Failure;

/// Prints a line. A broken pipe is ignored.
pub(crate) fn print(line: impl Display) {
    print_raw(&format!("{line}\n"));
}

/// The prefixes that the journal removes from a line, and stores as its priority.
pub(crate) const JOURNAL_ERROR: &str = "<3>";
pub(crate) const JOURNAL_WARNING: &str = "<4>";

/// Compares an output with `JOURNAL_STREAM`, which a process can inherit with another output (systemd.exec(5)).
#[cfg(unix)]
pub(crate) fn is_journal(output: impl std::os::fd::AsFd) -> bool {
    let stream = rustix::fs::fstat(output).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM") == Ok(stream))
}

#[cfg(not(unix))]
pub(crate) fn is_journal(_output: impl std::io::Write) -> bool {
    false
}

/// Prints a message to standard error. In the journal, it is a warning only if it says so.
pub(crate) fn warn(text: &str) {
    report(if text.starts_with("warning: ") { JOURNAL_WARNING } else { "" }, text);
}

/// Prints the reason why this process fails.
pub(crate) fn error(text: &str) {
    report(JOURNAL_ERROR, text);
}

/// Unlike `eprintln!`, this function ignores write errors.
fn report(priority: &str, text: &str) {
    let priority = if is_journal(std::io::stderr()) { priority } else { "" };
    let text = text.replace('\n', &format!("\n{priority}"));
    let _ = std::io::stderr().write_all(format!("{priority}bruit: {text}\n").as_bytes());
}

/// Prints a string without adding a newline.
pub(crate) fn print_raw(text: &str) {
    print_bytes(text.as_bytes());
}

/// Prints raw bytes.
pub(crate) fn print_bytes(bytes: &[u8]) {
    record_write_error(std::io::stdout().write_all(bytes));
}

/// The first error on writing to standard output.
static FIRST_WRITE_ERROR: Mutex<Option<String>> = Mutex::new(None);

/// Remembers a failed write to standard output, for [`flush_output`]. A broken pipe is no failure.
pub(crate) fn record_write_error(written: std::io::Result<()>) {
    if let Err(error) = written
        && error.kind() != std::io::ErrorKind::BrokenPipe
    {
        FIRST_WRITE_ERROR.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error.to_string());
    }
}

/// Flushes standard output. Fails if any write has failed, because the output is then truncated.
pub(crate) fn flush_output() -> Result<(), Failure> {
    record_write_error(std::io::stdout().flush());
    let failed = FIRST_WRITE_ERROR.lock().unwrap_or_else(PoisonError::into_inner).take();
    failed.map_or(Ok(()), |error| Err(write_failure(error)))
}

/// Returns the failure of a command whose output is incomplete.
pub(crate) fn write_failure(error: impl Display) -> Failure {
    Failure::Refused(format!("cannot write the output: {error}"))
}
