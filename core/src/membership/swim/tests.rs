//! Membership unit tests, by topic. Each guarantee is tested with its worst-case order of events.

mod addresses;
mod bad_links;
mod churn;
mod cluster;
mod forged;
mod hints;
mod hostile;
mod id_claim;
mod isolated_duplicate;
mod joins;
mod leaves;
mod limits;
mod paths;
mod processes;
mod random;
mod reachability;
mod removal;
mod rules;
pub(super) mod support;
mod suspicion;
mod views;
