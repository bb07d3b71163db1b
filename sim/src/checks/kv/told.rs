//! CK6: a KV watcher eventually matches the node, or is notified that it must read everything again (rule
//! D8).

use std::collections::BTreeMap;

use bruit_core::Notice;
use bruit_core::kv::{Change, Cursor, Keys};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

type Known = BTreeMap<String, Vec<u8>>;

/// CK6: follows the changes at every process, and compares at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct KvWatched {
    watchers: BTreeMap<Index, (Cursor, Known)>,
}

fn all(kv: Keys<'_>) -> Known {
    kv.list("").map(|entry| (entry.key.into_owned(), entry.bytes.into_owned())).collect()
}

impl Check<CheckContext<'_>> for KvWatched {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.watchers.remove(&node);
            }
            Happening::Notice { node, notice: Notice::KvChanged } => {
                let Some(kv) = scene.node(node).map(bruit_core::Node::kv) else { return Ok(()) };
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
                self.watchers.insert(node, (kv.cursor(), known.unwrap_or_else(|| all(kv))));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        // A node that has stopped tells nothing any more, and values end there as well.
        for (node, (_, known)) in self.watchers.iter().filter(|(node, _)| scene.nodes.is_member(**node)) {
            let Some(kv) = scene.node(*node).map(bruit_core::Node::kv) else { continue };
            scene.judges();
            let shown = all(kv);
            let missed = shown.iter().find(|(key, value)| known.get(*key) != Some(value));
            let missed = missed.or_else(|| known.iter().find(|(key, _)| !shown.contains_key(*key)));
            if let Some((key, _)) = missed {
                return Err(scene.violation(*node, format!("no change notice for {key}")));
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
        let write = |key: &str| Event::Command(Command::Kv(vec![Write::put(key, "v")]));
        for is_told in [true, false] {
            let (mut history, mut inside) = (Fixture::new(1, "CK6"), node(1, 1, config()));
            inside.handle(write("k"), Time::ZERO);
            history.becomes(0, inside.clone()).notices(0, &Notice::KvChanged);
            inside.handle(write("l"), Time::ZERO);
            history.becomes(0, inside);
            if is_told {
                history.notices(0, &Notice::KvChanged).ends().is_silent();
            } else {
                history.ends().fires("no change notice for l");
            }
        }
    }
}
