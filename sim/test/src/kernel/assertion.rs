//! Assertions about KV keys, locks and the leader, for [`Op::Expect`](crate::Op::Expect).

use core::fmt;

use bruit_core::{Node, Phase};
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use crate::base::Index;
use crate::process::Process;

/// A statement about a cluster that [`Op::Expect`](crate::Op::Expect) waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Assertion {
    /// All running members have the same value for the KV key with this number (see
    /// [`Op::Kv`](crate::Op::Kv)).
    KvPresent(u32),
    /// No running member has a value for the KV key with this number.
    KvAbsent(u32),
    /// A member holds a lock.
    Holds {
        /// The member.
        node: Index,
        /// The name of the lock.
        name: String,
    },
    /// Some running member holds this lock.
    Locked(String),
    /// No running member holds this lock.
    Unlocked(String),
    /// This member is the leader.
    Leads(Index),
    /// Exactly this many members consider themselves the leader.
    Leaders(usize),
    /// Every running member considers as many members alive as are running.
    AllKnowAll,
    /// A member has delivered at least this many broadcasts since its start.
    Delivered {
        /// The member.
        node: Index,
        /// The number of broadcasts.
        count: u64,
    },
    /// All running members show the same live members. One that reports a bad link may have a different view.
    ViewsAgree,
    /// This member runs, and is a voter in every roster that a running member has.
    Votes(Index),
}

impl Assertion {
    /// Returns the member that the assertion names, if any.
    pub(crate) fn subject(&self) -> Option<Index> {
        if let Self::Holds { node, .. }
        | Self::Leads(node)
        | Self::Votes(node)
        | Self::Delivered { node, .. } = self
        {
            Some(*node)
        } else {
            None
        }
    }

    pub(super) fn is_true<P: Process>(&self, cluster: &Cluster<P>) -> bool {
        let versions = |key: u32| {
            let nodes = cluster.running().filter_map(|index| cluster.node(index));
            let version = move |node: &Node| node.kv().entry(&format!("c{key}")).map(|entry| entry.version);
            nodes.filter(|node| node.phase() == Phase::Running).map(version)
        };
        let holds = |index: Index, name: &str| {
            cluster
                .node(index)
                .is_some_and(|node| node.locks().token(name, cluster.local_now(index)).is_some())
        };

        match self {
            Self::KvPresent(key) => {
                let first = versions(*key).next().flatten();
                first.is_some() && versions(*key).all(|version| version == first)
            }
            Self::KvAbsent(key) => versions(*key).all(|version| version.is_none()),
            Self::Holds { node, name } => holds(*node, name),
            Self::Locked(name) => cluster.running().any(|index| holds(index, name)),
            Self::Unlocked(name) => !cluster.running().any(|index| holds(index, name)),
            Self::Leads(node) => cluster.leads(*node),
            Self::Leaders(count) => cluster.leaders().count() == *count,
            Self::Votes(node) => cluster.node(*node).is_some_and(|voter| {
                let mut rosters = cluster.nodes().filter_map(|(_, node)| node.quorum().roster());
                rosters.all(|roster| roster.nodes.get(&voter.id()).is_some_and(|seat| seat.voter))
            }),
            Self::AllKnowAll => cluster.all_know_all(),
            Self::ViewsAgree => views_agree(cluster.running().filter_map(|index| cluster.node(index))),
            Self::Delivered { node, count } => {
                cluster.node(*node).is_some_and(|node| node.stats().broadcasts_delivered >= *count)
            }
        }
    }
}

fn views_agree<'a>(nodes: impl Iterator<Item = &'a Node>) -> bool {
    let view = |node: &'a Node| node.live_members().map(|member| member.id);
    let mut healthy = nodes.filter(|node| node.phase() == Phase::Running && node.bad_link().is_none());
    healthy.next().is_none_or(|first| healthy.all(|node| view(node).eq(view(first))))
}

impl fmt::Display for Assertion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KvPresent(key) => write!(f, "all members have the same value for KV key c{key}"),
            Self::KvAbsent(key) => write!(f, "no member has a value for KV key c{key}"),
            Self::Holds { node, name } => write!(f, "{node} holds lock {name}"),
            Self::Locked(name) => write!(f, "a member holds lock {name}"),
            Self::Unlocked(name) => write!(f, "no member holds lock {name}"),
            Self::Leads(node) => write!(f, "{node} is the leader"),
            Self::Votes(node) => write!(f, "{node} is a voter"),
            Self::Leaders(count) => write!(f, "the number of leaders is {count}"),
            Self::ViewsAgree => f.write_str("all healthy members show the same live members"),
            Self::AllKnowAll => f.write_str("all running members know each other"),
            Self::Delivered { node, count } => write!(f, "{node} has delivered {count} broadcasts"),
        }
    }
}
