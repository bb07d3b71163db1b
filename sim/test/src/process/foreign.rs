//! The disk of a host that was a member of another cluster with the same name.

use core::time::Duration;

use bruit_core::quorum::{Roster, RosterChange, Rule, Seat};
use bruit_core::{
    Boot, Command, Config, Event, Generations, MemorySlots, Node, NodeId, Slot, SlotWrite, Time, Write,
    virtual_addr,
};

/// The number of roster changes in the foreign cluster that the disk comes from. It is high, so that the
/// cluster under test never reaches the same roster version.
const ROSTER_CHANGES: u64 = 40;

/// The value of the keys on the disk.
const VALUE: &str = "of another cluster";

/// A voter in every roster of the foreign cluster.
const VOTER: &str = "former-1";

/// Returns whether a roster belongs to the foreign cluster.
#[doc(hidden)]
pub fn is_roster(roster: &Roster) -> bool {
    roster.nodes.values().any(|seat| seat.name == VOTER)
}

/// Builds the disk that member `id` would have in another cluster. It contains a member map, a KV key, and a
/// roster with a high version and unknown voters. `seed` also determines whether the roster is closed, and
/// whether the member's domain is inactive.
#[doc(hidden)]
pub fn disk(id: NodeId, seed: [u8; 32]) -> Vec<(Slot, Vec<u8>)> {
    let mut config = Config::lan("another");
    config.store.persist_after = Duration::from_millis(1);
    let boot = Boot::new(id, id.to_string(), virtual_addr(1), 1, seed);
    let mut node = Node::new(boot, config, Time::ZERO).expect("the configuration is valid");
    let mut disk = MemorySlots::default();

    drive(&mut node, Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO, &mut disk);
    let write = |key| vec![Write::put(key, VALUE)];
    for command in [Command::Write(write("k0")), Command::Kv(write("c0"))] {
        drive(&mut node, Event::Command(command), Time::ZERO, &mut disk);
    }
    drive(&mut node, Event::Tick, Time::from_secs(1), &mut disk);

    for change in 1..=ROSTER_CHANGES {
        let mut roster = Roster::of_voters([VOTER, "former-2", &format!("former-{}", 2 + change)]);
        roster.nodes.insert(id, Seat::voter(id.to_string()).domain("former"));
        roster.closed = seed[0] & 1 == 1;
        if seed[0] & 2 == 2 && change == ROSTER_CHANGES {
            roster.rule = Rule::ActiveDomains;
            roster.inactive.insert("former".into());
        }
        let replace = Command::ChangeRoster(RosterChange::Replace(roster));
        drive(&mut node, Event::Command(replace), Time::from_secs(1), &mut disk);
    }

    // Remove the other cluster's name from the disk, or the node would refuse to start.
    if let Some(slot) = disk.slots.get_mut(&Slot::Generations) {
        let generations = Generations::read(slot).expect("the node has written the slot");
        *slot = Generations { cluster: String::new(), ..generations }.bytes();
    }

    // Omit the epoch, which has no meaning in this cluster.
    disk.slots.into_iter().filter(|(slot, _)| *slot != Slot::Epoch).collect()
}

/// Passes an event to the node, and completes its disk writes immediately.
fn drive(node: &mut Node, event: Event<'_>, now: Time, disk: &mut MemorySlots) {
    for action in node.handle(event, now) {
        if let Some(write @ SlotWrite { slot, serial, .. }) = SlotWrite::of(&action) {
            disk.write(write);
            drive(node, Event::Stored { slot, serial }, now, disk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_from_another_cluster_contains_the_state_of_that_cluster() {
        for seed in 0..4 {
            let slots: Vec<Slot> = disk(NodeId(7), [seed; 32]).into_iter().map(|(slot, _)| slot).collect();
            assert!(
                [Slot::Map, Slot::Kv, Slot::Roster, Slot::Generations]
                    .iter()
                    .all(|slot| slots.contains(slot)),
                "{slots:?}"
            );
        }
    }
}
