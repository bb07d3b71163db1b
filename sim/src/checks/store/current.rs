//! CK9: the current map of a member was published by the process that the view shows (rule D17).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{NodeId, Notice};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CK9: records which process uses each epoch, and checks a member's map whenever a view of that member changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentMaps {
    /// The boot numbers of the processes that have used each epoch of each member.
    boots: BTreeMap<(NodeId, u64), BTreeSet<u64>>,
}

impl CurrentMaps {
    fn judge(&self, reader: Index, owner: NodeId, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node) = scene.node(reader).filter(|node| node.id() != owner) else { return Ok(()) };
        let (Some(member), Some(value)) = (node.member(owner), node.store().current(owner, "").next()) else {
            return Ok(());
        };
        scene.judges();
        let is_of_other =
            |epoch| self.boots.get(&(owner, epoch)).is_some_and(|boots| !boots.contains(&member.boot));
        // A verdict can bring the epoch of a new process before its record brings the boot number.
        if is_of_other(value.version.epoch) || is_of_other(member.incarnation.epoch) {
            return Err(scene.violation(reader, format!("shows {owner} with the map of a different process")));
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for CurrentMaps {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Notice { node, notice } = *happening else { return Ok(()) };
        if let (Notice::Member { .. } | Notice::Reincarnated { .. }, Some(inside)) =
            (notice, scene.node(node))
        {
            self.boots.entry((inside.id(), inside.incarnation().epoch)).or_default().insert(inside.boot());
        }
        if let Notice::Member { member, .. } = notice { self.judge(node, member.id, scene) } else { Ok(()) }
    }
}
