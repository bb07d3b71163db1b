//! `bruit info`: a summary of an agent and its member.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bruit::core::{KeyId, Node, Time};
use bruit::transport::Transport;
use serde::{Deserialize, Serialize};

use crate::base::duration::{format_ms, millis};
use crate::base::label::harmless;
use crate::protocol::cluster::{ClusterView, Origin};
use crate::protocol::election::LeaderView;
use crate::protocol::health::HealthView;
use crate::protocol::probation::state_of;
use crate::protocol::tags::tags_text;

/// The most important facts about an agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InfoView {
    pub(crate) name: String,
    id: String,
    cluster: String,
    #[serde(default)]
    origin: Origin,
    /// The agent's version, which may differ from the client's.
    version: String,
    /// The advertised address.
    addr: SocketAddr,
    zone: String,
    tags: BTreeMap<String, String>,
    up_ms: u64,
    /// The number of members in each state. Live members that flap damping still reports as down are counted
    /// separately.
    members: BTreeMap<String, usize>,
    pub(crate) health: HealthView,
    leader: LeaderView,
    /// Whether this member has a keyring, or accepts only TLS.
    encrypted: bool,
    /// Empty for UDP alone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    transport: String,
    /// The locks that the leader has asked this member to yield, because it has a bad link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) yielding: Vec<String>,
    /// The schedules whose records this member has not read, with the time in which nobody else has held
    /// their locks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) uncontested_ms: BTreeMap<String, u64>,
}

impl InfoView {
    pub(crate) fn of(node: &Node, transport: &Transport, now: Time) -> Self {
        let me = node.me();
        let mut members = BTreeMap::new();
        for member in node.members() {
            *members.entry(state_of(node, &member).replace(' ', "_")).or_default() += 1;
        }

        let locks = node.locks();
        let yielding =
            locks.own().map(|(name, _)| name).filter(|name| locks.asked_to_yield_at(name).is_some());

        Self {
            name: me.as_ref().map(|me| me.name.clone().into_owned()).unwrap_or_default(),
            id: node.id().to_string(),
            cluster: node.config().cluster.clone(),
            origin: Origin::of(node),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            addr: node.addr(),
            zone: me.as_ref().map(|me| me.zone.clone().into_owned()).unwrap_or_default(),
            tags: me.map(|me| me.tags.to_map()).unwrap_or_default(),
            up_ms: millis(now.since(Time::ZERO)),
            members,
            health: HealthView::of(node, now),
            leader: LeaderView::of(node, now),
            encrypted: node.keyring().is_some_and(|keys| keys.ids().all(|id| id != KeyId::UNSEALED))
                || transport.is_tls_only(),
            transport: if transport.has_connections() { transport.to_string() } else { String::new() },
            yielding: yielding.map(str::to_owned).collect(),
            uncontested_ms: BTreeMap::new(),
        }
    }

    pub(crate) fn into_cluster(self) -> ClusterView {
        ClusterView { name: self.cluster, origin: self.origin }
    }

    pub(crate) fn text(&self) -> String {
        let states = ["alive", "suspect", "down", "on_probation", "left"];
        let counts = states
            .iter()
            .filter_map(|state| Some(format!("{} {}", self.members.get(*state)?, state.replace('_', " "))));

        let rows = [
            ("member", format!("{} ({})", harmless(&self.name), self.id)),
            ("cluster", harmless(&self.cluster)),
            ("address", self.addr.to_string()),
            ("zone", harmless(&self.zone)),
            ("tags", tags_text(&self.tags)),
            ("version", self.version.clone()),
            ("running for", format_ms(self.up_ms)),
            ("health", self.health.text().trim_end().to_owned()),
            ("members", counts.collect::<Vec<_>>().join(", ")),
            ("leader", self.leader.text().trim_end().to_owned()),
            ("transport", harmless(&self.transport)),
            ("encrypted", if self.encrypted { "yes" } else { "no" }.to_owned()),
        ];

        let non_empty = rows.iter().filter(|(_, value)| !value.is_empty());
        non_empty.map(|(label, value)| format!("{label:<12} {value}\n")).collect()
    }
}
