//! The checks that implement a test's safety and response properties.

use core::cell::Cell;
use core::marker::PhantomData;
use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;

use bruit_core::Time;

use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Untyped;
use crate::timeline::{self, Detail};

/// A condition, which fails with a message. The message is empty if the user has given none.
pub(crate) type Condition = Arc<dyn Fn(&Cluster<Untyped>) -> Result<(), String> + Send + Sync>;

/// Converts the result of a condition that has no message.
pub(crate) const fn without_message(holds: bool) -> Result<(), String> {
    if holds { Ok(()) } else { Err(String::new()) }
}

/// The state that the test runner shares with the `Whenever` checks.
#[derive(Clone, Debug, Default)]
pub(super) struct Healing {
    /// The time at which all faults healed.
    pub(super) at: Rc<Cell<Option<Time>>>,
    /// The number of events that have triggered a `Whenever` check and still wait for its condition to become
    /// true.
    pub(super) awaited: Rc<Cell<usize>>,
}

/// A check of processes of the type `P`.
pub(super) struct Typed<P, C>(pub(super) C, pub(super) PhantomData<fn() -> P>);

impl<P, C: Check<Cluster<P>>> Check<Cluster<Untyped>> for Typed<P, C> {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        self.0.observe(happening, cluster.typed())
    }

    fn needs_routine(&self, until: Time) -> bool {
        self.0.needs_routine(until)
    }

    fn conclude(&mut self, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        self.0.conclude(cluster.typed())
    }
}

/// A safety property, which must hold after every input.
pub(super) struct Always {
    pub(super) name: &'static str,
    pub(super) holds: Condition,
}

impl Check<Cluster<Untyped>> for Always {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        let Happening::Handled { node } = happening else { return Ok(()) };
        (self.holds)(cluster).map_err(|message| {
            let text = if message.is_empty() { "the condition is false".to_owned() } else { message };
            Violation::new(self.name, cluster.now(), text).at_node(*node)
        })
    }
}

type Event<W> = Arc<dyn Fn(&Happening<'_>, &Cluster<Untyped>) -> Option<W> + Send + Sync>;
type Holds<W> = Arc<dyn Fn(&W, &Cluster<Untyped>) -> bool + Send + Sync>;

/// A condition that must become true within a time limit after each triggering event.
pub(super) struct Whenever<W> {
    pub(super) name: &'static str,
    pub(super) within: Duration,
    pub(super) event: Event<W>,
    pub(super) holds: Holds<W>,
    pub(super) healing: Healing,
    pub(super) awaited: Vec<Trigger<W>>,
}

/// An event whose condition has not become true yet.
pub(super) struct Trigger<W> {
    at: Time,
    /// The event's line in a timeline, if it has one.
    entry: Option<timeline::Entry>,
    value: W,
}

impl<W> Trigger<W> {
    fn describe(&self) -> String {
        match &self.entry {
            Some((Some(node), _, text)) => format!("the event at {}: {node} {text}", self.at),
            Some((None, _, text)) => format!("the event at {}: {text}", self.at),
            None => format!("the event at {}", self.at),
        }
    }
}

impl<W> Check<Cluster<Untyped>> for Whenever<W> {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        let now = cluster.now();
        if let Some(value) = (self.event)(happening, cluster) {
            self.awaited.push(Trigger {
                at: now,
                entry: timeline::line(happening, Detail::Datagrams),
                value,
            });
            self.healing.awaited.set(self.healing.awaited.get() + 1);
        }

        if !matches!(happening, Happening::Handled { .. }) || self.awaited.is_empty() {
            return Ok(());
        }

        let before = self.awaited.len();
        self.awaited.retain(|trigger| !(self.holds)(&trigger.value, cluster));
        self.healing.awaited.set(self.healing.awaited.get() + self.awaited.len() - before);

        let healed = self.healing.at.get();
        let is_late = |since: Time| healed.is_some_and(|healed| now > healed.max(since) + self.within);
        match self.awaited.iter().find(|trigger| is_late(trigger.at)) {
            Some(trigger) => {
                let within = crate::base::span::print(self.within);
                let text = format!("not within {within} after {}", trigger.describe());
                Err(Violation::new(self.name, now, text))
            }
            None => Ok(()),
        }
    }
}
