//! The tests that run the program `networks`. They need an optimised build.

mod catch_up;
mod goodput;
mod situations;
