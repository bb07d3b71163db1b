//! The order in which queued updates are sent.

use crate::membership::swim::table::*;

const CLAIM: Claim = Claim::new(Incarnation::first(1), MemberState::Alive);

fn table() -> Table {
    let mut table = Table::new(NodeId(9));
    for id in 1..=3 {
        table.insert(NodeId(id), CLAIM, 0);
    }
    table
}

fn packed(table: &mut Table, capacity: usize, limit: u32) -> Vec<u64> {
    let mut ids = Vec::new();
    table.pack(limit, |entry, _, _| {
        if ids.len() == capacity {
            return PackResult::TooLong;
        }
        ids.push(entry.id().0);
        PackResult::Packed
    });
    ids
}

#[test]
fn updates_with_the_fewest_transmissions_are_sent_first() {
    let mut updates = table();
    for id in 1..=3 {
        updates.enqueue(NodeId(id), Update::Record);
    }

    assert_eq!(packed(&mut updates, 2, 2), [3, 2]);
    assert_eq!(packed(&mut updates, 2, 2), [1, 3]);
    assert_eq!(packed(&mut updates, 9, 2), [1, 2]);
    assert!(!updates.has_updates());
}

#[test]
fn newer_update_replaces_older_update_of_same_member() {
    let mut updates = table();
    updates.enqueue(NodeId(1), Update::Record);
    updates.enqueue(NodeId(2), Update::Record);
    assert_eq!(packed(&mut updates, 9, 3), [2, 1]);
    updates.enqueue(NodeId(1), Update::Record);
    assert_eq!(packed(&mut updates, 9, 3), [1, 2], "once, and as new");
}

#[test]
fn queued_record_is_not_replaced_by_a_state_change() {
    let mut updates = table();
    let packed = |updates: &mut Table| {
        let mut all = Vec::new();
        updates.pack(9, |entry, update, _| {
            all.push((entry.id().0, update));
            PackResult::Packed
        });
        all
    };

    updates.enqueue(NodeId(1), Update::Record);
    updates.enqueue(NodeId(1), Update::Verdict);
    updates.enqueue(NodeId(2), Update::Verdict);
    assert_eq!(packed(&mut updates), [(2, Update::Verdict), (1, Update::Record)]);

    updates.enqueue(NodeId(2), Update::Record);
    assert_eq!(packed(&mut updates), [(2, Update::Record), (1, Update::Record)]);
}

// Rule B2.
#[test]
fn state_change_does_not_reset_the_transmission_count_of_a_record() {
    let mut updates = table();
    let mut sent = Vec::new();
    let mut pack = |updates: &mut Table| {
        updates.pack(3, |_, update, _| {
            sent.push(update);
            PackResult::Packed
        });
    };

    updates.enqueue(NodeId(1), Update::Record);
    pack(&mut updates);
    pack(&mut updates);
    updates.enqueue(NodeId(1), Update::Verdict);
    for _ in 0..9 {
        pack(&mut updates);
    }

    assert_eq!(sent, [[Update::Record; 3].as_slice(), &[Update::Verdict; 2]].concat());
}

#[test]
fn update_skipped_for_one_receiver_stays_queued() {
    let mut updates = table();
    updates.enqueue(NodeId(1), Update::Record);
    updates.pack(3, |_, _, _| PackResult::NotNeeded);
    assert_eq!(packed(&mut updates, 9, 1), [1]);
    assert_eq!(packed(&mut updates, 9, 1), [0; 0]);
}

// Rule G6.
#[test]
fn record_backlog_is_dropped_after_four_matching_root_hashes() {
    let queued_after = |records: u64, root_hash_matches: u32| {
        let mut updates = Table::new(NodeId(3));
        for id in 1..=records {
            updates.insert(NodeId(id), CLAIM, 0);
        }
        updates.set_verdict(NodeId(2), Claim::new(CLAIM.incarnation, MemberState::Suspect), 0);
        for id in 2..=records {
            updates.enqueue(NodeId(id), Update::Record);
        }

        for _ in 0..3 {
            updates.note_root_hash_match();
        }
        updates.enqueue(NodeId(1), Update::Verdict);
        for _ in 0..root_hash_matches {
            updates.note_root_hash_match();
        }
        packed(&mut updates, 999, 1)
    };

    assert_eq!(queued_after(65, 4), [1, 3, 2], "a verdict, the local record and a suspect stay");
    assert_eq!(queued_after(65, 3).len(), 65, "an update resets the count");
    assert_eq!(queued_after(64, 9).len(), 64, "no backlog");
}

#[test]
fn no_update_is_sent_more_often_than_the_retransmit_limit() {
    let mut updates = table();
    updates.enqueue(NodeId(1), Update::Record);
    let sent: usize = (0..200).map(|_| packed(&mut updates, 9, 200).len()).sum();
    assert_eq!(sent, usize::from(crate::base::limits::RETRANSMIT_MAX));
    assert!(!updates.has_updates());
}
