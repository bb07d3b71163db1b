//! The node as a whole: its memory, its determinism, and its event loops.

mod allocations;
mod checkpoints;
mod config;
mod determinism;
mod embedding;
