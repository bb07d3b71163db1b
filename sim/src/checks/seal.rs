//! The checks of encrypted clusters: CF1 to CF5.

mod key_mismatch;
mod keyring_convergence;
mod replay_safety;
mod sealed;
mod secret;

pub(super) use key_mismatch::KeyMismatch;
pub(super) use keyring_convergence::KeyringConvergence;
pub(super) use replay_safety::ReplaySafety;
pub(super) use sealed::Sealed;
pub(super) use secret::Secret;
