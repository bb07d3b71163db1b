//! The text format of Prometheus, version 0.0.4. Names of counters end in `_total`, and label values are
//! escaped.

use std::fmt::Write;
use std::time::Duration;

use bruit_core::requests::RequestStats;
use bruit_core::sorted::SortedSet;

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

    let mut text =
        String::from_iter([lease_term(stats, labels), latencies(stats, labels)].into_iter().flatten());
    let mut push = |name: &str, kind: &str, help: &str, values: &[(String, u64)]| {
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        let mut printed = write!(text, "# HELP bruit_{name} {help}\n# TYPE bruit_{name} {kind}\n");
        for (labels, value) in values {
            let labels = braced(labels);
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
    let series = |label: &str, values: SortedSet<&String>| -> Vec<_> {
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

/// Repeats `lease_term_ms` in seconds, the base unit of Prometheus. A [`Metric`] holds only integers.
fn lease_term(stats: &Metrics, labels: &str) -> Option<String> {
    const NAME: &str = "bruit_lease_term_seconds";
    let seconds = Duration::from_millis(stats.get("lease_term_ms")?).as_secs_f64();
    let help = "Duration of this leader's latest lease renewal, or 0 without a lease.";
    Some(format!("# HELP {NAME} {help}\n# TYPE {NAME} gauge\n{NAME}{} {seconds}\n", braced(labels)))
}

/// Repeats the counters of the requests' latencies as one histogram, which `histogram_quantile` can read.
fn latencies(stats: &Metrics, labels: &str) -> Option<String> {
    const NAME: &str = "bruit_shard_request_duration_seconds";
    let separator = if labels.is_empty() { "" } else { "," };
    let bucket =
        |bound: &str, count: u64| format!("{NAME}_bucket{{{labels}{separator}le=\"{bound}\"}} {count}\n");

    let help = "Latency of the requests to shards that got a response.";
    let mut text = format!("# HELP {NAME} {help}\n# TYPE {NAME} histogram\n");
    for bound in RequestStats::LATENCY_BOUNDS {
        let count = stats.get(&format!("shard_requests_within_{}ms", bound.as_millis()))?;
        text += &bucket(&bound.as_secs_f64().to_string(), count);
    }

    let count = stats.get("shard_requests_succeeded")?;
    let sum = Duration::from_micros(stats.get("shard_request_microseconds")?).as_secs_f64();
    text += &bucket("+Inf", count);
    Some(text + &format!("{NAME}_sum{0} {sum}\n{NAME}_count{0} {count}\n", braced(labels)))
}

fn braced(labels: &str) -> String {
    if labels.is_empty() { String::new() } else { format!("{{{labels}}}") }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::health::{HealthWarning, WarningId, congestion_of};

    #[test]
    fn durations_are_also_exported_in_seconds() {
        let bucket = |millis| Metric::new(&format!("shard_requests_within_{millis}ms"), millis, "");
        let mut counters = Vec::from([1, 10, 100, 1_000].map(bucket));
        counters.push(Metric::new("shard_requests_succeeded", 1_001, ""));
        counters.push(Metric::new("shard_request_microseconds", 2_500_000, ""));
        let stats = Metrics {
            name: "web-1".to_owned(),
            id: "n1".to_owned(),
            cluster: "docs".to_owned(),
            schedules: Vec::new(),
            counters,
            gauges: vec![Metric::new("lease_term_ms", 1_250, "")],
            warnings: Vec::new(),
        };

        let text = render(&stats, Labels::Scraper);
        for sample in ["bucket{le=\"0.01\"} 10", "bucket{le=\"+Inf\"} 1001", "sum 2.5", "count 1001"] {
            assert!(text.contains(&format!("\nbruit_shard_request_duration_seconds_{sample}\n")), "{text}");
        }
        assert!(text.contains("\nbruit_lease_term_seconds 1.25\n") && text.contains("_ms 1250\n"), "{text}");
    }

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
            warnings: vec![HealthWarning::new(WarningId::WriteFailed, "it is full".to_owned())],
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
