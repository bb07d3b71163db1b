//! The identity of a cluster, which decides where a fencing token is valid.

use bruit::core::Node;
use serde::{Deserialize, Serialize};

/// The cluster of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterView {
    pub(crate) name: String,
    pub(crate) origin: Origin,
}

/// The part of a generation that distinguishes the clusters of one name. A recovery keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    Known(String),
    /// The member has no roster, or only an unverified one, which may belong to an earlier cluster.
    Pending,
    /// The agent runs a release that does not report its origin.
    #[default]
    Unreported,
}

impl ClusterView {
    pub(crate) fn of(node: &Node) -> Self {
        Self { name: node.config().cluster.clone(), origin: Origin::of(node) }
    }
}

impl Origin {
    pub(crate) fn of(node: &Node) -> Self {
        let quorum = node.quorum();
        if quorum.roster().is_none() || quorum.is_unverified() {
            return Self::Pending;
        }
        Self::Known(format!("{:012x}", quorum.generation().origin()))
    }
}
