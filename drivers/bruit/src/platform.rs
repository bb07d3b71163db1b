//! The clocks, randomness and sockets of the operating system, and their replacements in tests and simulations.

pub(crate) mod entropy;
pub(crate) mod memory;
pub(crate) mod runtime;
pub mod simulator;
