//! The part of the environment that is applied only when a member starts.

use std::sync::Arc;
use std::time::Duration;

use crate::options::{DevSeat, Spelling};

/// What the environment has chosen, but the builder's setters could otherwise undo or invalidate.
#[derive(Clone, Debug, Default)]
pub(crate) struct EnvChoices {
    /// Whether the name follows from the state directory or the address.
    pub(crate) derives_name: bool,
    /// The random name of the cluster, if `BRUIT_DEV` is set.
    pub(crate) dev_cluster: Option<String>,
    /// The member's seat, if that cluster has several voters.
    pub(crate) dev_seat: Option<Arc<DevSeat>>,
    /// The term of lease renewals, which applies unless the program sets one.
    pub(crate) lease_term: Option<Duration>,
    pub(crate) spelling: Spelling,
}
