//! The part of the environment that is applied only when a member starts.

use crate::options::Spelling;

/// What the environment has chosen, but the builder's setters could otherwise undo or invalidate.
#[derive(Clone, Debug, Default)]
pub(super) struct EnvChoices {
    /// Whether the name follows from the state directory or the address.
    pub(super) derives_name: bool,
    /// The random name of the cluster, if `BRUIT_DEV` is set.
    pub(super) dev_cluster: Option<String>,
    pub(super) confirm_roster: bool,
    pub(super) spelling: Spelling,
}
