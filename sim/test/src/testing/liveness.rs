//! Decides whether the liveness properties of a run become true after the healing, and stay true.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

use bruit_core::Time;

use super::hints;
use super::options::Options;
use super::properties::Condition;
use crate::base::{FLAG_PERIODS, Index};
use crate::kernel::{Check, Cluster, Happening, Sim, Violation};
use crate::network::{Loss, Partition};
use crate::process::Process;

/// How long a liveness property must stay true.
pub(super) const HOLD_TIME: Duration = Duration::from_secs(2);

/// A property that has become false this often flaps. A single relapse may be the last effect of a fault.
const FLAPPING_RELAPSES: u32 = 2;

/// Records the processes whose links a fault has damaged. Clones share the recording.
#[derive(Clone, Debug, Default)]
pub(super) struct DamagedLinks(Rc<RefCell<BTreeSet<Index>>>);

impl<P: Process> Check<Cluster<P>> for DamagedLinks {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events damage a link")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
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
    fn is_any_hidden<P: Process>(&self, cluster: &Cluster<P>) -> bool {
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
    healed_at: Time,
    starts_at: Time,
    starts_at_latest: Time,
    damaged: &'a DamagedLinks,
}

impl Deadline<'_> {
    fn end(&self) -> Time {
        self.starts_at + self.within
    }

    fn postpone_while_hidden<P: Process>(&mut self, cluster: &Cluster<P>) {
        if self.starts_at < self.starts_at_latest && self.damaged.is_any_hidden(cluster) {
            self.starts_at = cluster.now().min(self.starts_at_latest);
        }
    }

    fn describe(&self) -> String {
        let within = crate::base::span::print(self.within);
        if self.starts_at == self.healed_at {
            format!("{within} after all faults healed")
        } else {
            format!(
                "{within} after all faults healed and a hidden member was due to be shown, at {}",
                self.starts_at
            )
        }
    }
}

/// A liveness property, and what its evaluations have shown.
struct Property<P> {
    name: &'static str,
    holds: Condition<P>,
    was_true: bool,
    /// How often the property has turned from true to false.
    relapses: u32,
}

/// Evaluates the properties in order, and returns the first false one with its message.
fn first_false<'a, P>(
    properties: &'a mut [Property<P>],
    cluster: &Cluster<P>,
) -> Option<(&'a Property<P>, String)> {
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

/// Runs until all liveness properties have been true for [`HOLD_TIME`] without an interruption.
pub(super) fn await_properties<P: Process>(
    sim: &mut Sim<P>,
    options: &Options<P>,
    damaged: &DamagedLinks,
) -> Result<(), Violation> {
    let mut properties: Vec<Property<P>> = Vec::new();
    for (name, new) in &options.finally {
        properties.push(Property { name, holds: new(sim.cluster()), was_true: false, relapses: 0 });
    }

    let healed_at = sim.now();
    let flag_time = sim.cluster().config().map(|config| config.membership.probe_interval * FLAG_PERIODS);
    let starts_at_latest = healed_at + flag_time.unwrap_or_default();
    let mut deadline =
        Deadline { within: options.within, healed_at, starts_at: healed_at, starts_at_latest, damaged };

    loop {
        let are_true = sim.run_until(deadline.end().since(sim.now()), |cluster| {
            deadline.postpone_while_hidden(cluster);
            first_false(&mut properties, cluster).is_none()
        })?;
        if are_true.is_some() && hold(sim, &mut properties)? {
            return Ok(());
        }

        deadline.postpone_while_hidden(sim.cluster());
        if sim.now() >= deadline.end()
            && let Some((property, message)) = first_false(&mut properties, sim.cluster())
        {
            return Err(violation(property, &message, &deadline, sim.cluster()));
        }
    }
}

/// Runs for [`HOLD_TIME`], unless a property becomes false. Returns whether all have stayed true.
///
/// The properties are evaluated after every event, because one may be false for a single moment of each period.
fn hold<P: Process>(sim: &mut Sim<P>, properties: &mut [Property<P>]) -> Result<bool, Violation> {
    let end = sim.now() + HOLD_TIME;
    while sim.step(end)? {
        if first_false(properties, sim.cluster()).is_some() {
            return Ok(false);
        }
    }

    sim.run_for(end.since(sim.now()))?;
    Ok(first_false(properties, sim.cluster()).is_none())
}

fn violation<P: Process>(
    property: &Property<P>,
    message: &str,
    deadline: &Deadline<'_>,
    cluster: &Cluster<P>,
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
