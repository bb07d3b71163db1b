//! Tests of restored slots that contain numbers at the end of their valid range (rule A3).

use alloc::vec;
use alloc::vec::Vec;

use crate::api::boot::Boot;
use crate::api::config::Config;
use crate::api::error::ConfigError;
use crate::base::id::{Incarnation, NodeId, Slot, virtual_addr};
use crate::base::time::Time;
use crate::node::Node;
use crate::wire::{KvChanges, KvItem, KvPurpose, KvState, KvWriter, Part, Put as _, SegmentWriter};

/// Returns the slot that `Node::new` refuses, if any.
fn refused(restored: Vec<(Slot, Vec<u8>)>) -> Option<Slot> {
    let boot = Boot::new(NodeId(1), "one", virtual_addr(1), 7, [7; 32]).with_slots(restored);
    let error = Node::new(boot, Config::local("test"), Time::ZERO).err()?;
    let ConfigError::Restored { slot } = error else { panic!("the boot is valid, but: {error}") };
    Some(slot)
}

fn kv_table(stamp: u64) -> Vec<u8> {
    let mut writer = KvWriter::new(KvPurpose::Fresh);
    writer.push(&KvItem { stamp, key: "k", state: KvState::Value(b"v") });
    writer.finish()
}

#[test]
fn restored_ballot_near_overflow_is_refused() {
    let ballot = |round: u64| vec![(Slot::Ballot, round.to_le_bytes().to_vec())];
    assert_eq!(refused(ballot(u64::MAX)), Some(Slot::Ballot));
    assert_eq!(refused(ballot(Incarnation::EPOCH_END + (1 << 60))), None, "rounds start above the epoch");
}

#[test]
fn out_of_range_broadcast_sequence_number_on_disk_is_refused() {
    let seen = |top: u64, missing: &[u64]| {
        let mut bytes = vec![2];
        bytes.put_u64s([2, 5, top]);
        bytes.put_u16(u16::try_from(missing.len()).expect("few ranges"));
        for seq in missing {
            bytes.put_u64s([*seq, *seq]);
        }
        vec![(Slot::SeenSet, bytes)]
    };

    assert_eq!(refused(seen(1 << 63, &[])), Some(Slot::SeenSet));
    assert_eq!(refused(seen(u64::MAX, &[u64::MAX])), Some(Slot::SeenSet));
    assert_eq!(refused(seen((1 << 63) - 1, &[9])), None);
}

#[test]
fn restored_map_with_out_of_range_timestamp_is_refused() {
    let map = |stamp| {
        let mut writer = SegmentWriter::new(0);
        writer.push(&Part { version: 1, stamp, key: "k", value: Some(b"v"), life: None });
        vec![(Slot::Map, writer.finish(0, 1, 1))]
    };

    assert_eq!(refused(map(u64::MAX)), Some(Slot::Map));
    assert_eq!(refused(map(1 << 62)), Some(Slot::Map));
    assert_eq!(refused(map((1 << 62) - 1)), None);
}

#[test]
fn restored_kv_slot_with_out_of_range_timestamp_is_refused() {
    let last = (1 << 62) - 1;
    assert_eq!(refused(vec![(Slot::Kv, kv_table(last + 1))]), Some(Slot::Kv));
    assert_eq!(refused(vec![(Slot::Kv, kv_table(last))]), None);

    for slot in [Slot::KvRecent, Slot::KvLatest] {
        let with_changes = |stamp| {
            let table = KvChanges::hash_of(&kv_table(1)).to_le_bytes();
            vec![(Slot::Kv, kv_table(1)), (slot, [&[1], &table[..], &kv_table(stamp)].concat())]
        };
        assert_eq!(refused(with_changes(last + 1)), Some(slot));
        assert_eq!(refused(with_changes(last)), None);
    }
}
