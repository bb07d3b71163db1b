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
    watchers: BTreeMap<Index, (Cursor, Values)>,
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
                let watcher = self.watchers.remove(&node);
                let update = watcher.and_then(|(since, known)| Some((store.changes("", since).ok()?, known)));
                let (changes, mut known) = update.unwrap_or_else(|| (Vec::new(), all_values(&store)));

                for Change { owner, key, value } in changes {
                    let map_key = (owner, key.into_owned());
                    match value {
                        Some(value) => _ = known.insert(map_key, value.bytes.into_owned()),
                        None => _ = known.remove(&map_key),
                    }
                }
                self.watchers.insert(node, (store.cursor(), known));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Skip stopped nodes, because their values expire without a notice.
        for (node, (_, known)) in self.watchers.iter().filter(|(node, _)| cx.nodes.is_member(**node)) {
            let Some(node_state) = cx.node(*node) else { continue };
            cx.count_evaluation();

            let shown = all_values(&node_state.store());
            let missed = shown.iter().find(|(key, value)| known.get(key) != Some(value));
            let missed = missed.or_else(|| known.iter().find(|(key, _)| !shown.contains_key(key)));
            if let Some(((owner, key), _)) = missed {
                return cx.fail(*node, format!("no change notice for {key} of {owner}"));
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
