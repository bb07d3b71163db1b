//! CK1: all replicas of a member map at one version are equal. After the bound, connected members have the
//! same values for each other's maps (rules D1 to D5).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{NodeId, Notice, Version};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// Checks that member map replicas converge (CK1). The check runs whenever a map changes. It also runs at the
/// end, if the members have had time to converge.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies {
    /// The fingerprint of each version of each map, and the first process that had that version.
    known: SortedMap<(NodeId, Version), (u64, Index)>,
    /// The owners that resumed from a snapshot, with the snapshot's epoch. Such an owner reuses versions of
    /// that epoch until it detects the conflict and starts a new epoch (rule D7).
    resumed_epochs: SortedSet<(NodeId, u64)>,
}

/// Returns the values in a reader's replica of one member map.
fn read(reader: Index, owner: NodeId, cx: &CheckContext<'_>) -> Vec<(String, Vec<u8>, Version)> {
    let Some(node) = cx.nodes.node(reader) else { return Vec::new() };
    let values = node.store().map(owner, "");
    values.map(|value| (value.key.into_owned(), value.bytes.into_owned(), value.version)).collect()
}

impl Check<CheckContext<'_>> for Copies {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Restarted { node, memory: Memory::Snapshot } = *event {
            let epoch = cx.node(node).map(|node_state| node_state.incarnation().epoch);
            self.resumed_epochs.extend(epoch.map(|epoch| (cx.world.id(node), epoch)));
        }

        let Happening::Notice { node, notice: Notice::StoreChanged } = *event else { return Ok(()) };
        let Some(node_state) = cx.node(node) else { return Ok(()) };
        let store = node_state.store();
        for owner in node_state.members().map(|member| member.id) {
            let shown = store.version(owner).zip(store.fingerprint(owner));
            let Some((version, fingerprint)) = shown else { continue };

            let exemption = Exemption::DuplicateId
                .when(cx.world.processes(owner).len() > 1)
                .or(Exemption::ResumedSnapshot.when(self.resumed_epochs.contains(&(owner, version.epoch))));
            let (known, first) = *self.known.entry((owner, version)).or_insert((fingerprint, node));
            if cx.finds(known != fingerprint, exemption) {
                return cx.fail(
                    node,
                    format!("its replica of {owner}'s map at {version} differs from that of {first}"),
                );
            }
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for members in cx.settled_sides(cx.bounds.agreement) {
            for owner in &members {
                let id = cx.world.id(*owner);
                let original = read(*owner, id, cx);
                for reader in members.iter().filter(|reader| cx.nodes.shown(**reader, id).is_some()) {
                    cx.count_evaluation();
                    let replica = read(*reader, id, cx);
                    if replica != original {
                        let differs = original.iter().find(|value| !replica.contains(value));
                        let differs =
                            differs.or_else(|| replica.iter().find(|value| !original.contains(value)));
                        let (key, _, version) = differs.expect("unequal maps differ in some entry");
                        let text = format!(
                            "{id} has {} keys, but this replica has {}: {key}@{version} differs",
                            original.len(),
                            replica.len()
                        );
                        return cx.fail(*reader, text);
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

    use crate::checks::tests::fixture::{Fixture, config, node};

    #[test]
    fn replicas_with_equal_versions_but_different_values_are_detected() {
        let mut history = Fixture::new(2, "CK1");
        let mut node_state = node(1, 1, config());
        node_state.handle(Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO);

        for (process, value) in [(0, "v"), (1, "v"), (1, "w")] {
            let mut replica = node_state.clone();
            replica.handle(Event::Command(Command::Write(vec![Write::put("k", value)])), Time::ZERO);
            history.sets_node(process, replica).notices(process, &Notice::StoreChanged);
            if value == "v" {
                history.assert_passes();
            } else {
                history.assert_violation("its replica of n1's map at");
            }
        }
    }

    #[test]
    fn value_missing_from_a_replica_is_detected() {
        let mut history = Fixture::new(2, "CK1");
        history.all_members_up().settles().ends().assert_passes();
        history.executes(1, Command::Write(vec![Write::put("k", "v")]));
        history.ends().assert_violation("n2 has 1 keys, but this replica has 0");
    }
}
