//! What a member tells its operator: health warnings, log events, metrics and the reason for a stop.

pub mod health;
pub mod lock_wait;
pub mod log;
pub mod metrics;
pub(crate) mod stop;
