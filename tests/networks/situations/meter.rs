//! Measures the service of the last ten seconds. Times are in seconds.

use core::fmt;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::load::LoadKind;

/// The number of seconds that a measurement covers.
pub(super) const WINDOW: usize = 10;
/// This many operations of a member may still be in flight at the end of the window.
const IN_FLIGHT_MAX: usize = 2;
/// Fewer latencies have no meaningful median.
const LATENCIES_MIN: usize = 3;

/// Bytes that all members have sent, or their rate.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Traffic {
    pub(super) total: f64,
    pub(super) between_zones: f64,
}

/// The operations of one load at one member.
#[derive(Clone, Default)]
struct Operations {
    due: usize,
    /// The latency of each completed operation.
    latencies: Vec<f64>,
}

struct Second {
    operations: Vec<[Operations; LoadKind::ALL.len()]>,
    sent_before: Traffic,
}

/// A figure of the member that is worst off.
#[derive(Clone, Copy, Debug)]
pub(super) struct Worst {
    pub(super) value: f64,
    pub(super) member: usize,
}

/// The service of one load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quality {
    /// The completed operations, relative to those that were due.
    pub(super) completed: Worst,
    pub(super) median_latency: Worst,
}

impl fmt::Display for Quality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { completed, median_latency } = self;
        write!(f, "{:.0} % at m{}", completed.value * 100.0, completed.member)?;
        write!(f, ", {:.0} ms at m{}", median_latency.value * 1e3, median_latency.member)
    }
}

/// The service of all loads.
#[derive(Clone, Debug)]
pub(super) struct Measurement {
    qualities: [Quality; LoadKind::ALL.len()],
    /// In bytes per second.
    pub(super) traffic: Traffic,
}

impl Measurement {
    pub(super) const fn quality(&self, kind: LoadKind) -> Quality {
        self.qualities[kind as usize]
    }
}

pub(super) struct Meter {
    members: usize,
    /// The seconds of the window, followed by the current one.
    seconds: VecDeque<Second>,
    /// How often each error or remarkable notice has occurred. These counts only help with a diagnosis.
    pub(super) notes: BTreeMap<String, usize>,
    /// The register requests that have failed after the whole default timeout.
    pub(super) timeouts: usize,
}

impl Meter {
    pub(super) fn new(members: usize) -> Self {
        let mut meter = Self { members, seconds: VecDeque::new(), notes: BTreeMap::new(), timeouts: 0 };
        meter.start_second(Traffic::default());
        meter
    }

    pub(super) fn start_second(&mut self, sent_before: Traffic) {
        self.seconds.push_back(Second { operations: vec![Default::default(); self.members], sent_before });
        if self.seconds.len() > WINDOW + 1 {
            self.seconds.pop_front();
        }
    }

    fn current(&mut self, member: usize, kind: LoadKind) -> &mut Operations {
        &mut self.seconds.back_mut().expect("a second has started").operations[member][kind as usize]
    }

    pub(super) fn on_due(&mut self, member: usize, kind: LoadKind) {
        self.current(member, kind).due += 1;
    }

    pub(super) fn on_completed(&mut self, member: usize, kind: LoadKind, latency: f64) {
        self.current(member, kind).latencies.push(latency);
    }

    /// Counts an occurrence under the name of an enum's variant.
    pub(super) fn note(&mut self, variant: impl fmt::Debug) {
        let text = format!("{variant:?}");
        let name = text.split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default();
        *self.notes.entry(name.to_owned()).or_default() += 1;
    }

    pub(super) fn measure(&self, members: &[usize]) -> Measurement {
        let first = self.seconds[0].sent_before;
        let last = self.seconds[self.seconds.len() - 1].sent_before;
        let traffic = Traffic {
            total: (last.total - first.total) / WINDOW as f64,
            between_zones: (last.between_zones - first.between_zones) / WINDOW as f64,
        };
        Measurement { qualities: LoadKind::ALL.map(|kind| self.quality(kind, members)), traffic }
    }

    fn quality(&self, kind: LoadKind, members: &[usize]) -> Quality {
        let mut completed = Worst { value: 1.0, member: 0 };
        let mut median_latency = Worst { value: 0.0, member: 0 };

        for &member in members {
            let mut due = 0;
            let mut latencies = Vec::new();
            for second in self.seconds.iter().take(WINDOW) {
                let operations = &second.operations[member][kind as usize];
                due += operations.due;
                latencies.extend_from_slice(&operations.latencies);
            }

            let share = (latencies.len() + IN_FLIGHT_MAX) as f64 / due.max(1) as f64;
            if share < completed.value {
                completed = Worst { value: share, member };
            }

            if latencies.len() >= LATENCIES_MIN {
                let middle = latencies.len() / 2;
                let median = *latencies.select_nth_unstable_by(middle, f64::total_cmp).1;
                if median > median_latency.value {
                    median_latency = Worst { value: median, member };
                }
            }
        }
        Quality { completed, median_latency }
    }
}
