//! CK3: a watcher of the member maps eventually matches the node, or is notified that it must read everything
//! again (rule D8).

use std::collections::BTreeMap;

use bruit_core::store::{Change, Cursor, Maps};
use bruit_core::{NodeId, Notice};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Values by owner and key. Versions are omitted, because a restarted owner that writes the same values
/// causes no change (rule D4).
type Values = BTreeMap<(NodeId, String), Vec<u8>>;

/// Checks that map watchers miss no change (CK3). The check runs a watcher at every process. At the end, the
/// watcher's values must equal the node's values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    watchers: BTreeMap<Index, Watcher>,
}

#[derive(Clone, Debug)]
struct Watcher {
    cursor: Cursor,
    known: Values,
}

/// Returns all values that a node shows, by owner and key.
fn all_values(store: &Maps<'_>) -> Values {
    let snapshot = store.snapshot().into_iter();
    let values = snapshot.flat_map(|(owner, map)| {
        map.into_iter().map(move |(key, value)| ((owner, key), value.bytes.into_owned()))
    });
    values.collect()
}

impl Check<CheckContext<'_>> for Watched {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.watchers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::StoreChanged } => {
                let Some(node_state) = cx.node(node) else { return Ok(()) };
                let store = node_state.store();
                let since = self.watchers.get(&node).map(|watcher| watcher.cursor);
                let changes = since.and_then(|since| store.changes("", since).ok());

                let new_watcher = || Watcher { cursor: store.cursor(), known: all_values(&store) };
                let watcher = self.watchers.entry(node).or_insert_with(new_watcher);
                watcher.cursor = store.cursor();
                let Some(changes) = changes else {
                    watcher.known = all_values(&store);
                    return Ok(());
                };

                for Change { owner, key, value } in changes {
                    let map_key = (owner, key.into_owned());
                    match value {
                        Some(value) => _ = watcher.known.insert(map_key, value.bytes.into_owned()),
                        None => _ = watcher.known.remove(&map_key),
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Skip stopped nodes, because their values expire without a notice.
        for (node, watcher) in self.watchers.iter().filter(|(node, _)| cx.nodes.is_member(**node)) {
            let Some(node_state) = cx.node(*node) else { continue };
            cx.count_evaluation();

            let shown = all_values(&node_state.store());
            if shown != watcher.known {
                let differs = shown.iter().find(|(map_key, value)| watcher.known.get(map_key) != Some(value));
                let missed = differs
                    .or_else(|| watcher.known.iter().find(|(map_key, _)| !shown.contains_key(map_key)));
                let ((owner, key), _) = missed.expect("unequal maps differ in some entry");
                let text = format!("no change notice for {key} of {owner}");
                return Err(cx.violation(*node, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Command, Notice, Write};

    use crate::checks::fixture::Fixture;

    #[test]
    fn map_change_without_a_notice_is_detected() {
        let write = |key: &str| Command::Write(vec![Write::put(key, "v")]);
        let mut history = Fixture::new(1, "CK3");
        for key in ["k", "l"] {
            history.executes(0, write(key)).notices(0, &Notice::StoreChanged).ends().assert_passes();
        }
        history.executes(0, write("m")).ends().assert_violation("no change notice for m");
    }
}
