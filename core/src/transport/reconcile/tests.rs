//! Properties of the tree, and complete exchanges between two trees.

use alloc::vec::Vec;
use core::time::Duration;

use proptest::prelude::*;
use smallvec::SmallVec;

use super::tree::{LIST_MAX, Step};
use super::*;
use crate::api::action::Action;
use crate::api::config::Config;
use crate::base::id::{Incarnation, hash64};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::transport::link::Link;
use crate::wire::{self, BroadcastMessage, KeyRange, Message, Purpose, SUB_RANGES, State, States};

proptest! {
    #[test]
    fn id_can_be_recovered_from_its_tree_position(id: u64) {
        prop_assert_eq!(id_at(position(NodeId(id))), NodeId(id));
    }

    #[test]
    fn root_hash_does_not_depend_on_update_history(items in prop::collection::vec((0..50_u64, any::<u64>()), 0..200)) {
        let mut updated = Tree::new();
        let mut model = SortedMap::new();
        for (id, fingerprint) in items {
            let value = (fingerprint % 4 != 0).then_some(fingerprint);
            updated.set(NodeId(id), value);
            match value {
                Some(value) => model.insert(id, value),
                None => model.remove(&id),
            };
        }

        let mut rebuilt = Tree::new();
        for (id, fingerprint) in &model {
            rebuilt.set(NodeId(*id), Some(*fingerprint));
        }
        prop_assert_eq!(&updated, &rebuilt);

        let parts = updated.parts(KeyRange::ROOT);
        prop_assert_eq!(parts.iter().fold(0_u64, |sum, part| sum.wrapping_add(part.fingerprint)), updated.root());
        prop_assert_eq!(parts.iter().map(|part| part.count).sum::<usize>(), model.len());
    }
}

#[test]
fn misaligned_key_range_is_rejected() {
    assert!(KeyRange::new(0x1000_0000, 1).is_some());
    assert!(KeyRange::new(0x0100_0000, 1).is_none());
    assert!(KeyRange::new(1, KeyRange::DEPTH_MAX).is_some());
    assert!(KeyRange::new(0, KeyRange::DEPTH_MAX + 1).is_none());
}

// Rule B9.
#[test]
fn root_that_may_be_replayed_does_not_show_convergence() {
    let has_converged = |peer: Option<Peer>| {
        let table = tree(1..10);
        let mut sync = Sync::new(MEMBERS);
        crate::tests::lan::with_ctx(Time::ZERO, |cx| {
            sync.start(cx);
            sync.on_root_hash(&table, NodeId(2), table.root(), || peer, || Duration::ZERO, cx);
        });
        sync.has_converged()
    };

    let peer = Peer { id: NodeId(2), addr: crate::tests::lan::addr(2) };
    assert_eq!([None, Some(peer)].map(has_converged), [false, true]);
}

fn tree(ids: impl Iterator<Item = u64>) -> Tree {
    let mut tree = Tree::new();
    for id in ids {
        tree.set(NodeId(id), Some(position(NodeId(id)) ^ 7));
    }
    tree
}

/// Runs a complete exchange, started by `one`. The greater fingerprint wins a conflict. Returns the number of
/// items, messages and fingerprints sent.
fn descend(one: &mut Tree, two: &mut Tree) -> (usize, usize, usize) {
    let mut moved = 0;
    let mut hops = 0;
    let mut fingerprints = 0;
    let mut pending = vec![KeyRange::ROOT];
    while !pending.is_empty() {
        hops += 1;
        let mut steps = Vec::new();
        for range in &pending {
            two.compare(*range, &one.parts(*range).map(|part| part.fingerprint), &mut steps);
            fingerprints += SUB_RANGES;
        }

        pending.clear();
        for step in steps {
            match step {
                Step::Divide(range) => pending.push(range),
                Step::HandOver(range) => {
                    let ids: Vec<_> = two.items(range).map(|(id, _)| id).collect();
                    moved += ids.len();
                    for id in ids {
                        merge(one, two, id);
                    }
                }
                Step::List(range) => {
                    let mut to_send = Vec::new();
                    let mut want = Vec::new();
                    let mut listed: Vec<_> = two.items(range).collect();
                    fingerprints += listed.len();
                    one.differences(range, &mut listed, &mut to_send, &mut want);
                    moved += to_send.len() + want.len();
                    for id in &to_send {
                        merge(two, one, *id);
                    }
                    for id in &want {
                        merge(one, two, *id);
                    }
                }
            }
        }
        core::mem::swap(one, two);
    }

    if hops % 2 == 1 {
        core::mem::swap(one, two);
    }
    (moved, hops, fingerprints)
}

/// Merges an item from `source` into `target`. The greater fingerprint wins.
fn merge(target: &mut Tree, source: &Tree, id: NodeId) {
    let newest = source.leaf(id).max(target.leaf(id));
    target.set(id, newest);
}

/// A generated item: id, version and placement. The placement is 0 (only in the second table), 1 (only in the
/// first), 2 (newer in the second) or higher (equal in both).
type GeneratedItem = (u64, u64, u8);

/// Generates items whose positions differ in only a few bits.
fn clustered() -> impl Strategy<Value = Vec<GeneratedItem>> {
    let position = (0..4_u64, 0..64_u64, 0..4_u64)
        .prop_map(|(top, middle, low)| id_at(top << 60 | middle << 40 | low << 31 | (middle * low)).0);
    prop::collection::vec((position, 1..9_u64, 0..8_u8), 0..120)
}

#[test]
fn one_changed_item_among_ten_thousand_is_found_in_three_comparisons() {
    let mut one = tree(0..10_000);
    let mut two = tree(0..10_000);
    two.set(NodeId(4_711), Some(1));
    let (moved, hops, fingerprints) = descend(&mut one, &mut two);
    assert_eq!((moved, hops), (2, 3), "the item crosses both ways, and merging decides");
    assert!(fingerprints <= 3 * SUB_RANGES + LIST_MAX, "{fingerprints} fingerprints");
}

#[test]
fn empty_table_receives_all_items_in_one_step() {
    let mut none = Tree::new();
    let mut all = tree(0..1_000);
    assert_eq!(descend(&mut none, &mut all), (1_000, 1, SUB_RANGES));
    assert_eq!(none, all);
}

/// One side of an exchange, with a table of numbers in which the greater number wins.
struct Side {
    id: NodeId,
    numbers: Numbers,
    sync: Sync,
}

#[derive(Default)]
struct Numbers {
    tree: Tree,
    tops: SortedMap<NodeId, u64>,
    /// Items below this id are never accepted, like the maps of departed members.
    accepted_from: u64,
}

impl Table for Numbers {
    fn push_item(&self, id: NodeId, _: Time, datagram: &mut DatagramWriter<'_>) -> PushResult {
        let Some(top) = self.tops.get(&id) else { return PushResult::Empty };
        let mut bytes = Vec::new();
        let gaps = SmallVec::new();
        State { origin: id, epoch: 1, before: 0, low: 0, top: *top, idle: 0, from: 0, more: false, gaps }
            .put(&mut bytes);
        if datagram.push(&States::of(Purpose::Tell, &bytes).into()) {
            PushResult::Packed
        } else {
            PushResult::TooLong
        }
    }
}

impl Numbers {
    fn merge(&mut self, id: NodeId, top: u64) {
        if id.0 < self.accepted_from {
            return;
        }

        let held = self.tops.entry(id).or_insert(0);
        *held = top.max(*held);
        self.tree.set(id, Some(hash64(&[id.0.to_le_bytes(), held.to_le_bytes()].concat())));
    }
}

impl Side {
    fn new(id: u64) -> Self {
        Self { id: NodeId(id), numbers: Numbers::default(), sync: Sync::new(MARKS) }
    }

    fn peer(&self) -> Peer {
        Peer { id: self.id, addr: crate::tests::lan::addr(self.id.0) }
    }

    /// Runs `call` with a context, and returns the datagrams that it sent.
    fn with(&mut self, now: Time, call: impl FnOnce(&mut Self, &mut Ctx<'_>)) -> Vec<Vec<u8>> {
        let config = Config::lan("test");
        let link = Link::new(0, self.id, Incarnation::first(1), 0, config.mtu);
        let ((), _, mut out) = crate::tests::lan::with_link(link, &config, now, |cx| call(self, cx));
        out.finish();

        let bytes =
            |action| if let Action::Send { bytes, .. } = action { Some(bytes.into_owned()) } else { None };
        out.iter().map(Action::into_owned).filter_map(bytes).collect()
    }

    fn receive(&mut self, from: Peer, bytes: &[u8], now: Time) -> Vec<Vec<u8>> {
        self.with(now, |side, cx| {
            for message in wire::open(bytes, 0).expect("the bytes were just encoded").messages {
                match message.expect("the bytes were just encoded") {
                    Message::Reconcile(message) => {
                        side.sync.on_message(&side.numbers.tree, &side.numbers, from, &message, cx);
                    }
                    Message::Gossip(BroadcastMessage::States(states)) => {
                        for state in states.iter() {
                            side.numbers.merge(state.origin, state.top);
                        }
                    }
                    other @ (Message::Swim(_)
                    | Message::Gossip(_)
                    | Message::Feedback(_)
                    | Message::Application(_)
                    | Message::Scuttle(_)
                    | Message::Queries(_)
                    | Message::Quorum(_)
                    | Message::Election(_)
                    | Message::WithSummary(..)
                    | Message::Locks(_)
                    | Message::Forwarding(_)
                    | Message::Registers(_)
                    | Message::Requests(_)
                    | Message::Unknown { .. }) => {
                        panic!("{other}")
                    }
                }
            }
        })
    }
}

/// Runs a complete exchange, started by `one` at `now`.
fn exchange(one: &mut Side, two: &mut Side, now: Time) {
    let first = one.peer();
    let second = two.peer();
    let mut to_two = one.with(now, |side, cx| side.sync.compare_with(&side.numbers.tree, second, cx));
    while !to_two.is_empty() {
        let responses: Vec<_> = to_two.iter().flat_map(|bytes| two.receive(first, bytes, now)).collect();
        to_two = responses.iter().flat_map(|bytes| one.receive(second, bytes, now)).collect();
    }
}

/// Runs exchanges that `one` starts, one in each interval. Returns the number of exchanges until both tables
/// are equal.
fn exchanges(one: &mut Side, two: &mut Side) -> u32 {
    for count in 1..100 {
        exchange(one, two, Time::from_secs(10 * u64::from(count)));
        if one.numbers.tree == two.numbers.tree {
            return count;
        }
    }
    panic!("{} and {} items never agree", one.numbers.tree.len(), two.numbers.tree.len());
}

// Rule B9.
#[test]
fn tables_converge_even_if_all_items_differ() {
    for (ids, layout) in [(0..6_000_u64, "spread"), (0..700, "in one range that cannot be divided")] {
        let id = |number| NodeId(if layout == "spread" { number } else { id_at(7 << 60 | number).0 });
        let mut one = Side::new(1);
        let mut two = Side::new(2);
        for number in ids.clone() {
            one.numbers.merge(id(number), 1 + number % 2);
            two.numbers.merge(id(number), 2 - number % 2);
        }

        let count = exchanges(&mut one, &mut two);
        // An exchange moves at most 64 KiB of items each way, 40 bytes each.
        assert!(count <= 10, "{count} exchanges of tables whose items are {layout}");
    }
}

// Rule B9.
#[test]
fn lasting_differences_do_not_starve_other_items() {
    let shared = 10_000..10_400;
    let mut one = Side::new(1);
    let mut two = Side::new(2);
    for id in (0..u64::from(Config::lan("test").membership.tombstones_max)).chain(shared.clone()) {
        one.numbers.merge(NodeId(id), 2);
    }
    two.numbers.accepted_from = shared.start;
    for id in shared.clone() {
        two.numbers.merge(NodeId(id), 1);
    }

    let has_all = (1..100).any(|count| {
        exchange(&mut two, &mut one, Time::from_secs(count));
        shared.clone().all(|id| two.numbers.tops[&NodeId(id)] == 2)
    });
    assert!(has_all);
}

proptest! {
    // Rule B9.
    #[test]
    #[ignore = "long"]
    fn small_tables_converge_in_one_exchange_from_either_side(items in clustered()) {
        for one_starts in [true, false] {
            let mut one = Side::new(1);
            let mut two = Side::new(2);
            for (id, version, side) in &items {
                if *side != 0 {
                    one.numbers.merge(NodeId(*id), *version);
                }
                if *side != 1 {
                    two.numbers.merge(NodeId(*id), version + u64::from(*side == 2));
                }
            }
            let (first, second) = if one_starts { (&mut one, &mut two) } else { (&mut two, &mut one) };
            prop_assert_eq!(exchanges(first, second), 1);
        }
    }
}

// Rule B9.
#[test]
fn single_divergent_member_triggers_exchanges() {
    let mut one = Side::new(1);
    let spread_time = Duration::from_secs(2);
    let mut starts = Vec::new();

    for second in 100..200 {
        // Member 9 sends a different root every twenty seconds. Other members send matching roots in between.
        let (id, root) = if second % 20 == 0 { (9, 1) } else { (2 + second % 7, 0) };
        let peer = Side::new(id).peer();
        let sent = one.with(Time::from_secs(second), |side, cx| {
            side.sync.on_root_hash(&side.numbers.tree, peer.id, root, || Some(peer), || spread_time, cx);
        });
        starts.extend(sent.iter().map(|_| second));
    }
    assert_eq!(starts, [120, 140, 160, 180], "each mismatch after the first starts an exchange");
}

/// A datagram in which `side` requests these items from node 2, with unlimited credit.
fn want(side: &mut Side, ids: core::ops::Range<u64>) -> Vec<u8> {
    let ids: Vec<u8> = ids.flat_map(u64::to_le_bytes).collect();
    let mut sent = side.with(Time::ZERO, |_, cx| {
        let mut datagram = cx.datagram(crate::tests::lan::addr(2), NodeId(2));
        assert!(datagram.push(&wire::Want::of(MARKS, u32::MAX, &ids).into()));
        datagram.send_alone();
    });
    sent.pop().expect("the request was sent")
}

#[test]
fn items_over_the_byte_budget_wait_for_the_next_interval() {
    let mut one = Side::new(1);
    let mut two = Side::new(2);
    for id in 1..=100 {
        two.numbers.merge(NodeId(id), 1);
    }
    let request = want(&mut one, 1..101);

    let mut served = |now| two.receive(one.peer(), &request, now).concat().len();
    let bytes: usize = (0..50).map(|_| served(Time::ZERO)).sum();
    // The credit does not count the envelopes of the datagrams.
    let credit = crate::base::limits::CREDIT_MAX;
    assert!((credit * 9 / 10..credit * 11 / 10).contains(&bytes), "{bytes} bytes");
    assert_eq!(served(Time::ZERO), 0);
    assert!(served(Time::ZERO + Config::lan("test").membership.reconcile_interval) > 0);
}

#[test]
fn only_a_limited_number_of_peers_are_served_per_interval() {
    let mut one = Side::new(1);
    let mut two = Side::new(2);
    two.numbers.merge(NodeId(1), 1);
    let request = want(&mut one, 1..2);

    let mut is_served =
        |id, now| !two.receive(Peer { id: NodeId(id), ..one.peer() }, &request, now).is_empty();
    assert!((10..10 + 4_096).all(|id| is_served(id, Time::ZERO)));
    assert!(!is_served(9, Time::ZERO));
    assert!(is_served(10, Time::ZERO), "a known partner still has credit");
    assert!(is_served(9, Time::ZERO + Config::lan("test").membership.reconcile_interval));
}
