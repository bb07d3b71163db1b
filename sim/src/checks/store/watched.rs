//! CK3: a watcher of the member maps eventually matches the node, or is notified that it must read everything
//! again (rule D8).

use std::collections::BTreeMap;

use bruit_core::store::{Change, Cursor, Maps};
use bruit_core::{NodeId, Notice};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Values by owner and key. A new process of an owner that writes the same values again changes nothing (rule D4).
type Known = BTreeMap<(NodeId, String), Vec<u8>>;

/// CK3: follows the changes at every process, and compares at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    watchers: BTreeMap<Index, Watcher>,
}

#[derive(Clone, Debug)]
struct Watcher {
    cursor: Cursor,
    known: Known,
}

/// All values that a node shows, by owner and key.
fn all(store: &Maps<'_>) -> Known {
    let snapshot = store.snapshot().into_iter();
    let values = snapshot.flat_map(|(owner, map)| {
        map.into_iter().map(move |(key, value)| ((owner, key), value.bytes.into_owned()))
    });
    values.collect()
}

impl Check<CheckContext<'_>> for Watched {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.watchers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::StoreChanged } => {
                let Some(inside) = scene.node(node) else { return Ok(()) };
                let store = inside.store();
                let since = self.watchers.get(&node).map(|watcher| watcher.cursor);
                let changes = since.and_then(|since| store.changes("", since).ok());
                let begin = || Watcher { cursor: store.cursor(), known: all(&store) };
                let watcher = self.watchers.entry(node).or_insert_with(begin);
                watcher.cursor = store.cursor();
                let Some(changes) = changes else {
                    watcher.known = all(&store);
                    return Ok(());
                };
                for Change { owner, key, value } in changes {
                    let place = (owner, key.into_owned());
                    match value {
                        Some(value) => _ = watcher.known.insert(place, value.bytes.into_owned()),
                        None => _ = watcher.known.remove(&place),
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        // A node that has stopped tells nothing any more, and values end there as well.
        for (node, watcher) in self.watchers.iter().filter(|(node, _)| scene.nodes.is_member(**node)) {
            let Some(inside) = scene.node(*node) else { continue };
            scene.judges();
            let shown = all(&inside.store());
            if shown != watcher.known {
                let differs = shown.iter().find(|(place, value)| watcher.known.get(place) != Some(value));
                let missed =
                    differs.or_else(|| watcher.known.iter().find(|(place, _)| !shown.contains_key(place)));
                let ((owner, key), _) = missed.expect("the two differ");
                let text = format!("no change notice for {key} of {owner}");
                return Err(scene.violation(*node, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Command, Event, Notice, Time, Write};

    use crate::checks::fixture::{Fixture, config, node};

    #[test]
    fn a_change_that_nobody_was_told_of_is_found() {
        let write = |key: &str| Event::Command(Command::Write(vec![Write::put(key, "v")]));
        for is_told in [true, false] {
            let (mut history, mut inside) = (Fixture::new(1, "CK3"), node(1, 1, config()));
            inside.handle(write("k"), Time::ZERO);
            history.becomes(0, inside.clone()).notices(0, &Notice::StoreChanged);
            inside.handle(write("l"), Time::ZERO);
            history.becomes(0, inside);
            if is_told {
                history.notices(0, &Notice::StoreChanged).ends().is_silent();
            } else {
                history.ends().fires("no change notice for l");
            }
        }
    }
}
