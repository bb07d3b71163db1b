//! The leader, as the command line shows it.

use std::net::SocketAddr;

use bruit_udp::core::election::Leadership;
use bruit_udp::core::{Node, Time};
use serde::{Deserialize, Serialize};

use crate::base::label::node_label;
use crate::protocol::warnings::nobody_stands;

/// The leader, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LeaderView {
    /// The name of the leader; none if nobody leads.
    leader: Option<String>,
    id: Option<String>,
    addr: Option<SocketAddr>,
    /// A text, because many JSON readers round a number of this size: a rounded token may be equal to that of the next leader.
    token: Option<String>,
    /// Why nobody leads.
    reason: Option<String>,
}

impl LeaderView {
    pub(crate) fn of(node: &Node, now: Time) -> Self {
        let leadership = node.election().leadership();
        let leader = if let Leadership::Following { leader, addr, token } = leadership {
            Some((leader, addr, token))
        } else {
            node.election().token(now).map(|token| (node.id(), node.addr(), token))
        };
        // A lease may have ended since the node handled its latest event.
        let is_over = matches!(leadership, Leadership::Leading { .. });
        let reason = if is_over { Leadership::Vacant } else { leadership };
        let no_voters = leadership == Leadership::NoQuorum && node.quorum().roster().is_none();
        let hint =
            if no_voters { "; set the voters with `bruit roster set`".to_owned() } else { String::new() };
        let hint = nobody_stands(node).map_or(hint, |why| format!("; {why}"));
        Self {
            leader: leader.map(|(id, ..)| node_label(node, id)),
            id: leader.map(|(id, ..)| id.to_string()),
            addr: leader.map(|(_, addr, _)| addr),
            token: leader.map(|(.., token)| token.to_string()),
            reason: leader.is_none().then(|| format!("{reason}{hint}")),
        }
    }

    pub(crate) fn text(&self) -> String {
        let (Some(leader), Some(addr), Some(token)) = (&self.leader, self.addr, &self.token) else {
            return format!("none: {}\n", self.reason.as_deref().unwrap_or_default());
        };
        format!("{leader} at {addr}, token {token}\n")
    }
}
