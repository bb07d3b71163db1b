//! CK6: a KV watcher eventually matches the node, or is notified that it must read everything again (rule
//! D8).

use std::collections::BTreeMap;

use bruit_core::Notice;
use bruit_core::kv::{Change, Cursor, Keys};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

type Values = BTreeMap<String, Vec<u8>>;

/// Checks that KV watchers miss no change (CK6). The check runs a watcher at every process. At the end, the
/// watcher's values must equal the node's values.
#[derive(Clone, Debug, Default)]
pub(crate) struct KvWatched {
    watchers: BTreeMap<Index, (Cursor, Values)>,
}

fn all_values(kv: Keys<'_>) -> Values {
    kv.list("").map(|entry| (entry.key.into_owned(), entry.bytes.into_owned())).collect()
}

impl Check<CheckContext<'_>> for KvWatched {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.watchers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::KvChanged } => {
                let Some(kv) = cx.node(node).map(bruit_core::Node::kv) else { return Ok(()) };

                let known = self.watchers.remove(&node);
                let known = known.and_then(|(since, mut known)| {
                    for Change { key, value } in kv.changes("", since).ok()? {
                        match value {
                            Some(value) => _ = known.insert(key.into_owned(), value.bytes.into_owned()),
                            None => _ = known.remove(&*key),
                        }
                    }
                    Some(known)
                });

                self.watchers.insert(node, (kv.cursor(), known.unwrap_or_else(|| all_values(kv))));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Skip stopped nodes, because their values expire without a notice.
        for (node, (_, known)) in self.watchers.iter().filter(|(node, _)| cx.nodes.is_member(**node)) {
            let Some(kv) = cx.node(*node).map(bruit_core::Node::kv) else { continue };
            cx.count_evaluation();

            let shown = all_values(kv);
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
    use bruit_core::Notice;

    use crate::checks::fixture::{Fixture, kv_put};

    #[test]
    fn kv_change_without_a_notice_is_detected() {
        let mut history = Fixture::new(1, "CK6");
        for key in ["k", "l"] {
            history.executes(0, kv_put(key)).notices(0, &Notice::KvChanged).ends().assert_passes();
        }
        history.executes(0, kv_put("m")).ends().assert_violation("no change notice for m");
    }
}
