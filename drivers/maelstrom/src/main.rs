//! The command `bruit-maelstrom`: a node for Maelstrom on stdin and stdout.
#![forbid(unsafe_code)]

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main()
}
