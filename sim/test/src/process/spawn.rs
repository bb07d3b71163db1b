//! The settings of a new process.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use bruit_core::NodeId;

use crate::base::Index;

/// The settings of a new process.
///
/// By default, the id is the index plus one, the name is `n` followed by the id, and the process joins
/// through the first process of the run.
#[derive(Clone, Debug, Default)]
pub struct Spawn {
    pub(crate) id: Option<NodeId>,
    pub(crate) name: Option<String>,
    pub(crate) zone: String,
    pub(crate) meta: Vec<u8>,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) join: Join,
    pub(crate) clock_ppm: i32,
}

/// How a process joins the cluster. Selects the seed addresses of the join command that the process receives
/// after each start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Join {
    /// Join through the current addresses of the first processes of the run; the value is the number of
    /// processes. The first process joins through itself, so it starts as a cluster of one.
    First(usize),
    /// Join through the current address of the process with this index. A process that joins through itself
    /// forms a cluster of one.
    Through(Index),
    /// Join through these addresses. If the list is empty, the process forms a cluster of one.
    Seeds(Vec<SocketAddr>),
    /// Join without a seed address. The process does not form its own cluster, but waits until it is given an
    /// address.
    Later,
    /// The process never receives a join command.
    Never,
}

impl Default for Join {
    fn default() -> Self {
        Self::First(1)
    }
}

impl Spawn {
    /// Creates the default settings.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the id, which is the index plus one by default.
    #[must_use]
    pub fn id(self, id: NodeId) -> Self {
        Self { id: Some(id), ..self }
    }

    /// Sets the name, which is `n` followed by the id by default.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Sets the zone; there is none by default.
    #[must_use]
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self { zone: zone.into(), ..self }
    }

    /// Sets the metadata; there is none by default.
    #[must_use]
    pub fn meta(self, meta: impl Into<Vec<u8>>) -> Self {
        Self { meta: meta.into(), ..self }
    }

    /// Adds a tag; there is none by default.
    #[must_use]
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(key.into(), value.into());
        self
    }

    /// Sets how the process joins.
    #[must_use]
    pub fn join(self, join: Join) -> Self {
        Self { join, ..self }
    }

    /// Sets the clock drift in parts per million. A positive value makes the clock run fast.
    #[must_use]
    pub fn clock_ppm(self, clock_ppm: i32) -> Self {
        Self { clock_ppm, ..self }
    }
}
