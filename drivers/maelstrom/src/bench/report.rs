//! The report of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use bruit_core::Time;
use serde::{Serialize, Serializer};

use super::history::History;
use super::options::Options;
use super::rules::{self, Rule, Violation};
use super::set_full::{self, SetFull};
use super::world::{NetStats, Router};
use crate::workload::Workload;

/// The maximum number of violations and errors that a report lists. Additional violations are only counted.
pub(super) const LISTED_PROBLEMS_MAX: usize = 10;

/// The verdict on a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// Every rule held.
    Valid,
    /// No rule was violated, but the run proves too little. For example, no element was read late enough.
    Unknown,
    /// A rule was violated, an element was lost, or a node wrote a line that Maelstrom would reject.
    Invalid,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Valid => "valid",
            Self::Unknown => "unknown",
            Self::Invalid => "INVALID",
        })
    }
}

/// One network partition.
#[doc(alias = "Partition")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cut {
    /// The shape of the partition.
    pub target: &'static str,
    /// When the partition started.
    #[serde(serialize_with = "millis")]
    pub made: Time,
    /// When the partition healed.
    #[serde(serialize_with = "optional_millis")]
    pub healed: Option<Time>,
}

impl Cut {
    pub(super) fn describe(&self) -> String {
        let healed = self.healed.map_or_else(|| "never".to_owned(), |time| time.to_string());
        format!("{} at {}, healed at {healed}", self.target, self.made)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn millis<S: Serializer>(time: &Time, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(time.as_millis())
}

#[expect(clippy::ref_option, reason = "serde passes a reference")]
fn optional_millis<S: Serializer>(time: &Option<Time>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(Time::as_millis).serialize(serializer)
}

/// The report of a run.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Report {
    /// The options of the run.
    pub options: Options,
    /// The numbers of messages.
    pub net: NetStats,
    /// The number of operations that clients invoked.
    pub invoke_count: usize,
    /// The number of operations that succeeded.
    pub ok_count: usize,
    /// The number of inter-node messages per operation, including reads.
    pub msgs_per_op: f64,
    /// The number of datagrams per message kind and their total bytes, if they were counted.
    pub kinds: Option<BTreeMap<&'static str, u64>>,
    /// The result of Maelstrom's own checker for broadcasts and sets.
    pub workload: Option<SetFull>,
    /// The number of elements that Maelstrom's checker reports as lost, or that are missing from a final
    /// read.
    pub lost_count: usize,
    /// The first ten violations of the bench's additional rules.
    pub violations: Vec<Violation>,
    /// The number of violations.
    pub violation_count: usize,
    /// The first ten incorrect responses, or lines that Maelstrom would reject.
    pub errors: Vec<String>,
    /// The partitions, with times in milliseconds.
    pub cuts: Vec<Cut>,
    /// The lines that the nodes logged, with time and name, if they were kept.
    #[serde(skip)]
    pub log: Vec<String>,
    /// The verdict.
    pub verdict: Verdict,
}

impl Report {
    pub(super) fn new(options: &Options, history: &History, router: &Router, cuts: Vec<Cut>) -> Self {
        let mut violations = rules::check_responses(history);
        let mut lost = std::collections::BTreeSet::new();
        let mut workload = None;
        if options.workload.is_counter() {
            let is_grow_only = options.workload == Workload::GCounter;
            violations.extend(rules::check_totals(history, options.node_count, is_grow_only));
        }
        if options.workload.is_set() {
            let (read_violations, missing) = rules::check_reads(history, options.node_count);
            violations.extend(read_violations);
            let result = set_full::check(history);
            lost.extend(missing.0);
            lost.extend(&result.lost);
            workload = Some(result);
        }
        violations.extend(availability(options, history));

        let mut errors = history.errors.clone();
        errors.extend(router.refused.iter().map(|line| format!("Maelstrom would refuse {line:.80}")));

        let verdict = if !violations.is_empty() || !lost.is_empty() || !router.refused.is_empty() {
            Verdict::Invalid
        } else if workload.as_ref().is_some_and(|result| result.stable_count == 0) {
            Verdict::Unknown
        } else {
            Verdict::Valid
        };

        let violation_count = violations.len();
        violations.truncate(LISTED_PROBLEMS_MAX);
        errors.truncate(LISTED_PROBLEMS_MAX);
        Self {
            options: options.clone(),
            net: router.stats,
            invoke_count: history.invoked,
            ok_count: history.ok,
            msgs_per_op: per_op(router.stats.servers.msg_count, history.invoked),
            kinds: router.kinds.clone(),
            workload,
            lost_count: lost.len(),
            violations,
            violation_count,
            errors,
            cuts,
            log: router.log.clone().unwrap_or_default(),
            verdict,
        }
    }
}

fn availability(options: &Options, history: &History) -> Option<Violation> {
    let required = options.availability?;
    let ok = history.ok as u64;
    let invoked = history.invoked as u64;
    (ok * 1_000_000 < invoked * u64::from(required.0)).then(|| Violation {
        rule: Rule::Availability,
        text: format!("{ok} of {invoked} operations succeeded"),
    })
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
fn per_op(messages: u64, operations: usize) -> f64 {
    if operations == 0 { 0.0 } else { messages as f64 / operations as f64 }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { options, net, .. } = self;
        writeln!(f, "operations  {} invoked, {} ok", self.invoke_count, self.ok_count)?;
        for (category, count) in [("all", net.all), ("clients", net.clients), ("servers", net.servers)] {
            let sent = count.send_count;
            let received = count.recv_count;
            let unique = count.msg_count;
            writeln!(f, "{category:<11} {sent} sent, {received} received, {unique} unique")?;
        }
        writeln!(f, "msgs-per-op {:.2} between servers", self.msgs_per_op)?;
        for (kind, count) in self.kinds.iter().flatten() {
            writeln!(f, "  {kind:<11} {count}")?;
        }

        if let Some(result) = &self.workload {
            let SetFull { attempt_count, stable_count, stale_count, lost, never_read, stable_latencies: q } =
                result;
            writeln!(
                f,
                "elements    {attempt_count} attempted, {stable_count} stable, {stale_count} stale, {} \
                 lost, {} never read",
                lost.len(),
                never_read.len()
            )?;
            writeln!(
                f,
                "stable after (ms)  0: {}  0.5: {}  0.95: {}  0.99: {}  1: {}",
                q.min, q.median, q.p95, q.p99, q.max
            )?;
        }

        for cut in &self.cuts {
            writeln!(f, "partition   {}", cut.describe())?;
        }
        for error in &self.errors {
            writeln!(f, "error       {error}")?;
        }
        for violation in &self.violations {
            writeln!(f, "violated    {:?}: {}", violation.rule, violation.text)?;
        }
        if self.violation_count > self.violations.len() {
            writeln!(f, "            and {} more", self.violation_count - self.violations.len())?;
        }

        write!(f, "{} (preset {}, seed {})", self.verdict, options.preset.name(), options.seed)
    }
}
