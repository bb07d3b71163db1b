//! The text format of Prometheus, version 0.0.4. Names of counters end in `_total`, and label values are
//! escaped.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::{Metric, Metrics};
use crate::base::text::harmless;
use crate::schedule::ScheduleStatus;

/// The name, the description and the value of a gauge that has one series for each schedule.
type ScheduleGauge = (&'static str, &'static str, fn(&ScheduleStatus) -> u64);

const SCHEDULE_GAUGES: [ScheduleGauge; 3] = [
    ("schedule_last_success_seconds", "Due time of the latest success, or 0.", |status| {
        status.last_success.unwrap_or(0)
    }),
    ("schedule_success_due_seconds", "First due time without a later success.", |status| status.success_due),
    ("schedule_next_seconds", "Next due time.", |status| status.next),
];

/// The source of the labels that identify the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Labels {
    /// Each metric has the labels `cluster` and `node`.
    Own,
    /// The scraper adds its own target labels.
    Scraper,
}

/// The counters and gauges in the text format of Prometheus.
pub fn render(stats: &Metrics, label_source: Labels) -> String {
    let member = format!("cluster=\"{}\",node=\"{}\"", escaped(&stats.cluster), escaped(&stats.name));
    let labels = if label_source == Labels::Own { member.as_str() } else { "" };

    let mut text = String::new();
    let mut push = |name: &str, kind: &str, help: &str, values: &[(String, u64)]| {
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        let mut printed = write!(text, "# HELP bruit_{name} {help}\n# TYPE bruit_{name} {kind}\n");
        for (labels, value) in values {
            let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
            printed = printed.and_then(|()| writeln!(text, "bruit_{name}{labels} {value}"));
        }
        printed.expect("printing into a string cannot fail");
    };

    for Metric { name, value, help } in &stats.counters {
        push(&format!("{name}_total"), "counter", help, &[(labels.to_owned(), *value)]);
    }
    for Metric { name, value, help } in &stats.gauges {
        push(name, "gauge", help, &[(labels.to_owned(), *value)]);
    }
    let version = env!("CARGO_PKG_VERSION");
    push("info", "gauge", "Identity of this member.", &[(format!("{member},version=\"{version}\""), 1)]);

    let separator = if labels.is_empty() { "" } else { "," };
    let series = |label: &str, values: BTreeSet<&String>| -> Vec<_> {
        values.iter().map(|value| (format!("{labels}{separator}{label}=\"{}\"", escaped(value)), 1)).collect()
    };
    let congestion = stats.warnings.iter().filter(|concern| concern.kind == "congestion");
    let peers = series("peer", congestion.flat_map(|concern| &concern.peers).collect());
    push("peer_congested", "gauge", "Peers for which data has been backlogged for at least 5 s.", &peers);
    let concerns = series("kind", stats.warnings.iter().map(|concern| &concern.kind).collect());
    push("concern", "gauge", "Active health warnings, by kind; `bruit health` shows the details.", &concerns);

    for (name, help, value) in SCHEDULE_GAUGES.iter().filter(|_| !stats.schedules.is_empty()) {
        let sample = |status: &ScheduleStatus| {
            (format!("{labels}{separator}schedule=\"{}\"", escaped(&harmless(&status.name))), value(status))
        };
        push(name, "gauge", help, &stats.schedules.iter().map(sample).collect::<Vec<_>>());
    }
    text
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::monitoring::health::{HealthWarning, congestion_of};

    #[test]
    fn congested_peer_is_named_in_a_label() {
        let stats = Metrics {
            name: "web-1".to_owned(),
            id: "n1".to_owned(),
            cluster: "docs".to_owned(),
            schedules: Vec::new(),
            counters: Vec::new(),
            gauges: Vec::new(),
            warnings: Vec::from_iter(congestion_of(vec![("web-2".to_owned(), Duration::from_secs(5))])),
        };

        let text = render(&stats, Labels::Scraper);
        assert!(text.contains("\nbruit_peer_congested{peer=\"web-2\"} 1\n"), "{text}");
        assert!(text.contains("\nbruit_concern{kind=\"congestion\"} 1\n"), "{text}");
    }

    #[test]
    fn metrics_have_member_labels_unless_disabled() {
        let stats = Metrics {
            name: "a\"b".to_owned(),
            id: "n1".to_owned(),
            cluster: "docs".to_owned(),
            schedules: Vec::new(),
            counters: vec![Metric::new("probes", 3, "Probes started.")],
            gauges: vec![Metric::new("health", 1, "One when well.")],
            warnings: vec![HealthWarning::new("disk", "it is full".to_owned())],
        };

        let labelled = render(&stats, Labels::Own);
        let member = "cluster=\"docs\",node=\"a\\\"b\"";
        let expected = format!(
            "# HELP bruit_probes_total Probes started.\n# TYPE bruit_probes_total counter\n\
            bruit_probes_total{{{member}}} 3\n\
            # HELP bruit_health One when well.\n# TYPE bruit_health gauge\n\
            bruit_health{{{member}}} 1\n"
        );
        assert!(labelled.starts_with(&expected), "{labelled}");
        assert!(labelled.ends_with(&format!("\nbruit_concern{{{member},kind=\"disk\"}} 1\n")), "{labelled}");

        let unlabelled = render(&stats, Labels::Scraper);
        assert!(
            unlabelled.contains("\nbruit_probes_total 3\n") && unlabelled.contains("\nbruit_info{cluster=")
        );
        assert!(unlabelled.ends_with("\nbruit_concern{kind=\"disk\"} 1\n"), "{unlabelled}");
    }
}
