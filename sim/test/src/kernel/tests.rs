//! Tests of the kernel. Those that need the built-in checks are in `bruit-sim`.

mod identity;
mod links;
mod operator;
mod purity;
