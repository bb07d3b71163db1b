//! The applications at the end of a run that fails, and the writes that they have passed over.

use core::cell::RefCell;
use std::rc::Rc;

use bruit_core::Time;

use super::{App, Hosted};
use crate::base::Index;
use crate::checks::timeline::Line;
use crate::explain::Keys;
use crate::kernel::{Check, Cluster, Happening, Violation};

/// The applications as they were last seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ends(Rc<RefCell<(Keys, Vec<End>)>>);

#[derive(Debug, Default)]
struct End {
    /// The application as it prints itself; empty before its start.
    app: String,
    /// The last time at which it changed together with the keys of its member.
    followed: Option<Time>,
    /// The first change of the keys since then, in a sentence.
    passed_over: Option<String>,
}

impl Ends {
    /// The name of each process, and its application.
    pub(super) fn apps(&self) -> Vec<(String, String)> {
        let ends = &self.0.borrow().1;
        (0..).zip(ends).map(|(node, end)| (Index(node).to_string(), end.app.clone())).collect()
    }

    /// A line for each application that changes with some writes to the keys and not with a later one, as a stale cache does.
    pub(super) fn stale(&self, at: Time) -> Vec<Line> {
        let ends = &self.0.borrow().1;
        let line = |(node, end): (u32, &End)| {
            Some(Line { at, node: Some(Index(node)), kind: "view", text: end.passed_over.clone()? })
        };
        (0..).zip(ends).filter_map(line).collect()
    }
}

impl End {
    /// Notes the application after an input, and how the keys of its member have changed by it.
    fn note(&mut self, app: String, change: Option<String>, now: Time) {
        match (change, self.followed) {
            (Some(_), _) if app != self.app => (self.followed, self.passed_over) = (Some(now), None),
            (Some(change), Some(followed)) if self.passed_over.is_none() => {
                self.passed_over = Some(format!(
                    "{change} at {now}, but its application did not react; it last reacted to a KV \
                     change at {followed}"
                ));
            }
            _ => {}
        }
        self.app = app;
    }
}

impl<A: App> Check<Cluster<Hosted<A>>> for Ends {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Hosted<A>>) -> Result<(), Violation> {
        if let Happening::Handled { node } | Happening::Crashed { node } = *happening {
            let (keys, ends) = &mut *self.0.borrow_mut();
            ends.resize_with(cluster.len(), End::default);
            match cluster.app(node) {
                Some(app) => {
                    ends[node.get()].note(format!("{app:?}"), keys.changes(node, cluster), cluster.now())
                }
                None => {
                    keys.forget(node);
                    ends[node.get()] = End { app: "crashed".to_owned(), ..End::default() };
                }
            }
        }
        Ok(())
    }
}
