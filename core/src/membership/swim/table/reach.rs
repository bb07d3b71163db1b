//! Reachability state for members that do not respond normally at their advertised address (rule B16).

use core::net::SocketAddr;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;

/// One member's reachability state. Nearly all members have the default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Reachability {
    /// The member's path: a validated alternative address.
    pub(in crate::membership::swim) path: Option<SocketAddr>,
    /// An unvalidated address from which the member has recently sent. It is validated as a replacement if
    /// `path` stops responding.
    pub(in crate::membership::swim) candidate: Option<SocketAddr>,
    /// Whether datagrams go to the alternative address, because the advertised address does not respond.
    pub(in crate::membership::swim) uses_path: bool,
    /// The number of consecutive probes without an ack from the advertised address.
    pub(in crate::membership::swim) missed: u8,
    /// The number of consecutive probes without an ack from either address.
    pub(in crate::membership::swim) failed_probes: u8,
    /// Whether the current probe has timed out once, which suggests that the member has moved again.
    pub(in crate::membership::swim) is_late: bool,
    /// Whether the application was notified that the advertised address does not respond.
    pub(in crate::membership::swim) is_notified: bool,
    /// Whether the advertised address is tried before `path`, which may belong to a spoofer. This is set when
    /// a datagram arrives from the advertised address again.
    pub(in crate::membership::swim) prefers_advertised: bool,
    /// Whether a datagram has arrived from the advertised address since the last probe started. A failed
    /// probe then does not reset `prefers_advertised`.
    pub(in crate::membership::swim) heard_during_probe: bool,
}

/// Whether a member has acknowledged a probe at its advertised address and at its alternative address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct ProbeAcks {
    pub(in crate::membership::swim) record: bool,
    pub(in crate::membership::swim) path: bool,
}

impl Reachability {
    /// Returns the state after a probe with these acks.
    pub(in crate::membership::swim) fn after(self, acks: ProbeAcks) -> Self {
        let missed = self.missed.saturating_add(1);
        match acks {
            ProbeAcks { record: true, .. } => Self { path: self.path, ..Self::default() },
            ProbeAcks { path: true, .. } => Self {
                uses_path: true,
                missed,
                failed_probes: 0,
                is_late: false,
                prefers_advertised: false,
                ..self
            },
            _ => {
                let failed_probes = self.failed_probes.saturating_add(1);
                Self {
                    missed,
                    failed_probes,
                    is_late: false,
                    prefers_advertised: self.heard_during_probe,
                    ..self
                }
            }
        }
    }

    /// Returns whether the alternative address may be replaced. To prevent hijacking, it is kept while it is
    /// in use and responds, or while it is the member's most recent source address.
    pub(in crate::membership::swim) const fn accepts_new_path(self) -> bool {
        self.failed_probes > 0
            || self.is_late
            || !self.uses_path && (self.path.is_none() || self.prefers_advertised)
    }

    /// Returns the state after a datagram from the advertised address.
    pub(in crate::membership::swim) fn after_datagram_from_advertised(self) -> Self {
        let prefers_advertised = self.missed > 0 || self.path.is_some();
        Self { prefers_advertised, heard_during_probe: prefers_advertised, ..self }
    }

    /// Returns the state after the member advertises a new address. A working alternative address stays in
    /// use until the new address responds.
    pub(in crate::membership::swim) fn moved_to(self, addr: SocketAddr) -> Self {
        let path = self.path.filter(|path| *path != addr);
        let uses_path = self.uses_path && self.failed_probes == 0 && path.is_some();
        if uses_path { Self { prefers_advertised: false, ..self } } else { Self { path, ..Self::default() } }
    }

    /// Returns whether a probe pings the alternative address immediately, instead of only after a timeout.
    pub(in crate::membership::swim) const fn needs_path(self) -> bool {
        !self.prefers_advertised && (self.uses_path || self.failed_probes > 0)
    }
}

/// The non-default reachability states, by member id.
pub(super) type ReachabilityMap = SortedMap<NodeId, Reachability>;

#[cfg(test)]
mod tests {
    use super::*;

    // Rule B16.
    #[test]
    fn alternative_address_is_used_only_while_the_advertised_address_is_unresponsive() {
        let path = Some("10.0.0.2:7".parse().expect("an address"));
        let answered = |record, path| ProbeAcks { record, path };
        let mut reach = Reachability { path, ..Reachability::default() };
        assert!(!reach.needs_path());

        reach = reach.after(answered(false, false));
        assert!(reach.accepts_new_path() && !reach.uses_path && reach.needs_path());

        reach = reach.after(answered(false, true));
        assert_eq!((reach.uses_path, reach.missed, reach.failed_probes), (true, 2, 0));
        assert!(!reach.accepts_new_path(), "the path responds");
        assert!(Reachability { is_late: true, ..reach }.accepts_new_path(), "the member may have moved on");

        reach = reach.after(answered(false, false));
        assert!(reach.uses_path && reach.accepts_new_path(), "an unresponsive path may be replaced");
        assert_eq!(reach.after(answered(true, true)), Reachability { path, ..Reachability::default() });

        assert!(
            reach.needs_path() && !reach.after_datagram_from_advertised().needs_path(),
            "the advertised address is tried first"
        );
        let heard = reach.after_datagram_from_advertised().after(answered(false, false));
        assert!(!heard.needs_path(), "the member sent from its advertised address during the probe");
        let probed = Reachability { heard_during_probe: false, ..heard };
        assert!(probed.after(answered(false, false)).needs_path(), "the advertised address has failed again");

        let [path, other] = ["10.0.0.2:7", "10.0.0.3:7"].map(|addr| addr.parse().expect("an address"));
        assert_eq!(reach.moved_to(path), Reachability::default(), "the member has published its path");
        assert!(reach.after(answered(false, true)).moved_to(other).uses_path, "the path still responds");
        assert!(!reach.moved_to(other).uses_path, "the path has failed too");
    }
}
