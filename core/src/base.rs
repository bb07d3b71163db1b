//! The base that all layers share.
//!
//! The first group has protocol-independent types and utilities. The second has the formats, the settings, the
//! inputs and outputs of a node, and the mechanisms that several layers use.

pub(crate) mod changes;
pub(crate) mod collections;
pub(crate) mod deadlines;
pub(crate) mod id;
pub(crate) mod key;
pub(crate) mod key_id;
pub mod limits;
pub(crate) mod logarithm;
pub(crate) mod response_limit;
pub(crate) mod rng;
pub(crate) mod round_trip;
pub(crate) mod tags;
pub mod text;
pub(crate) mod time;

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod congestion;
pub(crate) mod context;
pub(crate) mod error;
pub(crate) mod link;
pub(crate) mod reconcile;
pub mod state_file;
pub(crate) mod status;
pub mod wire;
