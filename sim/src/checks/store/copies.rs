//! CK1: all copies of a map at one version are equal, and after the bound, members that can reach each other show the same values
//! for each other (rules D1 to D5).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{NodeId, Notice, Version};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// CK1: judged whenever a map changes, and once at the end, if nothing has changed for the agreement bound.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies {
    /// The fingerprint of each version of each map, and the process that has shown it first.
    known: BTreeMap<(NodeId, Version), (u64, Index)>,
    /// The owners that have gone on from a snapshot, and the epoch of that. They write some of its versions twice, until they hear
    /// of it and take another epoch (rule D7).
    repeated: BTreeSet<(NodeId, u64)>,
}

/// The values of one owner as a reader shows them.
fn read(reader: Index, owner: NodeId, scene: &CheckContext<'_>) -> Vec<(String, Vec<u8>, Version)> {
    let Some(node) = scene.nodes.node(reader) else { return Vec::new() };
    let values = node.store().map(owner, "");
    values.map(|value| (value.key.into_owned(), value.bytes.into_owned(), value.version)).collect()
}

impl Check<CheckContext<'_>> for Copies {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Restarted { node, memory: Memory::Snapshot } = *happening {
            let epoch = scene.node(node).map(|inside| inside.incarnation().epoch);
            self.repeated.extend(epoch.map(|epoch| (scene.world.id(node), epoch)));
        }
        let Happening::Notice { node, notice: Notice::StoreChanged } = *happening else { return Ok(()) };
        let Some(inside) = scene.node(node) else { return Ok(()) };
        let store = inside.store();
        for owner in inside.members().map(|member| member.id) {
            // Two processes of one id may write the same version until they meet.
            let is_one = scene.world.processes(owner).len() == 1;
            let shown = store.version(owner).zip(store.fingerprint(owner)).filter(|_| is_one);
            let shown = shown.filter(|(version, _)| !self.repeated.contains(&(owner, version.epoch)));
            let Some((version, fingerprint)) = shown else { continue };
            scene.judges();
            let (known, first) = *self.known.entry((owner, version)).or_insert((fingerprint, node));
            if known != fingerprint {
                return Err(scene.violation(
                    node,
                    format!("its replica of {owner}'s map at {version} differs from that of {first}"),
                ));
            }
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let calm = scene.world.calm().is_some_and(|calm| calm + scene.bounds.agreement <= scene.at);
        let Some(sides) = scene.world.sides().filter(|_| calm) else { return Ok(()) };
        for side in sides {
            let members: Vec<Index> = side.into_iter().filter(|node| scene.nodes.is_member(*node)).collect();
            for owner in &members {
                let id = scene.world.id(*owner);
                let own = read(*owner, id, scene);
                for reader in members.iter().filter(|reader| scene.nodes.shown(**reader, id).is_some()) {
                    scene.judges();
                    let copy = read(*reader, id, scene);
                    if copy != own {
                        let differs = own.iter().find(|value| !copy.contains(value));
                        let differs = differs.or_else(|| copy.iter().find(|value| !own.contains(value)));
                        let (key, _, version) = differs.expect("the two differ");
                        let text = format!(
                            "{id} has {} keys, but this replica has {}: {key}@{version} differs",
                            own.len(),
                            copy.len()
                        );
                        return Err(scene.violation(*reader, text));
                    }
                }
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
    fn two_copies_that_differ_at_one_version_are_found() {
        let (mut history, mut inside) = (Fixture::new(2, "CK1"), node(1, 1, config()));
        inside.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);
        for (process, value) in [(0, "v"), (1, "v"), (1, "w")] {
            let mut copy = inside.clone();
            copy.handle(Event::Command(Command::Write(vec![Write::put("k", value)])), Time::ZERO);
            history.becomes(process, copy).notices(process, &Notice::StoreChanged);
            if value == "v" {
                history.is_silent();
            } else {
                history.fires("its replica of n1's map at");
            }
        }
    }

    #[test]
    fn a_copy_that_lacks_a_value_is_found() {
        let mut history = Fixture::new(2, "CK1");
        let bound = history.bounds().agreement;
        let mut inside = node(2, 1, config());
        history
            .acquainted()
            .becomes(0, node(1, 1, config()))
            .becomes(1, inside.clone())
            .after(bound)
            .ends()
            .is_silent();
        inside.handle(Event::Command(Command::Write(vec![Write::put("k", "v")])), Time::ZERO);
        history.becomes(1, inside).ends().fires("n2 has 1 keys, but this replica has 0");
    }
}
