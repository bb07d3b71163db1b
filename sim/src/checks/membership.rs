//! The checks of membership: CM1 to CM19.

mod accuracy;
mod agreement;
mod budget;
mod completeness;
mod duplicate_id;
mod graceful_leave;
mod incarnations;
mod joining;
mod lattice;
mod no_false_suspicion;
mod no_hijack;
mod order;
mod recovery;
mod reflection;
mod refutation;
mod resurrection;
mod stability;
mod stopping;

pub(super) use accuracy::Accuracy;
pub(super) use agreement::Agreement;
pub(super) use budget::Budget;
pub(super) use completeness::Completeness;
pub(super) use duplicate_id::DuplicateId;
pub(super) use graceful_leave::GracefulLeave;
pub(super) use incarnations::Incarnations;
pub(super) use joining::Joining;
pub(super) use lattice::Lattice;
pub(super) use no_false_suspicion::NoFalseSuspicion;
pub(super) use no_hijack::NoHijack;
pub(super) use order::Order;
pub(super) use recovery::Recovery;
pub(super) use reflection::Reflection;
pub(super) use refutation::Refutation;
pub(super) use resurrection::NoResurrection;
pub(super) use stability::Stability;
pub(super) use stopping::Stopping;
