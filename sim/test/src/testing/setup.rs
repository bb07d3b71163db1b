//! The settings of a test of an [`App`](super::App).

use core::time::Duration;
use std::sync::Arc;

use bruit_core::Config;

use super::FAULTS;
use super::options::Options;
use crate::kernel::SharedState;

type NewState = Arc<dyn Fn() -> SharedState + Send + Sync>;

#[derive(Clone)]
pub(super) struct Setup {
    pub(super) new_state: NewState,
    pub(super) options: Options,
    pub(super) config: Config,
    pub(super) voters: u32,
    pub(super) is_stressed: bool,
    pub(super) link_kbit: u32,
    pub(super) event_cost: Duration,
}

impl Setup {
    pub(super) fn new(new_state: NewState) -> Self {
        Self {
            new_state,
            options: Options::new(FAULTS.to_vec(), Some(Duration::ZERO)),
            config: Config::lan("test"),
            voters: 0,
            is_stressed: false,
            link_kbit: 0,
            event_cost: Duration::ZERO,
        }
    }
}
