//! Decides whether the liveness properties of a run become true after the healing, and stay true.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::Time;
use bruit_core::sorted::SortedSet;

use super::hints;
use super::options::{Liveness, Options};
use super::properties::Condition;
use crate::base::{FLAG_PERIODS, Index};
use crate::faults::app::FIRST_LATE_REQUEST;
use crate::kernel::{Check, Cluster, Happening, Sim, Violation};
use crate::network::{Loss, Partition};
use crate::process::Untyped;

/// How long a liveness property must stay true.
pub(super) const HOLD_TIME: Duration = Duration::from_secs(2);

/// The time between two requests to a member, while a count waits for them.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// A property that has become false this often flaps. A single relapse may be the last effect of a fault.
const FLAPPING_RELAPSES: u32 = 2;

/// Records the processes whose links a fault has damaged. Clones share the recording.
#[derive(Clone, Debug, Default)]
pub(super) struct DamagedLinks(Rc<RefCell<SortedSet<Index>>>);

impl Check<Cluster<Untyped>> for DamagedLinks {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events damage a link")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        match happening {
            // A split also cuts off the processes that it does not name.
            Happening::CutMade { cut: Partition::Split { .. }, .. } => {
                self.0.borrow_mut().extend(cluster.indices())
            }
            Happening::CutMade { cut, .. } => self.0.borrow_mut().extend(cut.subjects()),
            Happening::NetworkChanged if cluster.network().link.loss != Loss::None => {
                self.0.borrow_mut().extend(cluster.indices());
            }
            _ => {}
        }
        Ok(())
    }

    fn needs_routine(&self, _until: Time) -> bool {
        false
    }
}

impl DamagedLinks {
    /// Returns whether any view hides one of these processes, although it runs.
    fn is_any_hidden(&self, cluster: &Cluster<Untyped>) -> bool {
        let running = self.0.borrow();
        let mut ids =
            running.iter().filter(|index| cluster.node(**index).is_some()).map(|index| cluster.id(*index));
        ids.any(|id| cluster.nodes().any(|(_, node)| node.has_bad_link(id) || node.probation(id).is_some()))
    }
}

/// The time limit of the liveness properties.
///
/// The report of a bad link outlasts the repair by longer than the default limit. No application can be blamed
/// for that, so the limit starts when such a member is shown again.
struct Deadline<'a> {
    within: Duration,
    /// What has started the time limit, for a message.
    event: &'static str,
    event_at: Time,
    starts_at: Time,
    starts_at_latest: Time,
    damaged: &'a DamagedLinks,
}

impl<'a> Deadline<'a> {
    fn new(
        event: &'static str,
        within: Duration,
        damaged: &'a DamagedLinks,
        cluster: &Cluster<Untyped>,
    ) -> Self {
        let now = cluster.now();
        let flag_time = cluster.config().map(|config| config.membership.probe_interval * FLAG_PERIODS);
        let starts_at_latest = now + flag_time.unwrap_or_default();
        Self { within, event, event_at: now, starts_at: now, starts_at_latest, damaged }
    }

    fn end(&self) -> Time {
        self.starts_at + self.within
    }

    fn postpone_while_hidden(&mut self, cluster: &Cluster<Untyped>) {
        if self.starts_at < self.starts_at_latest && self.damaged.is_any_hidden(cluster) {
            self.starts_at = cluster.now().min(self.starts_at_latest);
        }
    }

    fn describe(&self) -> String {
        let Self { event, starts_at, .. } = self;
        let within = crate::base::span::print(self.within);
        if *starts_at == self.event_at {
            format!("{within} after {event}")
        } else {
            format!("{within} after {event} and a hidden member was due to be shown, at {starts_at}")
        }
    }
}

/// A liveness property, and what its evaluations have shown.
struct Property {
    name: &'static str,
    holds: Condition,
    was_true: bool,
    /// How often the property has turned from true to false.
    relapses: u32,
}

/// Evaluates the properties in order, and returns the first false one with its message.
fn first_false<'a>(
    properties: &'a mut [Property],
    cluster: &Cluster<Untyped>,
) -> Option<(&'a Property, String)> {
    for property in properties {
        let result = (property.holds)(cluster);
        property.relapses += u32::from(property.was_true && result.is_err());
        property.was_true = result.is_ok();
        if let Err(message) = result {
            return Some((property, message));
        }
    }
    None
}

/// Runs until the liveness properties of a test are true, or their deadline has passed.
pub(super) fn await_properties(
    sim: &mut Sim<Untyped>,
    options: &Options,
    damaged: &DamagedLinks,
    has_workload: bool,
) -> Result<(), Violation> {
    // A count may need requests. Those could repair the damage that `finally` looks for, so they come second.
    let mut unaided = Vec::new();
    let mut counts = Vec::new();
    for (name, kind, new) in &options.finally {
        let properties = if has_workload && *kind == Liveness::Progress { &mut counts } else { &mut unaided };
        properties.push(Property { name, holds: new(sim.cluster()), was_true: false, relapses: 0 });
    }

    let mut deadline = Deadline::new("all faults healed", options.within, damaged, sim.cluster());
    await_all(sim, &mut unaided, &mut deadline)?;
    if counts.is_empty() {
        return Ok(());
    }

    let event = "the requests resumed in the healed cluster";
    let mut deadline = Deadline::new(event, options.within, damaged, sim.cluster());
    send_requests(sim, &mut counts, &mut deadline)?;
    await_all(sim, &mut counts, &mut deadline)
}

/// Sends requests to all members, until the counts have increased or the deadline has passed.
fn send_requests(
    sim: &mut Sim<Untyped>,
    counts: &mut [Property],
    deadline: &mut Deadline<'_>,
) -> Result<(), Violation> {
    let mut numbers = FIRST_LATE_REQUEST..;
    while sim.now() < deadline.end() && first_false(counts, sim.cluster()).is_some() {
        let running: Vec<Index> = sim.cluster().running().collect();
        for (node, number) in running.into_iter().zip(&mut numbers) {
            sim.request(node, number)?;
        }

        sim.run_for(REQUEST_INTERVAL.min(deadline.end().since(sim.now())))?;
        deadline.postpone_while_hidden(sim.cluster());
    }
    Ok(())
}

/// Runs until all properties have been true for [`HOLD_TIME`] without an interruption.
fn await_all(
    sim: &mut Sim<Untyped>,
    properties: &mut [Property],
    deadline: &mut Deadline<'_>,
) -> Result<(), Violation> {
    loop {
        let are_true = sim.run_until(deadline.end().since(sim.now()), |cluster| {
            deadline.postpone_while_hidden(cluster);
            first_false(properties, cluster).is_none()
        })?;
        if are_true.is_some() && hold(sim, properties)? {
            return Ok(());
        }

        deadline.postpone_while_hidden(sim.cluster());
        if sim.now() >= deadline.end()
            && let Some((property, message)) = first_false(properties, sim.cluster())
        {
            return Err(violation(property, &message, deadline, sim.cluster()));
        }
    }
}

/// Runs for [`HOLD_TIME`], unless a property becomes false. Returns whether all have stayed true.
///
/// The properties are evaluated after every event, because one may be false for a single moment of each period.
fn hold(sim: &mut Sim<Untyped>, properties: &mut [Property]) -> Result<bool, Violation> {
    let end = sim.now() + HOLD_TIME;
    while sim.step(end)? {
        if first_false(properties, sim.cluster()).is_some() {
            return Ok(false);
        }
    }

    sim.run_for(end.since(sim.now()))?;
    Ok(first_false(properties, sim.cluster()).is_none())
}

fn violation(
    property: &Property,
    message: &str,
    deadline: &Deadline<'_>,
    cluster: &Cluster<Untyped>,
) -> Violation {
    let mut text = if property.relapses >= FLAPPING_RELAPSES {
        let hold = crate::base::span::print(HOLD_TIME);
        format!(
            "flapped: it became false {} times, and had not held for {hold} by {}",
            property.relapses,
            deadline.describe()
        )
    } else {
        format!("still false {}", deadline.describe())
    };

    if !message.is_empty() {
        text += &format!(": {message}");
    }
    if let Some(hint) = hints::missing_voters(cluster) {
        text += &format!("; {hint}");
    }
    Violation::new(property.name, cluster.now(), text)
}
