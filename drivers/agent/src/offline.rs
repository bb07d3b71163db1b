//! Commands that work without a running agent.

pub(crate) mod archived;
#[cfg(unix)]
pub(crate) mod check;
pub(crate) mod install;
pub(crate) mod keygen;
pub(crate) mod passphrase;
pub(crate) mod tools;
