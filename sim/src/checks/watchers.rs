//! CK3 and CK6: a watcher of the member maps or of the KV store eventually matches the node, or is notified
//! that it must read everything again (rule D8).

use core::marker::PhantomData;
use std::collections::BTreeMap;

use bruit_core::kv::Cursor;
use bruit_core::sorted::SortedMap;
use bruit_core::{Node, Notice};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Values by a description of their key. Versions are omitted, because a restarted owner that writes the same
/// values causes no change (rule D4).
type Values = BTreeMap<String, Vec<u8>>;
/// New values in order, with `None` for a deleted key.
type Changes = Vec<(String, Option<Vec<u8>>)>;

/// The data that a watcher follows.
pub(crate) trait Table {
    const NOTICE: Notice<'static>;

    fn cursor(node: &Node) -> Cursor;
    fn values(node: &Node) -> Values;
    /// Returns `None` if the watcher must read everything again.
    fn changes(node: &Node, since: Cursor) -> Option<Changes>;
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MemberMaps;

impl Table for MemberMaps {
    const NOTICE: Notice<'static> = Notice::StoreChanged;

    fn cursor(node: &Node) -> Cursor {
        node.store().cursor()
    }

    fn values(node: &Node) -> Values {
        let store = node.store();
        let values = store.snapshot().into_iter().flat_map(|(owner, map)| {
            map.into_iter().map(move |(key, value)| (format!("{key} of {owner}"), value.bytes.into_owned()))
        });
        values.collect()
    }

    fn changes(node: &Node, since: Cursor) -> Option<Changes> {
        let store = node.store();
        let changes = store.changes("", since).ok()?.into_iter().map(|change| {
            (
                format!("{} of {}", change.key, change.owner),
                change.value.map(|value| value.bytes.into_owned()),
            )
        });
        Some(changes.collect())
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct KvStore;

impl Table for KvStore {
    const NOTICE: Notice<'static> = Notice::KvChanged;

    fn cursor(node: &Node) -> Cursor {
        node.kv().cursor()
    }

    fn values(node: &Node) -> Values {
        node.kv().list("").map(|entry| (entry.key.into_owned(), entry.bytes.into_owned())).collect()
    }

    fn changes(node: &Node, since: Cursor) -> Option<Changes> {
        let changes = node.kv().changes("", since).ok()?.into_iter();
        Some(
            changes
                .map(|change| (change.key.into_owned(), change.value.map(|value| value.bytes.into_owned())))
                .collect(),
        )
    }
}

/// Checks that watchers miss no change. The check runs a watcher at every process. At the end, the watcher's
/// values must equal the node's values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched<T> {
    watchers: SortedMap<Index, (Cursor, Values)>,
    table: PhantomData<T>,
}

impl<T: Table> Check<CheckContext<'_>> for Watched<T> {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.watchers.remove(&node);
            }
            Happening::Notice { node, notice } if *notice == T::NOTICE => {
                let Some(state) = cx.node(node) else { return Ok(()) };
                let watcher = self.watchers.remove(&node);
                let update = watcher.and_then(|(since, known)| Some((T::changes(state, since)?, known)));
                let (changes, mut known) = update.unwrap_or_else(|| (Vec::new(), T::values(state)));

                for (key, value) in changes {
                    match value {
                        Some(value) => _ = known.insert(key, value),
                        None => _ = known.remove(&key),
                    }
                }
                self.watchers.insert(node, (T::cursor(state), known));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Skip stopped nodes, because their values expire without a notice.
        for (node, (_, known)) in self.watchers.iter().filter(|(node, _)| cx.nodes.is_member(**node)) {
            let Some(shown) = cx.node(*node).map(T::values) else { continue };
            cx.count_evaluation();

            let missed = shown.iter().find(|(key, value)| known.get(*key) != Some(value));
            let missed = missed.or_else(|| known.iter().find(|(key, _)| !shown.contains_key(*key)));
            if let Some((key, _)) = missed {
                return cx.fail(*node, format!("no change notice for {key}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Command, Notice, Write};

    use crate::checks::tests::fixture::{Fixture, kv_put};

    #[test]
    fn change_without_a_notice_is_detected() {
        let map_put = |key: &str| Command::Write(vec![Write::put(key, "v")]);
        let mut maps = Fixture::new(1, "CK3");
        let mut kv = Fixture::new(1, "CK6");
        for key in ["k", "l"] {
            maps.executes(0, map_put(key)).notices(0, &Notice::StoreChanged).ends().assert_passes();
            kv.executes(0, kv_put(key)).notices(0, &Notice::KvChanged).ends().assert_passes();
        }

        maps.executes(0, map_put("m")).ends().assert_violation("no change notice for m of");
        kv.executes(0, kv_put("m")).ends().assert_violation("no change notice for m");
    }
}
