//! Readiness and metrics.

use bruit::diagnostics::Command;
use bruit::errors::StopReason;

use crate::support::{DriverKind, Node, cluster_name, on_either, until};
use crate::tasks::cluster;

pub(crate) fn readiness_and_metrics_follow_the_member(kinds: [DriverKind; 3]) {
    let [a, _b, _c] = cluster(kinds, &bruit::transport::MemoryNetwork::new());
    let metrics = || on_either!(&a, bruit => bruit.metrics());
    let is_ready = || on_either!(&a, bruit => bruit.readiness().is_ready());
    until("the member is ready", || is_ready() && metrics().get("has_leader") == Some(1));

    // The documented alerts use these series.
    let text = metrics().to_prometheus();
    let labels = format!("{{cluster=\"{}\",node=\"a\"}}", cluster_name());
    let alerts = ["has_quorum", "has_leader", "shards_unowned", "ready", "registers_unavailable"];
    for name in alerts.into_iter().chain(["leader_changes_total", "locks_lost_total"]) {
        assert!(text.contains(&format!("\nbruit_{name}{labels} ")), "{name}");
    }
    assert_eq!((metrics().get("members_alive"), metrics().get("send_errors")), (Some(3), Some(0)));

    a.stop();
    assert_eq!((is_ready(), metrics().get("ready")), (false, Some(0)));
}

pub(crate) fn a_removed_member_reports_why_it_has_stopped(kinds: [DriverKind; 3]) {
    let [a, _b, c] = cluster(kinds, &bruit::transport::MemoryNetwork::new());
    let gauges =
        || ["has_quorum", "has_leader"].map(|name| on_either!(&a, bruit => bruit.metrics().get(name)));
    until("the member has a leader", || gauges() == [Some(1); 2]);

    // A removal concerns one incarnation, and the member may just have published the next (rule A7).
    until("the member stops", || {
        _ = c.command(Command::RemovePeer(a.id()));
        a.is_stopped()
    });
    let reason = match &a {
        Node::Udp { bruit, .. } => bruit.stopped(),
        Node::Tokio { bruit, host, .. } => host.handle.block_on(bruit.stopped()),
    };
    assert_eq!((reason, gauges()), (StopReason::Removed, [Some(0); 2]));
}
