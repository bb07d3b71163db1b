//! Writes to standard output and standard error without panicking.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

use crate::base::failure::Failure;

/// Prints a line. A broken pipe is ignored.
pub(crate) fn print(line: impl Display) {
    print_raw(&format!("{line}\n"));
}

/// Prints a message to standard error. Unlike `eprintln!`, this function ignores write errors.
pub(crate) fn warn(text: &str) {
    let _ = std::io::stderr().write_all(format!("bruit: {text}\n").as_bytes());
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

fn record_write_error(written: std::io::Result<()>) {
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
    failed.map_or(Ok(()), |error| Err(Failure::Refused(format!("cannot write the output: {error}"))))
}
