mod queue;

use super::*;
use crate::base::id::Rank;
use crate::transport::reconcile::Fingerprints as _;
use crate::wire::{KeyRange, RecordBuffer, RecordFields};

const NOW: Time = Time::from_secs(100);

fn claim(epoch: u64, state: MemberState) -> Claim {
    Claim::new(Incarnation::first(epoch), state)
}

fn record(id: NodeId) -> Vec<u8> {
    record_of(id, 0, Incarnation::first(1))
}

fn record_of(id: NodeId, boot: u64, incarnation: Incarnation) -> Vec<u8> {
    let fields = RecordFields {
        rank: Rank { boot, ..Rank::default() },
        name: "two",
        ..RecordFields::new(id, incarnation, "10.0.0.2:7".parse().expect("an address"))
    };
    fields.encode()
}

#[test]
fn count_of_visible_members_is_correct_after_every_change() {
    let two = NodeId(2);
    let mut table = Table::new(NodeId(1));
    let shown = |table: &Table, count, after: &str| {
        table.check();
        assert_eq!(table.shown(), count, "{after}");
    };

    let mut rng = Rng::new([0; 32], crate::base::rng::Stream::Membership);
    table.insert(two, claim(1, MemberState::Alive), NOW.as_nanos());
    table.add_to_probe_order(two, &mut rng);
    shown(&table, 0, "without a record");
    table.set_content(two, Record::trusted(&record(two)), false);
    shown(&table, 1, "with its record");

    table.set_visibility(two, Visibility::Hidden);
    shown(&table, 0, "hidden");
    table.set_visibility(two, Visibility::Announced);
    shown(&table, 1, "announced");

    table.set_content(two, Record::trusted(&record(two)), true);
    shown(&table, 0, "foreign");

    table.set_content(two, Record::trusted(&record(two)), false);
    table.set_verdict(two, claim(1, MemberState::Down), NOW.as_nanos());
    shown(&table, 0, "down");
    table.retire_tombstone(two);
    shown(&table, 0, "a retired tombstone");
    assert_eq!(table.get(two).map(|entry| entry.visibility()), Some(Visibility::Admitted), "known before");
    table.expire_at(two, NOW);
    assert!(table.get(two).and_then(Entry::addr).is_some(), "its address is kept for healing");

    table.set_verdict(two, claim(2, MemberState::Alive), NOW.as_nanos());
    table.add_to_probe_order(two, &mut rng);
    shown(&table, 0, "back, and its record is to come");
    table.set_content(two, Record::trusted(&record(two)), false);
    shown(&table, 1, "back");

    table.remove(two);
    shown(&table, 0, "removed");
}

#[test]
fn superseded_removal_does_not_affect_the_root_hash() {
    let [one, other] = [true, false].map(|removed| {
        let mut table = Table::new(NodeId(1));
        table.insert(NodeId(2), claim(1, MemberState::Left), NOW.as_nanos());
        if removed {
            table.set_removed(NodeId(2));
            table.set_verdict(NodeId(2), claim(1, MemberState::Left), NOW.as_nanos());
            assert!(table.get(NodeId(2)).is_some_and(|entry| entry.is_removed()), "repeated, not replaced");
        }

        table.set_verdict(NodeId(2), claim(2, MemberState::Down), NOW.as_nanos());
        table.check();
        table.root()
    });

    assert_eq!(one, other);
}

// Rule B11.
#[test]
fn tombstones_are_ordered_by_their_latest_verdicts_even_before_time_zero() {
    let mut table = Table::new(NodeId(1));
    for (id, age) in [(2, 500), (3, 10), (4, 300), (5, 50)] {
        let timestamp = NOW.as_nanos().wrapping_sub(Time::from_secs(age).as_nanos());
        table.insert(NodeId(id), claim(1, MemberState::Down), timestamp);
    }

    table.set_verdict(NodeId(2), claim(2, MemberState::Down), NOW.as_nanos());
    table.check();
    assert!(table.newest_tombstones(MemberState::Down).map(|entry| entry.id().0).eq([2, 3, 5, 4]));
}

#[test]
fn random_choice_finds_the_few_eligible_members_among_many() {
    let mut table = Table::new(NodeId(1));
    let mut rng = Rng::new([1; 32], crate::base::rng::Stream::Membership);
    for id in (2..500).map(NodeId) {
        table.insert(id, claim(1, MemberState::Alive), NOW.as_nanos());
        table.add_to_probe_order(id, &mut rng);
    }

    let mut chosen = Vec::new();
    for _ in 0..20 {
        table.choose_where(2, &mut rng, &mut chosen, |entry| entry.id().0 < 5);
    }

    assert_eq!(chosen.len(), 40);
    assert!(chosen.chunks(2).all(|pair| pair[0] != pair[1]));
    assert_eq!(SortedSet::from_iter(chosen), [2, 3, 4].map(NodeId).into());
}

// The second process's record replaces the first one's, but the verdict was about the first process.
// Rule A1.
#[test]
fn processes_that_share_an_incarnation_are_told_about_each_other() {
    let two = NodeId(2);
    let mut table = Table::new(NodeId(1));
    let accused_boot = |table: &Table, boot| table.get(two).map(|entry| entry.boot_to_accuse(boot));

    table.insert(two, claim(1, MemberState::Alive), NOW.as_nanos());
    table.set_content(two, Record::trusted(&record_of(two, 5, Incarnation::first(1))), false);
    assert_eq!(accused_boot(&table, 5), Some(5));

    table.set_verdict(two, claim(1, MemberState::Down), NOW.as_nanos());
    table.set_content(two, Record::trusted(&record_of(two, 6, Incarnation::first(1))), false);
    assert_eq!((accused_boot(&table, 6), accused_boot(&table, 5)), (Some(5), Some(6)));

    let refuted = Claim::new(Incarnation::first(1).refuted(), MemberState::Alive);
    table.set_verdict(two, refuted, NOW.as_nanos());
    assert_eq!(accused_boot(&table, 6), Some(5), "a refutation is of the same record");

    table.set_verdict(two, claim(2, MemberState::Alive), NOW.as_nanos());
    table.set_content(two, Record::trusted(&record_of(two, 6, Incarnation::first(2))), false);
    assert_eq!(accused_boot(&table, 6), Some(6), "process 6 has moved above process 5");
    assert!(table.get(two).is_some_and(|entry| entry.is_only_known_boot(6)));
}

/// Returns a table in which member 2 has this record and has been announced.
fn table_with(record: &[u8]) -> Table {
    let two = NodeId(2);
    let mut table = Table::new(NodeId(1));
    table.insert(two, claim(1, MemberState::Alive), NOW.as_nanos());
    table.add_to_probe_order(two, &mut Rng::new([0; 32], crate::base::rng::Stream::Membership));
    table.set_content(two, Record::trusted(record), false);
    table.set_visibility(two, Visibility::Announced);
    table
}

fn renew(table: &mut Table, record: &[u8]) -> RenewResult {
    let renewal = table.renew(record, RosterRef::NONE, true, NOW);
    table.check();
    renewal
}

#[test]
fn renew_accepts_record_that_differs_only_in_incarnation() {
    let two = NodeId(2);
    let first = Incarnation::first(1);
    let [old, new] = [first, first.next()].map(|incarnation| record_of(two, 5, incarnation));
    let mut table = table_with(&old);
    assert_eq!(renew(&mut table, &old), RenewResult::Known);
    assert!(!table.has_updates(), "a duplicate is not gossiped");

    assert_eq!(renew(&mut table, &new), RenewResult::Renewed);
    assert!(table.has_updates());
    assert_eq!(table.get(two).map(Entry::incarnation), Some(first.next()));
    assert_eq!(renew(&mut table, &old), RenewResult::Known, "an older one changes nothing");

    // The general path gives the same root hash.
    let mut other = table_with(&old);
    other.set_verdict(two, Claim::new(first.next(), MemberState::Alive), NOW.as_nanos());
    other.set_content(two, Record::trusted(&new), false);
    assert_eq!(table.root(), other.root());
}

#[test]
fn removed_member_is_not_found_after_its_row_is_reused() {
    let two = NodeId(2);
    let six = NodeId(6);
    let mut table = Table::new(NodeId(1));
    table.insert(two, claim(1, MemberState::Alive), NOW.as_nanos());
    table.remove(two);
    assert!(table.get(two).is_none());
    table.insert(six, claim(1, MemberState::Alive), NOW.as_nanos());
    assert!(table.get(two).is_none() && table.get(six).is_some());
}

#[test]
fn renew_rejects_record_with_different_content() {
    let two = NodeId(2);
    let first = Incarnation::first(1);
    let mut table = table_with(&record_of(two, 5, first));
    let root = table.root();
    let next = record_of(two, 5, first.next());

    // A change to any byte outside the incarnation must be detected.
    for index in (0..8).chain(20..next.len()) {
        let mut changed = next.clone();
        changed[index] ^= 1;
        assert_eq!(renew(&mut table, &changed), RenewResult::Differs, "byte {index}");
    }
    for len in 0..next.len() {
        assert_eq!(renew(&mut table, &next[..len]), RenewResult::Differs, "{len} bytes");
    }

    table.set_verdict(two, claim(1, MemberState::Suspect), NOW.as_nanos());
    assert_eq!(renew(&mut table, &next), RenewResult::Differs, "ending a suspicion needs a notice");
    table.set_verdict(two, claim(1, MemberState::Alive), NOW.as_nanos());
    assert_eq!(table.root(), root);
}

/// Returns six records that cover empty and long names, IPv4 and IPv6, and shared and unshared profiles.
fn records(id: u64) -> Vec<Vec<u8>> {
    let texts = ["", "a", "a-name-of-a-member-in-a-large-cluster"];
    let unique_meta = alloc::format!("{id:0100}");
    let all = texts.iter().flat_map(|name| [("10.0.0.2:7", *name), ("[2001:db8::7]:9", *name)]);

    all.enumerate()
        .map(|(index, (addr, name))| {
            let fields = RecordFields {
                rank: Rank { seniority: 1 + index as u64 % 2, draws: 0, boot: id },
                shared: 3,
                name,
                meta: if index % 3 == 0 { unique_meta.as_bytes() } else { &[] },
                ..RecordFields::new(NodeId(id), Incarnation::first(1), addr.parse().expect("an address"))
            };
            fields.encode()
        })
        .collect()
}

/// Selects one of a member's six records, rotating with `round`.
fn record_in(id: u64, round: u64) -> Vec<u8> {
    records(id).swap_remove(usize::try_from((id + round) % 6).expect("the value fits"))
}

#[test]
#[ignore = "long"]
fn cloned_table_serialises_like_original_after_same_changes() {
    // Check CS6: a clone must behave like the original, although it has less reserved capacity.
    let mut table = Table::new(NodeId(1));
    for id in 2..200 {
        table.insert(NodeId(id), claim(1, MemberState::Left), NOW.as_nanos());
    }

    for round in 0..200_u64 {
        let mut clone = table.clone();
        for table in [&mut table, &mut clone] {
            for id in (2..200).filter(|id| (id + round) % 5 == 0) {
                let record = &record_in(id, round);
                table.set_content(NodeId(id), Record::trusted(record), false);
            }
        }

        let bytes = |table: &Table| postcard::to_vec(table).expect("the state is serialisable");
        assert_eq!(bytes(&table), bytes(&clone), "round {round}");
    }
}

#[test]
fn stored_records_are_read_back_unchanged() {
    let mut table = Table::new(NodeId(1));
    for id in 2..200 {
        table.insert(NodeId(id), claim(1, MemberState::Left), NOW.as_nanos());
    }

    // Exceed the limit of shared profiles, overwrite each record, and remove some members in every round.
    for round in 0..6 {
        for id in (2..200).filter(|id| id % 7 != round) {
            let record = &record_in(id, round);
            table.set_content(NodeId(id), Record::trusted(record), false);
        }

        for id in (2..200).filter(|id| id % 7 != round) {
            let record = &record_in(id, round);
            let mut buffer = RecordBuffer::new();
            let stored = table.get(NodeId(id)).and_then(|entry| entry.record(&mut buffer)).map(Record::bytes);
            assert_eq!(stored, Some(&record[..]), "member {id} in round {round}");
        }

        for id in (2..200).filter(|id| id % 7 == round) {
            table.remove(NodeId(id));
            table.insert(NodeId(id), claim(1, MemberState::Left), NOW.as_nanos());
        }
    }
    table.check();
}

#[test]
fn cached_fingerprint_sums_stay_correct_at_every_table_size() {
    let ids = (2..1_300).map(NodeId);
    let mut table = Table::new(NodeId(1));
    let matches_scan = |table: &Table| {
        table.check();
        table.prefetch((0..1_400).map(NodeId));
        assert_eq!(table.unordered().count(), table.iter().count());
        let mut ranges = (0..16).map(|way| KeyRange::ROOT.child(way));
        ranges.all(|range| table.parts(range) == table.sum_parts(range))
    };

    for id in ids.clone() {
        assert_eq!(table.seek(id), None);
        table.insert(id, claim(1, MemberState::Down), NOW.as_nanos());
        table.set_content(id, Record::trusted(&record(id)), false);
    }
    assert!(table.is_large() && matches_scan(&table));
    assert!(ids.clone().filter(|id| table.by_position.guess(*id) == table.find(*id)).count() > 1_200);

    for id in ids.step_by(2) {
        table.remove(id);
    }
    assert!(!table.is_large() && matches_scan(&table));
}
