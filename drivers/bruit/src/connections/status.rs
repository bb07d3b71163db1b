//! The metrics and the health warnings of the transport.

use std::time::{Duration, Instant};

use crate::monitoring::health::{HealthWarning, WarningId};
use crate::monitoring::metrics::{Metric, Metrics};
use crate::options::{Protocol, Transport};

/// A warning about a failed handshake lasts this long. A member keeps retrying, and so renews it.
const HANDSHAKE_WARNING_DURATION: Duration = Duration::from_secs(60);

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
    /// How often the thread has woken up.
    #[cfg(test)]
    pub(super) turns: u64,
}

impl Status {
    pub(super) fn warnings(&self, transport: &Transport, connections_max: usize) -> Vec<HealthWarning> {
        let mut warnings = Vec::new();

        let recent =
            self.failed_handshake.as_ref().filter(|(at, _)| at.elapsed() < HANDSHAKE_WARNING_DURATION);
        if let Some((_, failure)) = recent {
            let text = format!(
                "{failure}; all members need the same transport, and for TLS the same CA and server name"
            );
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
                "The Unix time at which the certificate expires.",
            )
        }));
    }
}
