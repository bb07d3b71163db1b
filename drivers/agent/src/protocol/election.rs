//! The response of `bruit leader`.

use std::net::SocketAddr;

use bruit::core::election::Leadership;
use bruit::core::{Node, Time};
use serde::{Deserialize, Serialize};

use crate::base::label::node_label;
use crate::protocol::warnings::blocked_election;

/// The leader, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LeaderView {
    /// The leader's name, or `None` if there is no leader.
    leader: Option<String>,
    id: Option<String>,
    addr: Option<SocketAddr>,
    /// The fencing token. It is a string because many JSON parsers round large numbers, which could make the
    /// tokens of two leaders equal.
    token: Option<String>,
    /// The reason why there is no leader.
    reason: Option<String>,
}

impl LeaderView {
    pub(crate) fn of(node: &Node, now: Time) -> Self {
        let leadership = node.election().elected();
        let leader = if let Leadership::Following { leader, addr, token } = leadership {
            Some((leader, addr, token))
        } else {
            node.election().elected_token(now).map(|token| (node.id(), node.addr(), token))
        };

        // The lease may have expired since the node handled its latest event.
        let has_expired = matches!(leadership, Leadership::Leading { .. });
        let reason = if has_expired { Leadership::Vacant } else { leadership };
        let no_voters = leadership == Leadership::NoQuorum && node.quorum().roster().is_none();
        let hint =
            if no_voters { "; set the voters with `bruit roster set`".to_owned() } else { String::new() };
        let hint = blocked_election(node, now).map_or(hint, |warning| format!("; {warning}"));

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
