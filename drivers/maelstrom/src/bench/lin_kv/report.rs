//! The verdict on a `lin-kv` run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::checker::{self, Linearizable, Operation};
use super::clients::History;
use crate::bench::options::Options;
use crate::bench::report::{Cut, LISTED_PROBLEMS_MAX, Verdict};
use crate::bench::world::{NetStats, Router};
use crate::lin_kv::Backend;

/// The report of a `lin-kv` run.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Report {
    /// Where the nodes stored the keys.
    pub backend: Backend,
    /// The seed of the run.
    pub seed: u64,
    /// The numbers of messages.
    pub net: NetStats,
    /// The number of datagrams per message kind and their total bytes, if they were counted.
    pub kinds: Option<BTreeMap<&'static str, u64>>,
    /// The number of operations that clients invoked.
    pub invoke_count: usize,
    /// The number of operations that succeeded, or that reported a missing key or a different value.
    pub completed_count: usize,
    /// The number of operations that failed without an effect.
    pub unavailable_count: usize,
    /// The number of writes with an unknown outcome.
    pub unknown_count: usize,
    /// The number of keys that were checked.
    pub key_count: usize,
    /// The number of keys for which the checker gave up.
    pub undecided_count: usize,
    /// One description for each key whose history is not linearizable.
    pub violations: Vec<String>,
    /// Other reasons for an invalid run: incorrect or missing responses, and insufficient availability.
    pub errors: Vec<String>,
    /// The partitions, with times in milliseconds.
    pub cuts: Vec<Cut>,
    /// The lines that the nodes logged, with time and name, if they were kept.
    #[serde(skip)]
    pub log: Vec<String>,
    /// The verdict. It is unknown if the checker gave up, or if fewer than half of the operations completed.
    pub verdict: Verdict,
}

impl Report {
    pub(super) fn new(
        options: &Options,
        backend: Backend,
        history: History,
        router: &Router,
        cuts: Vec<Cut>,
    ) -> Self {
        let History { keys, invoked, unavailable, unknown, mut errors } = history;
        let (violations, undecided_count) = check_keys(&keys);

        let completed = keys.values().map(Vec::len).sum::<usize>() - unknown;
        let required_ppm = options.availability.map_or(0, |required| u64::from(required.0));
        if completed as u64 * 1_000_000 < invoked as u64 * required_ppm {
            errors.push(format!("availability too low: {completed} of {invoked} operations completed"));
        }
        errors.extend(router.refused.iter().map(|line| format!("Maelstrom would refuse {line:.80}")));

        let verdict = if !violations.is_empty() || !errors.is_empty() {
            Verdict::Invalid
        } else if undecided_count > 0 || completed * 2 < invoked {
            Verdict::Unknown
        } else {
            Verdict::Valid
        };

        Self {
            backend,
            seed: options.seed,
            net: router.stats,
            kinds: router.kinds.clone(),
            invoke_count: invoked,
            completed_count: completed,
            unavailable_count: unavailable,
            unknown_count: unknown,
            key_count: keys.len(),
            undecided_count,
            violations,
            errors,
            cuts,
            log: router.log.clone().unwrap_or_default(),
            verdict,
        }
    }
}

/// Returns the violations, and the number of keys for which the checker gave up.
fn check_keys(keys: &BTreeMap<usize, Vec<Operation>>) -> (Vec<String>, usize) {
    let mut violations = Vec::new();
    let mut undecided = 0;
    for (key, operations) in keys {
        match checker::check(operations) {
            Linearizable::Yes => {}
            Linearizable::Undecided => undecided += 1,
            Linearizable::No(Operation { effect, invoked, .. }) => violations.push(format!(
                "key {key} is not linearizable: no order explains {effect:?}, the result of message {invoked}"
            )),
        }
    }
    (violations, undecided)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "operations  {} invoked, {} completed, {} unavailable, {} unknown",
            self.invoke_count, self.completed_count, self.unavailable_count, self.unknown_count
        )?;
        writeln!(
            f,
            "keys        {} checked, {} not linearizable, {} undecided",
            self.key_count,
            self.violations.len(),
            self.undecided_count
        )?;
        let servers = self.net.servers;
        writeln!(f, "servers     {} sent, {} received", servers.send_count, servers.recv_count)?;
        for (kind, count) in self.kinds.iter().flatten() {
            writeln!(f, "  {kind:<11} {count}")?;
        }

        for cut in &self.cuts {
            writeln!(f, "partition   {}", cut.describe())?;
        }
        for error in self.errors.iter().take(LISTED_PROBLEMS_MAX) {
            writeln!(f, "error       {error}")?;
        }
        for violation in self.violations.iter().take(LISTED_PROBLEMS_MAX) {
            writeln!(f, "violated    {violation}")?;
        }

        let backend = match self.backend {
            Backend::Registers => "the registers",
            Backend::Kv => "the KV store",
        };
        write!(f, "{} (lin-kv on {backend}, seed {})", self.verdict, self.seed)
    }
}
