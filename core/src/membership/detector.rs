//! The failure detector: it finds out who answers.
//!
//! Files: [`probe`] (the pings of each period), [`relay`] (pings for others), [`ping`] (pings for the application), [`suspicion`] (from the
//! first doubt to the verdict), [`damping`] (members that come and go) and [`health`] (of this node).

mod backoff;
pub(super) mod damping;
mod health;
mod ping;
mod probe;
mod relay;
pub(super) mod suspicion;

use serde::{Deserialize, Serialize};

use crate::base::time::Time;
use crate::config::Config;
use health::Health;
use probe::Prober;

/// The state of the detector. The suspicions are with the [members](super::Members).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Detector {
    pub(super) prober: Prober,
    pub(super) health: Health,
}

impl Detector {
    pub(super) fn new(config: &Config, now: Time) -> Self {
        Self { prober: Prober::default(), health: Health::new(config, now) }
    }
}
