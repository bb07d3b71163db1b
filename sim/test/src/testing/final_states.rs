//! Records each application's final state in a failing run, and the KV changes that it ignored.

use core::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bruit_core::Time;

use crate::base::{Index, panics};
use crate::explain::{KeyChange, Keys};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Untyped;
use crate::timeline::Line;

/// The latest state of each application. Clones share the recording.
#[derive(Clone, Debug, Default)]
pub(crate) struct FinalStates(Rc<RefCell<(Keys, Vec<AppState>)>>);

#[derive(Debug, Default)]
struct AppState {
    /// The application's `Debug` text, which is empty before the start.
    app: String,
    /// When the application last changed its own state in reaction to each KV key.
    reacted_at: BTreeMap<String, Time>,
    /// A change of one of those keys, after which the application's state has never changed.
    ignored_change: Option<String>,
}

impl FinalStates {
    /// Returns the name and the application state of each process.
    pub(super) fn apps(&self, cluster: &Cluster<Untyped>) -> Vec<(String, String)> {
        let describe = |(node, state): (Index, &AppState)| {
            // An application that holds the shared state changes without an input. After a panic, however,
            // its `Debug` may panic too.
            let current = cluster.any_process(node).and_then(|app| panics::catch(|| format!("{app:?}")).ok());
            (node.to_string(), current.unwrap_or_else(|| state.app.clone()))
        };
        cluster.indices().zip(&self.0.borrow().1).map(describe).collect()
    }

    /// Returns a line for each application that reacted to a KV key but ignored its later change. This
    /// pattern suggests a stale cache.
    pub(super) fn stale(&self, at: Time) -> Vec<Line> {
        let final_states = &self.0.borrow().1;
        let line = |(node, state): (u32, &AppState)| {
            Some(Line { at, node: Some(Index(node)), kind: "view", text: state.ignored_change.clone()? })
        };
        (0..).zip(final_states).filter_map(line).collect()
    }
}

impl AppState {
    /// Records the application's state after an input, and the KV keys that the input changed.
    fn record(&mut self, app: String, changes: Vec<KeyChange>, now: Time) {
        if app != self.app {
            // Of several keys that arrive together, any one may have caused the reaction.
            if let [change] = &changes[..] {
                self.reacted_at.insert(change.key.clone(), now);
            }
            self.ignored_change = None;
            self.app = app;
            return;
        }

        let describe = |change: KeyChange| {
            let reacted_at = self.reacted_at.get(&change.key)?;
            Some(format!(
                "has {} at {now}, but its application did not react; it last reacted to that key at {reacted_at}",
                change.text
            ))
        };
        if self.ignored_change.is_none() {
            self.ignored_change = changes.into_iter().find_map(describe);
        }
    }
}

impl Check<Cluster<Untyped>> for FinalStates {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        if let Happening::Handled { node } | Happening::Crashed { node } = *happening {
            let (keys, final_states) = &mut *self.0.borrow_mut();
            final_states.resize_with(cluster.len(), AppState::default);

            match cluster.any_process(node) {
                Some(app) => final_states[node.get()].record(
                    format!("{app:?}"),
                    keys.changes(node, cluster),
                    cluster.now(),
                ),
                None => {
                    keys.forget(node);
                    final_states[node.get()] = AppState { app: "crashed".to_owned(), ..AppState::default() };
                }
            }
        }
        Ok(())
    }
}
