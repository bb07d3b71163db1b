//! The tests of membership, by topic. Each promise of the rules is tried in the order of events that is hardest on it.

mod forged;
mod group;
mod hints;
mod hostile;
mod leaves;
mod limits;
mod name;
mod namesakes;
mod net;
mod paths;
mod places;
mod processes;
mod random;
mod rules;
pub(super) mod support;
mod suspicion;
mod views;
