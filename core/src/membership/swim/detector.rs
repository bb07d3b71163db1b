//! The failure detector.
//!
//! Files: [`probe`] (periodic probes), [`relay`] (indirect probes for other members), [`ping`] (on-demand
//! pings), [`suspicion`] (from suspicion to verdict), [`damping`] (flap damping), [`backoff`] (slowing down
//! while acks are late), [`health`] (local health), [`link_monitor`] (whether the local link is bad) and
//! [`link_flags`] (hiding members with bad links).

mod backoff;
mod calls;
pub(super) mod damping;
mod health;
pub(super) mod link_flags;
pub(super) mod link_monitor;
mod ping;
mod probe;
mod relay;
pub(super) mod suspicion;

use serde::Serialize;

use crate::api::config::Config;
use crate::base::time::Time;
use health::Health;
use probe::Prober;

/// The failure detector's state, except for the suspicions, which are in [`Members`](super::Members).
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Detector {
    pub(super) prober: Prober,
    pub(super) health: Health,
}

impl Detector {
    pub(super) fn new(config: &Config, now: Time) -> Self {
        Self { prober: Prober::default(), health: Health::new(config, now) }
    }
}
