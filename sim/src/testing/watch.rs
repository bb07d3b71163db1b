//! The demands of a test, as checks.

use core::cell::Cell;
use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;

use bruit_core::Time;

use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Process;

pub(super) type Condition<P> = Arc<dyn Fn(&Cluster<P>) -> bool + Send + Sync>;

/// What a run tells the demands with a bound in time, and what they tell it.
#[derive(Clone, Debug, Default)]
pub(super) struct Healing {
    /// The time at which everything has healed.
    pub(super) at: Rc<Cell<Option<Time>>>,
    /// How much is awaited at the moment.
    pub(super) awaited: Rc<Cell<usize>>,
}

/// Something that is always true.
pub(super) struct Always<P> {
    pub(super) name: &'static str,
    pub(super) holds: Condition<P>,
}

impl<P: Process> Check<Cluster<P>> for Always<P> {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let Happening::Handled { node } = happening else { return Ok(()) };
        if (self.holds)(cluster) {
            return Ok(());
        }
        Err(Violation::new(self.name, cluster.now(), "the condition is false").at_node(*node))
    }
}

type Event<P, W> = Arc<dyn Fn(&Happening<'_>, &Cluster<P>) -> Option<W> + Send + Sync>;
type Holds<P, W> = Arc<dyn Fn(&W, &Cluster<P>) -> bool + Send + Sync>;

/// Something that becomes true in time after an event.
pub(super) struct Whenever<P, W> {
    pub(super) name: &'static str,
    pub(super) within: Duration,
    pub(super) event: Event<P, W>,
    pub(super) holds: Holds<P, W>,
    pub(super) healing: Healing,
    /// What is awaited, with the times of the events.
    pub(super) awaited: Vec<(Time, W)>,
}

impl<P: Process, W> Check<Cluster<P>> for Whenever<P, W> {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) -> Result<(), Violation> {
        let now = cluster.now();
        if let Some(awaited) = (self.event)(happening, cluster) {
            self.awaited.push((now, awaited));
            self.healing.awaited.set(self.healing.awaited.get() + 1);
        }
        if !matches!(happening, Happening::Handled { .. }) || self.awaited.is_empty() {
            return Ok(());
        }
        let before = self.awaited.len();
        self.awaited.retain(|(_, awaited)| !(self.holds)(awaited, cluster));
        self.healing.awaited.set(self.healing.awaited.get() + self.awaited.len() - before);
        let healed = self.healing.at.get();
        let is_late = |since: Time| healed.is_some_and(|healed| now > healed.max(since) + self.within);
        match self.awaited.iter().find(|(since, _)| is_late(*since)) {
            Some((since, _)) => {
                let within = crate::span::print(self.within);
                let text = format!("not within {within} after the event at {since}");
                Err(Violation::new(self.name, now, text))
            }
            None => Ok(()),
        }
    }
}
