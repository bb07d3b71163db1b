//! How the subsystems of every layer communicate: datagrams, congestion control, the reconciliation of tables, and
//! the context through which a handler sends messages and signals.

pub(crate) mod congestion;
pub(crate) mod context;
pub(crate) mod link;
pub(crate) mod reconcile;
pub(crate) mod uplink;
