//! What the commands print.

use std::fmt::Display;
use std::io::Write as _;
use std::sync::{Mutex, PoisonError};

use crate::base::failure::Failure;

/// Prints a line. It is no error if the output has no reader any more.
pub(crate) fn print(line: impl Display) {
    print_raw(&format!("{line}\n"));
}

/// Prints a message to standard error. Unlike `eprintln!`, it does not panic if that cannot be written.
pub(crate) fn warn(text: &str) {
    let _ = std::io::stderr().write_all(format!("bruit: {text}\n").as_bytes());
}

/// Prints a text as it is.
pub(crate) fn print_raw(text: &str) {
    print_bytes(text.as_bytes());
}

/// Prints bytes as they are.
pub(crate) fn print_bytes(bytes: &[u8]) {
    note_failure(std::io::stdout().write_all(bytes));
}

/// The first error on writing to standard output.
static FAILED: Mutex<Option<String>> = Mutex::new(None);

fn note_failure(written: std::io::Result<()>) {
    if let Err(error) = written
        && error.kind() != std::io::ErrorKind::BrokenPipe
    {
        FAILED.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error.to_string());
    }
}

/// Writes what is left of the output. A command whose output is cut has failed.
pub(crate) fn end_output() -> Result<(), Failure> {
    note_failure(std::io::stdout().flush());
    let failed = FAILED.lock().unwrap_or_else(PoisonError::into_inner).take();
    failed.map_or(Ok(()), |error| Err(Failure::Refused(format!("cannot write the output: {error}"))))
}
