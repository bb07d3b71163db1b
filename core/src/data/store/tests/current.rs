//! The map of a member's current process.

use super::*;

/// The keys that node 1 reads in the current map of node 2.
fn current(lan: &Lan) -> Vec<String> {
    lan.nodes[&1].store().current(NodeId(2), "").map(|value| value.key.into_owned()).collect()
}

/// Two nodes, after node 2 has written `ready` and stored it.
fn ready() -> Lan {
    let mut lan = lan(2);
    lan.put(2, "ready", "yes");
    lan.run(2_000);
    assert_eq!(current(&lan), ["ready"]);
    lan
}

fn saved_map(lan: &Lan) -> (Slot, Vec<u8>) {
    let saved = lan.stored.iter().rfind(|(id, slot, ..)| (*id, *slot) == (2, Slot::Map));
    (Slot::Map, saved.expect("the map was stored").3.clone())
}

// Rule D17.
#[test]
fn map_of_a_restarted_member_is_outdated_until_the_member_writes() {
    let mut lan = ready();
    lan.start(boot(2, 1 << 40), &config());
    lan.run(3_000);
    assert_eq!(lan.nodes[&1].member(NodeId(2)).map(|member| member.boot), Some(lan.nodes[&2].boot()));
    assert_eq!((lan.text(1, 2, "ready"), current(&lan)), (some("yes"), Vec::new()));
    lan.put(2, "starting", "yes");
    lan.run(10);
    assert_eq!(current(&lan), ["starting"]);
}

// Rule D17.
#[test]
fn map_makes_its_reader_request_the_missing_record_of_a_restarted_owner() {
    let mut lan = lan(3);

    // Member 1 learns only the new epoch, from the restarted member's headers.
    lan.dropped_from.extend([(2, Kind::Alive), (3, Kind::Alive)]);
    lan.start_with_seeds(2, boot(2, 1 << 40), &config(), &[3]);
    lan.run(400);
    lan.put(2, "starting", "yes");
    lan.dropped_from.clear();

    lan.run(10);
    assert_eq!(current(&lan), ["starting"]);
}

// Rule D17.
#[test]
fn restored_value_is_current_only_once_the_new_process_has_written_it() {
    let mut lan = ready();
    lan.dropped_kinds = std::vec![Kind::Publish];
    lan.start(boot(2, 1 << 40).with_slots([saved_map(&lan)]), &config());
    lan.run(1_000);
    assert_eq!(current(&lan), [""; 0]);

    let cursor = lan.nodes[&1].store().cursor();
    lan.dropped_kinds.clear();
    lan.notices.clear();
    lan.run(10_000);
    assert_eq!((current(&lan), lan.nodes[&1].store().cursor()), (std::vec![], cursor));
    let restored = lan.nodes[&1].store().get(NodeId(2), "ready").expect("`get` keeps it").bytes.to_vec();
    assert_eq!(lan.nodes[&2].store().current(NodeId(2), "").count(), 0);

    lan.notices.clear();
    lan.command(2, Command::WriteIfChanged(std::vec![Write::put("ready", restored)]));
    lan.run(1_000);
    assert_eq!(current(&lan), ["ready"]);
    assert!(lan.notices.contains(&(1, Notice::StoreChanged)));
}

// Rule D17.
#[test]
fn map_stays_current_when_its_owner_changes_epoch_without_restarting() {
    let mut lan = ready();
    lan.dropped_kinds = std::vec![Kind::Publish];

    // A forged version of its own map makes node 2 move to a new epoch.
    let node = &lan.nodes[&1];
    let epoch = lan.nodes[&2].incarnation().epoch;
    let sender = NodeId(1);
    let receiver = NodeId(2);
    let sequence = 1 << 40;
    let incarnation = node.incarnation();
    let boot = node.boot();
    let header = Header { cluster: cluster_tag("test"), sender, incarnation, boot, receiver, sequence };
    let mut map_version = Vec::new();
    let mut message = Vec::new();
    crate::wire::MapVersion { owner: receiver, epoch, version: 99, sum: 0 }.put(&mut map_version);
    Message::from(crate::wire::Frontiers::of(&map_version)).encode(&mut message);
    lan.event(2, Event::Datagram { from: addr(1), bytes: &compose(&header, &message) });

    for _ in 0..1_000 {
        lan.run(1);
        assert_eq!(current(&lan), ["ready"]);
    }

    let node = &lan.nodes[&1];
    assert!(node.member(NodeId(2)).is_some_and(|member| member.incarnation.epoch > epoch));
    assert_eq!(node.store().version(NodeId(2)).map(|version| version.epoch), Some(epoch));
}

#[test]
fn revision_of_a_replica_changes_when_a_value_expires() {
    let mut lan = ready();
    lan.write(2, [Write::put("busy", "yes").ttl(Duration::from_millis(100))]);
    lan.run(10);
    lan.nodes.remove(&2);
    let revision = |lan: &Lan| lan.nodes[&1].store().current_revision(NodeId(2));
    let before = revision(&lan);
    lan.run(50);
    assert_eq!(revision(&lan), before);
    lan.run(50);
    assert!(revision(&lan) != before && current(&lan) == ["ready"]);
}
