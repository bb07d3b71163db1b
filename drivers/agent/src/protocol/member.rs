//! The representation of a member in replies.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bruit::core::{Member, MemberState, Node, Route, Time};
use serde::{Deserialize, Serialize};

use crate::base::duration::millis;
use crate::base::format::{printable, state_name};
use crate::base::label::label;

/// A member, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MemberView {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) state: String,
    pub(crate) addr: SocketAddr,
    pub(crate) zone: String,
    pub(crate) incarnation: String,
    pub(crate) meta: String,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) boot: String,
    /// The range of protocol versions that the member supports.
    pub(crate) protocol: (u8, u8),
    /// True for the agent's own member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) oneself: bool,
    /// Milliseconds since the member's latest datagram, if any was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) heard_ms_ago: Option<u64>,
    /// Milliseconds since the member failed or left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gone_ms_ago: Option<u64>,
    /// The route to the member. Set only for live peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) route: Option<RouteView>,
    /// The id of the key that encrypts traffic to the member, or `unsealed`. `None` if this agent has no
    /// keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
}

/// How the agent reaches a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RouteView {
    /// At the member's advertised address.
    Direct,
    /// At this address, which differs from the advertised address.
    At(SocketAddr),
    /// Unknown, because the member has not responded to a probe yet.
    Untried,
    /// Through other members only.
    ThroughOthers,
}

impl RouteView {
    const fn of(route: Route) -> Option<Self> {
        match route {
            Route::Direct => Some(Self::Direct),
            Route::At(addr) => Some(Self::At(addr)),
            Route::Untried => Some(Self::Untried),
            Route::ThroughOthers => Some(Self::ThroughOthers),
            _ => None,
        }
    }
}

impl MemberView {
    pub(crate) fn of(member: &Member<'_>) -> Self {
        Self {
            id: member.id.to_string(),
            name: member.name.clone().into_owned(),
            state: state_name(member.state).to_owned(),
            addr: member.addr,
            zone: member.zone.clone().into_owned(),
            incarnation: member.incarnation.to_string(),
            meta: printable(&member.meta),
            tags: member.tags.to_map(),
            boot: format!("{:016x}", member.boot),
            protocol: member.protocol,
            oneself: false,
            heard_ms_ago: None,
            gone_ms_ago: None,
            route: None,
            key: None,
        }
    }

    pub(crate) fn seen_by(node: &Node, member: &Member<'_>, now: Time) -> Self {
        let oneself = member.id == node.id();
        let is_live = matches!(member.state, MemberState::Alive | MemberState::Suspect);
        let is_live_peer = is_live && !oneself;
        let heard = if oneself { None } else { node.last_heard(member.id) };

        Self {
            oneself,
            heard_ms_ago: heard.map(|at| millis(now.since(at))),
            gone_ms_ago: node.gone_for(member.id).map(millis),
            route: if is_live_peer { RouteView::of(member.route) } else { None },
            key: if is_live_peer { node.key_with(member.id).map(|key| key.to_string()) } else { None },
            ..Self::of(member)
        }
    }

    pub(crate) fn label(&self) -> String {
        label(&self.name, &self.id)
    }
}
