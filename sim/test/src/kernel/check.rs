//! The interface of invariant checks, which observe all trace events and report violations.

use core::error::Error;
use core::fmt;

use bruit_core::Time;

use super::happening::Happening;
use crate::base::Index;

/// An invariant check, with the state that it needs.
///
/// `View` is the state that the check may inspect in addition to trace events. For a check that is added to a
/// [`Sim`](crate::Sim), `View` is the [`Cluster`](crate::Cluster), which gives access to every process. The
/// built-in checks inspect a `CheckContext`, the ground truth about a run.
///
/// A check observes every trace event in order. The time that the check spends on an event must not grow with
/// the cluster size.
pub trait Check<View: ?Sized> {
    /// Observes one trace event. `view` is the state immediately after the event.
    ///
    /// # Errors
    /// Returns a violation if the invariant does not hold.
    fn observe(&mut self, happening: &Happening<'_>, view: &View) -> Result<(), Violation> {
        let _ = (happening, view);
        Ok(())
    }

    /// Returns whether the check needs routine events before this time.
    ///
    /// Routine events report that a member came up, that a datagram was sent or delivered, or that an input
    /// was handled. [`Sim::run_for`](crate::Sim::run_for) skips these events if no check needs them. Skipping
    /// saves about a tenth of the time of a large run.
    fn needs_routine(&self, until: Time) -> bool {
        let _ = until;
        true
    }

    /// Checks the final state of the run.
    ///
    /// # Errors
    /// Returns a violation if something that the check requires has not happened by the end of the run.
    fn conclude(&mut self, view: &View) -> Result<(), Violation> {
        let _ = view;
        Ok(())
    }
}

impl<View: ?Sized, C: Check<View> + ?Sized> Check<View> for Box<C> {
    fn observe(&mut self, happening: &Happening<'_>, view: &View) -> Result<(), Violation> {
        (**self).observe(happening, view)
    }

    fn needs_routine(&self, until: Time) -> bool {
        (**self).needs_routine(until)
    }

    fn conclude(&mut self, view: &View) -> Result<(), Violation> {
        (**self).conclude(view)
    }
}

/// Describes a violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The id of the check, such as `CM3`.
    pub check: &'static str,
    /// The global simulation time of the violation.
    pub at: Time,
    /// The process that the violation concerns; `None` if it concerns the whole cluster.
    pub node: Option<Index>,
    /// The reason, in one sentence.
    pub text: String,
}

impl Violation {
    /// Creates a violation that concerns the whole cluster.
    #[must_use]
    pub fn new(check: &'static str, at: Time, text: impl Into<String>) -> Self {
        Self { check, at, node: None, text: text.into() }
    }

    /// Sets the process that the violation concerns.
    #[must_use]
    pub fn at_node(self, node: Index) -> Self {
        Self { node: Some(node), ..self }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.check, self.at)?;
        if let Some(node) = self.node {
            write!(f, ", {node}")?;
        }
        write!(f, ": {}", self.text)
    }
}

impl Error for Violation {}
