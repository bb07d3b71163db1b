//! The list of voters from which a cluster creates its first roster. Plain data.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::api::roster::{Roster, Seat};
use crate::base::id::NodeId;

/// The initial voters of a cluster, for [`Command::NameVoters`](crate::Command::NameVoters).
///
/// All members must use the same list. They should use the same order, because different orders can delay the
/// first roster by `quorum.timeout`. A repeated voter counts once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voters(Vec<(NodeId, String)>);

impl Voters {
    /// Creates a list of members whose ids are derived from their names, with [`NodeId::from_name`].
    #[must_use]
    pub fn new<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        Self::with_ids(names.into_iter().map(Into::into).map(|name: String| (NodeId::from_name(&name), name)))
    }

    /// Creates a list of members that have chosen their own ids.
    #[must_use]
    pub fn with_ids(voters: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        Self(voters.into_iter().collect())
    }

    /// Returns the ids in list order, without duplicates.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        let mut ids = Vec::new();
        for (id, _) in &self.0 {
            if !ids.contains(id) {
                ids.push(*id);
            }
        }
        ids
    }

    pub(crate) fn roster(&self) -> Roster {
        let nodes = self.0.iter().map(|(id, name)| (*id, Seat::voter(name.clone()))).collect();
        Roster { nodes, ..Roster::default() }
    }
}
