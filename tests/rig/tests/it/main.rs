//! The tests that need the rig.
//!
//! Ignored tests are compiled only in the optimised profiles, which run them, and for clippy.

// Some helpers serve only those tests.
#![cfg_attr(all(debug_assertions, not(clippy)), allow(dead_code, unused_imports))]

mod cli;
mod fuzz_inputs;
#[path = "../../../it/golden.rs"]
mod golden;
mod pinned_plans;
#[path = "../../../../sim/tests/cli/program.rs"]
mod program;
mod sweep;

const PROGRAM: &str = env!("CARGO_BIN_EXE_bruit-rig");
