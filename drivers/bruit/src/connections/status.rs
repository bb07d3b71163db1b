//! The metrics and the health warnings of the transport.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use bruit_core::sorted::SortedMap;

use crate::monitoring::health::{HealthWarning, WarningId};
use crate::monitoring::metrics::{Metric, Metrics};
use crate::options::{Protocol, Transport};

/// A warning about a connection lasts this long. A member keeps retrying, and so renews it.
const WARNING_DURATION: Duration = Duration::from_secs(60);
/// The faults of further addresses are not reported.
const FAULTS_MAX: usize = 256;

/// Why connections with a peer are useless, although they open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Stalls,
    /// The peer closes them without a response.
    Closes,
    /// The peer connects from this host, and this member cannot respond.
    CannotRespond(IpAddr),
    /// The peer has reported that it cannot respond.
    GetsNoResponse,
}

impl Fault {
    fn warning(self, addr: SocketAddr) -> HealthWarning {
        let remedy = "if it is behind NAT, give it a reachable address with --advertise, or let both members send \
                      with the same transport, in release 0.2 or later";
        let (id, text) = match self {
            Self::Stalls => (
                WarningId::SmallMtu,
                format!(
                    "connections to {addr} open and then stall; unless that member is paused or its link is full, the \
                     path drops long packets, so lower `mtu`"
                ),
            ),
            Self::Closes => (
                WarningId::HandshakeFailed,
                format!(
                    "{addr} accepts connections and closes them without a response; a proxy there has no running \
                     member behind it, or uses the PROXY protocol, which must be off"
                ),
            ),
            Self::CannotRespond(source) => (
                WarningId::OneWayConnection,
                format!("responses may not reach the member {addr}, which connects from {source}; {remedy}"),
            ),
            Self::GetsNoResponse => (
                WarningId::OneWayConnection,
                format!("responses of {addr} may not reach this member; {remedy}"),
            ),
        };
        HealthWarning::new(id, text)
    }
}

#[derive(Clone, Copy, Debug)]
struct FaultRecord {
    fault: Fault,
    seen_at: Instant,
    /// Whether a later connection has had the fault again. A crash also ends all current connections.
    is_repeated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) incoming: usize,
    pub(super) outgoing: usize,
    pub(super) dials: u64,
    pub(super) dial_failures: u64,
    pub(super) stalls: u64,
    pub(super) refusals: u64,
    pub(super) dropped_datagrams: u64,
    /// The time and the description of the latest handshake that has shown a wrong setting.
    pub(super) failed_handshake: Option<(Instant, String)>,
    faults: SortedMap<SocketAddr, FaultRecord>,
    /// How often the thread has woken up.
    #[cfg(test)]
    pub(super) turns: u64,
}

impl Status {
    /// Records the fault of a connection that has lasted `since` some time. It is reported once it is repeated.
    pub(super) fn on_fault(&mut self, addr: SocketAddr, fault: Fault, since: Instant, now: Instant) {
        self.faults.retain(|_, record| now - record.seen_at < WARNING_DURATION);
        let earlier = self.faults.get(&addr).filter(|earlier| earlier.fault == fault);
        let is_repeated = earlier.is_some_and(|earlier| earlier.is_repeated || earlier.seen_at <= since);

        if self.faults.len() < FAULTS_MAX || self.faults.contains_key(&addr) {
            self.faults.insert(addr, FaultRecord { fault, seen_at: now, is_repeated });
        }
    }

    /// Forgets the fault that a successful dial disproves. A connection can still stall after its first answer.
    pub(super) fn on_reached(&mut self, addr: SocketAddr) {
        if self.faults.get(&addr).is_some_and(|record| record.fault != Fault::Stalls) {
            self.faults.remove(&addr);
        }
    }

    /// Returns one warning of each id, for the first address that has it.
    fn fault_warnings(&self) -> Vec<HealthWarning> {
        let mut warnings: Vec<HealthWarning> = Vec::new();
        for (addr, record) in &self.faults {
            let is_current = record.is_repeated && record.seen_at.elapsed() < WARNING_DURATION;
            let warning = is_current.then(|| record.fault.warning(*addr));
            warnings.extend(warning.filter(|new| warnings.iter().all(|other| other.id != new.id)));
        }
        warnings
    }

    pub(super) fn warnings(&self, transport: &Transport, connections_max: usize) -> Vec<HealthWarning> {
        let mut warnings = self.fault_warnings();

        let recent = self.failed_handshake.as_ref().filter(|(at, _)| at.elapsed() < WARNING_DURATION);
        if let Some((_, failure)) = recent {
            let text = format!(
                "{failure}; all members need the same transport, and for TLS the same CA and server name"
            );
            warnings.retain(|warning| warning.id != WarningId::HandshakeFailed);
            warnings.push(HealthWarning::new(WarningId::HandshakeFailed, text));
        }

        if transport.also_accepted.is_some() {
            let risk = if transport.accepts(Protocol::Tls) {
                ", so a member without a certificate can join"
            } else {
                ""
            };
            let text = format!(
                "the transport is {transport}{risk}; complete each step of the migration on all members"
            );
            warnings.push(HealthWarning::new(WarningId::TransportMigration, text));
        }

        let used = self.incoming.max(self.outgoing);
        if used * 5 >= connections_max * 4 {
            let text = format!(
                "{used} of {connections_max} TCP connections in one direction are in use, and further ones cause false \
                 suspicions; the limit is a quarter of `ulimit -n`, and at most 1,024"
            );
            warnings.push(HealthWarning::new(WarningId::NearLimit, text));
        }
        warnings
    }

    pub(super) fn add_metrics(&self, certificate_expiry: Option<u64>, metrics: &mut Metrics) {
        metrics.counters.extend([
            Metric::new("tcp_dials", self.dials, "Attempts to open a connection."),
            Metric::new("tcp_dial_failures", self.dial_failures, "Attempts that have reached no member."),
            Metric::new(
                "tcp_stalls",
                self.stalls,
                "Connections reset because the other end did not respond in time.",
            ),
            Metric::new("tcp_refusals", self.refusals, "Incoming connections refused before their greeting."),
            Metric::new(
                "tcp_datagrams_dropped",
                self.dropped_datagrams,
                "Datagrams that found no connection or room.",
            ),
        ]);

        let connections = (self.incoming + self.outgoing) as u64;
        metrics.gauges.push(Metric::new(
            "tcp_connections",
            connections,
            "Open connections in both directions.",
        ));
        metrics.gauges.extend(certificate_expiry.map(|expiry| {
            Metric::new(
                "tls_certificate_expiry_seconds",
                expiry,
                "The Unix time at which the certificate or one of its issuers expires.",
            )
        }));
    }
}
