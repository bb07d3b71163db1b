//! Properties of the log, which needs neither members nor a network.

use alloc::string::String;
use alloc::vec::Vec;

use super::*;
use crate::api::config::Config;
use crate::base::limits::ABSENT_MAX;
use crate::transport::link::Link;
use crate::wire::encode_item;

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

/// A log with the settings and the time with which it is called.
struct Harness {
    log: Log,
    config: Config,
    now: Time,
}

impl Harness {
    /// Creates the log of a node that joined at time zero, with the clock at 1 000 s.
    fn new(order: Order) -> Self {
        let mut config = Config::lan("test");
        config.broadcast.order = order;
        Self { log: Log::new(ME, 7), config, now: Time::from_secs(1_000) }
    }

    fn with<R>(&mut self, call: impl FnOnce(&mut Log, &Ctx<'_>) -> R) -> R {
        let link = Link::new(0, ME, Incarnation { epoch: 7, counter: 0 }, 0, 1_400);
        crate::tests::lan::with_link(link, &self.config, self.now, |cx| call(&mut self.log, cx)).0
    }

    /// Evicts as a node whose only live peer is [`OTHER`].
    fn evict(&mut self) {
        let mut lan = crate::tests::lan::Lan::new(2);
        lan.run(2_000);
        self.with(|log, cx| log.evict(lan.nodes[&ME.0].subsystems().membership.peers(), cx));
    }

    /// Delivers the first `count` messages of an origin, of about 1 KiB each, and lets a second pass.
    fn receive(&mut self, origin: u64, count: u64) {
        let item = encode_item("t", &[0; 890]);
        for seq in 1..=count {
            let id = MessageId { origin: NodeId(origin), epoch: 1, seq }.into();
            let message = NewMessage { id, item: &item, age: Duration::ZERO, hops: 1, hidden: false };
            self.with(|log, cx| log.insert(&message, cx));
        }

        while let Some(event) = self.log.pop_event() {
            if let Event::Ready(handle) = event {
                self.log.cache.deliver(handle);
            }
        }
        self.now = self.now + Duration::from_secs(1);
    }

    /// Lets [`OTHER`] send two messages and fail, before enough further origins depart to fill the table.
    fn after_churn(absence: Absence) -> Self {
        let mut harness = Self::new(Order::Arrival);
        harness.receive(OTHER.0, 2);
        harness.with(|log, cx| log.on_absent(OTHER, Absence::MayReturn, cx));

        for origin in (10..).take(ABSENT_MAX) {
            harness.receive(origin, 1);
            harness.with(|log, cx| log.on_absent(NodeId(origin), absence, cx));
        }
        harness
    }

    fn evict_half(&mut self) {
        self.config.broadcast.cache_bytes_max =
            u32::try_from(self.log.cache.bytes() / 2).expect("it is small");
        self.evict();
    }

    /// Inserts a message that was sent `age` seconds ago.
    fn insert_aged(&mut self, epoch: u64, seq: u64, age: u64) -> InsertResult {
        let id = id(epoch, seq).into();
        let item = encode_item("t", b"x");
        let message = NewMessage { id, item: &item, age: Duration::from_secs(age), hops: 1, hidden: false };
        self.with(|log, cx| log.insert(&message, cx))
    }

    fn insert(&mut self, epoch: u64, seq: u64) -> bool {
        matches!(self.insert_aged(epoch, seq, 0), InsertResult::New(_))
    }

    /// Reports that the messages up to `top` have existed for `age` seconds.
    fn learn(&mut self, epoch: u64, top: u64, age: u64) -> bool {
        self.with(|log, cx| log.learn(id(epoch, top), Duration::from_secs(age), cx))
    }

    fn give_up(&mut self, epoch: u64, range: (u64, u64)) {
        self.with(|log, cx| log.give_up(OTHER, epoch, range, cx));
    }

    /// Drains the events as strings: `1:5` (ready), `lost 1:2-4`, `used`, `below`, `waits` and `store 1`.
    /// Skips `Event::OriginUpdated`.
    fn events(&mut self) -> Vec<String> {
        let mut texts = Vec::new();
        while let Some(event) = self.log.pop_event() {
            texts.push(match event {
                Event::OriginUpdated(_) => continue,
                Event::AwaitsPreviousEpoch(_) => "waits".into(),
                Event::EpochUsed => "used".into(),
                Event::EpochRegressed(_) => "below".into(),
                Event::Lost(run) => format!("lost {}:{}-{}", run.epoch, run.first, run.last),
                Event::Ready(handle) => {
                    let cached = self.log.cache.get(handle).expect("a ready message is cached");
                    let MessageId { epoch, seq, .. } = cached.id.into();
                    let text = format!("{epoch}:{seq}");
                    self.log.cache.deliver(handle);
                    text
                }
                Event::Store { serial, .. } => format!("store {serial}"),
            });
        }

        self.log.check();
        texts
    }

    fn missing(&self, epoch: u64) -> Vec<(u64, u64)> {
        self.log.get(OTHER, epoch).map_or(Vec::new(), |known| known.seen.missing().as_slice().to_vec())
    }

    /// Returns the lowest cached sequence number of an epoch, the highest known one, and the gaps.
    fn state(&self, epoch: u64) -> (u64, u64, Vec<(u64, u64)>) {
        let state = self.log.get(OTHER, epoch).expect("the epoch is open").state(OTHER, 0, self.now);
        (state.low, state.top, state.gaps.to_vec())
    }
}

fn id(epoch: u64, seq: u64) -> MessageId {
    MessageId { origin: OTHER, epoch, seq }
}

#[test]
fn unordered_message_is_delivered_only_on_its_first_arrival() {
    let mut harness = Harness::new(Order::Arrival);
    assert_eq!([3, 1, 3, 1].map(|seq| harness.insert(1, seq)), [true, true, false, false]);
    assert_eq!(harness.events(), ["1:3", "1:1"]);
    assert_eq!(harness.missing(1), [(2, 2)]);
    assert!(harness.log.has(id(1, 3).into()) && !harness.log.has(id(1, 2).into()));
}

#[test]
fn ordered_delivery_waits_until_gaps_are_filled() {
    let mut harness = Harness::new(Order::Origin);
    for seq in [3, 2, 1] {
        harness.insert(1, seq);
    }
    assert_eq!(harness.events(), ["1:1", "1:2", "1:3"]);
}

#[test]
fn loss_is_reported_before_later_messages_are_delivered() {
    let mut harness = Harness::new(Order::Origin);
    harness.insert(1, 1);
    harness.insert(1, 4);
    harness.events();
    harness.give_up(1, (1, u64::MAX));
    assert_eq!(harness.events(), ["lost 1:2-3", "1:4"]);
    assert!(!harness.insert(1, 2), "a lost message is never delivered");
}

#[test]
fn message_announced_by_a_peer_counts_as_missing_until_it_arrives() {
    let mut harness = Harness::new(Order::Arrival);
    harness.insert(1, 1);
    assert!(harness.learn(1, 3, 0));
    assert_eq!(harness.missing(1), [(2, 3)]);
    harness.insert(1, 3);
    assert_eq!(harness.missing(1), [(2, 2)]);
}

#[test]
fn loss_of_messages_before_join_is_not_reported() {
    for (history, wanted) in [(History::Cached, true), (History::SinceJoin, false)] {
        let mut harness = Harness::new(Order::Origin);
        harness.config.broadcast.history = history;
        harness.learn(1, 4, 2_000);
        harness.insert(1, 6);
        assert_eq!(harness.missing(1), if wanted { vec![(1, 5)] } else { vec![(5, 5)] }, "{history:?}");
        assert!(harness.events().is_empty(), "6 waits for 5");

        harness.give_up(1, (1, u64::MAX));
        assert_eq!(harness.events(), ["lost 1:5-5", "1:6"]);
        assert_eq!(matches!(harness.insert_aged(2, 3, 2_000), InsertResult::New(_)), wanted);
    }
}

#[test]
fn only_the_last_two_epochs_of_a_sender_are_tracked() {
    let mut harness = Harness::new(Order::Arrival);
    for (epoch, seq) in [(1, 1), (1, 3), (2, 1), (1, 2), (2, 3)] {
        assert!(harness.insert(epoch, seq));
    }
    assert_eq!(harness.events(), ["1:1", "1:3", "2:1", "1:2", "2:3"]);

    harness.learn(1, 5, 0);
    harness.insert(3, 1);
    assert_eq!(harness.events(), ["lost 1:4-5", "3:1"]);
    assert!(!harness.insert(1, 6) && harness.insert(2, 2));
}

#[test]
fn epoch_that_arrives_between_two_open_ones_is_awaited() {
    let mut harness = Harness::new(Order::Origin);
    harness.insert(1, 1);
    harness.insert(3, 1);
    assert_eq!(harness.events(), ["1:1", "waits"]);

    harness.insert(2, 1);
    assert!(!harness.events().contains(&"3:1".into()));
}

#[test]
fn ordered_delivery_waits_until_the_previous_epoch_is_complete() {
    let mut harness = Harness::new(Order::Origin);
    harness.insert(1, 1);
    harness.insert(1, 3);
    harness.insert(2, 1);
    assert_eq!(harness.events(), ["1:1", "waits"], "epoch 1 may have more messages");

    harness.insert(1, 2);
    assert_eq!(harness.events(), ["1:2", "1:3"]);
    harness.with(|log, cx| log.end_waiting(OTHER, cx));
    assert_eq!(harness.events(), ["2:1"]);

    assert!(!harness.insert(1, 4), "no message of the former epoch follows");
    assert_eq!(harness.events(), ["lost 1:4-4"]);
}

#[test]
fn own_message_that_was_never_sent_reveals_a_reused_epoch() {
    let mut harness = Harness::new(Order::Arrival);
    let own = harness.log.next_id();
    assert!(own.seq == 1 && harness.log.is_local(ME, 7) && !harness.log.is_local(ME, 6));
    harness.with(|log, cx| log.learn(own, Duration::ZERO, cx));
    assert!(harness.events().is_empty());
    harness.with(|log, cx| log.learn(MessageId { seq: 2, ..own }, Duration::ZERO, cx));
    assert_eq!(harness.events(), ["used"]);
    harness.log.use_epoch(9);
    assert_eq!(harness.log.next_id(), MessageId { origin: ME, epoch: 9, seq: 1 });
}

#[test]
fn out_of_range_epoch_is_never_tracked() {
    // A new epoch closes older ones, so one forged state could silence its origin permanently (rule A3).
    for order in [Order::Arrival, Order::Origin] {
        for epoch in [1 << 63, u64::MAX] {
            let mut harness = Harness::new(order);
            harness.insert(1, 1);
            assert!(!harness.learn(epoch, 5, 0), "nothing is requested");
            assert!(harness.insert(1, 2));
            assert_eq!(harness.events(), ["1:1", "1:2"]);
        }
    }
}

// Rule A3.
#[test]
fn seen_set_with_out_of_range_epoch_is_rejected() {
    for (epoch, expected) in [((1_u64 << 63) - 1, Some(())), (1 << 63, None)] {
        let mut bytes = vec![2];
        for word in [OTHER.0, epoch, 1] {
            bytes.extend(word.to_le_bytes());
        }
        bytes.extend([0; 2]);
        assert_eq!(Log::new(ME, 8).decode_seen(&bytes), expected);
    }
}

// Rule C1.
#[test]
fn missing_message_is_requested_after_restart() {
    // Ages are not persisted, and a message is requested only after it has been missing for a while.
    let mut harness = Harness::new(Order::Arrival);
    harness.insert(1, 2);
    let bytes = harness.log.encode_seen(Order::Arrival);

    let mut restarted = Log::new(ME, 8);
    assert_eq!(restarted.decode_seen(&bytes), Some(()));
    restarted.join(Time::from_secs(5), &BroadcastConfig::relay());
    let missing = |after: u64| -> Vec<(u64, u64)> {
        restarted.missing_for(OTHER, 1, Duration::from_secs(1), Time::from_secs(5 + after)).collect()
    };
    assert_eq!((missing(0), missing(2)), (vec![], vec![(1, 1)]));
}

#[test]
fn message_is_delivered_only_after_it_is_persisted_as_seen() {
    let mut harness = Harness::new(Order::Arrival);
    harness.config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    harness.insert(1, 1);
    harness.insert(1, 2);
    assert_eq!(harness.events(), ["store 1"], "only one write is in flight");
    harness.with(|log, cx| log.on_stored(1, cx));
    assert_eq!(harness.events(), ["1:1", "store 2"]);
    harness.with(|log, cx| log.on_stored(2, cx));
    assert_eq!(harness.events(), ["1:2"]);
}

#[test]
fn seen_messages_persisted_during_an_epoch_change_can_be_restored() {
    let mut harness = Harness::new(Order::Arrival);
    harness.config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    for (epoch, seq) in [(1, 2), (2, 1)] {
        harness.insert(epoch, seq);
    }
    harness.with(|log, cx| log.on_stored(1, cx));
    harness.with(|log, cx| log.on_stored(2, cx));
    harness.events();

    harness.insert(3, 1);
    let stored = core::iter::from_fn(|| harness.log.pop_event());
    let bytes =
        stored.filter_map(|event| if let Event::Store { bytes, .. } = event { Some(bytes) } else { None });
    for bytes in bytes.collect::<Vec<_>>() {
        assert_eq!(Log::new(ME, 8).decode_seen(&bytes), Some(()));
    }
}

#[test]
fn missing_and_evicted_messages_are_listed_in_the_digest() {
    let mut harness = Harness::new(Order::Arrival);
    for seq in [2, 3, 6, 7] {
        harness.insert(1, seq);
    }
    harness.events();
    assert_eq!(harness.state(1), (2, 7, vec![(4, 5)]));

    harness.give_up(1, (4, 4));
    assert_eq!(harness.state(1), (2, 7, vec![(4, 4), (5, 5)]));

    harness.evict_half();
    harness.events();
    assert_eq!(harness.state(1), (6, 7, vec![]), "the oldest are evicted first");

    harness.insert(1, 1);
    harness.events();
    assert_eq!(harness.state(1), (1, 7, vec![(2, 4), (5, 5)]), "gaps above message 1 reappear");
}

// Rule C5.
#[test]
fn local_message_that_a_member_needs_is_evicted_last() {
    let local = MessageId { origin: ME, epoch: 7, seq: 1 };
    let is_kept = |is_needed: bool| {
        let mut harness = Harness::new(Order::Arrival);
        harness.config.broadcast.cache_bytes_max = 256 << 10;

        // The local message is the oldest, and exceeds the floor.
        let senders = (2..12).map(|origin| MessageId { origin: NodeId(origin), ..local });
        for id in core::iter::once(local).chain(senders) {
            let item = encode_item("t", &vec![0; if id == local { 60_000 } else { 30_000 }]);
            let message =
                NewMessage { id: id.into(), item: &item, age: Duration::ZERO, hops: 1, hidden: false };
            if id == local {
                harness.with(|log, cx| log.insert_local(id, &item, cx));
            } else {
                harness.with(|log, cx| log.insert(&message, cx));
            }
            harness.events();
        }

        if is_needed {
            harness.with(|log, cx| log.mark_needed(local, cx));
        }
        harness.evict();
        harness.log.find(local.into()).is_some()
    };

    assert!(is_kept(true));
    assert!(!is_kept(false));
}

#[test]
fn fingerprint_of_a_sender_changes_with_its_highest_sequence_number() {
    let mut harness = Harness::new(Order::Arrival);
    assert_eq!(harness.log.fingerprint(OTHER), None);

    harness.insert(1, 2);
    let before = harness.log.fingerprint(OTHER);
    harness.insert(1, 1);
    assert_eq!(harness.log.fingerprint(OTHER), before, "a message below the top changes nothing");
    harness.learn(1, 3, 0);
    assert_ne!(harness.log.fingerprint(OTHER), before);

    harness.events();
    harness.with(|log, cx| log.on_absent(OTHER, Absence::MayReturn, cx));
    assert!(harness.log.fingerprint(OTHER).is_none() && harness.log.cache.len() == 0);

    assert!(!harness.log.on_present(OTHER, |epoch| epoch == 0) && harness.log.fingerprint(OTHER).is_none());
    assert!(harness.log.on_present(OTHER, |_| true) && harness.log.fingerprint(OTHER).is_some());
    assert!(!harness.insert(1, 2), "the seen set is kept");
}

// Rule C5.
#[test]
fn oldest_messages_are_evicted_first_down_to_the_floor_of_a_live_origin() {
    let mut harness = Harness::new(Order::Arrival);
    harness.config.broadcast.cache_bytes_max = 256 << 10;
    for (origin, count) in [(OTHER.0, 60), (3, 60), (4, 60), (5, 230)] {
        harness.receive(origin, count);
    }

    harness.evict();
    let cached = [2, 3, 4, 5].map(|origin| harness.log.epochs(NodeId(origin))[0].cached.len());
    assert_eq!(cached, [7, 0, 18, 230]);
}

// Rule C18.
#[test]
fn oldest_former_member_is_forgotten_when_too_many_are_tracked() {
    let mut harness = Harness::after_churn(Absence::MayReturn);
    assert!(harness.log.epochs(OTHER).is_empty() && harness.log.all().count() == ABSENT_MAX);

    // It returns with the messages from before the partition, and with a later one.
    for (seq, age) in [(2, ABSENT_MAX as u64), (1, ABSENT_MAX as u64), (3, 500)] {
        harness.insert_aged(1, seq, age);
    }
    assert_eq!(harness.events(), ["lost 1:1-2", "1:3"]);
}

// Rule C18.
#[test]
fn origins_that_have_left_do_not_displace_one_that_may_return() {
    let harness = Harness::after_churn(Absence::Left);
    assert!(harness.log.has(id(1, 2).into()) && harness.log.all().count() == ABSENT_MAX);
}

// Rule C4.
#[test]
fn fast_clock_of_a_peer_does_not_hide_a_loss() {
    // The message may have been sent long after the join, if the peer's clock is a few percent fast.
    let mut harness = Harness::new(Order::Arrival);
    harness.learn(1, 1, 1_000);

    harness.give_up(1, (1, 1));
    assert_eq!(harness.events(), ["lost 1:1-1"]);
}

// Rule C3.
#[test]
fn epoch_that_only_the_local_disk_knows_does_not_change_the_fingerprint() {
    let mut restored = Harness::new(Order::Arrival);
    restored.insert(2, 1);
    restored.insert(3, 1);
    restored.with(|log, cx| log.on_absent(OTHER, Absence::MayReturn, cx));
    restored.log.on_present(OTHER, |epoch| epoch <= 2);

    let mut peer = Harness::new(Order::Arrival);
    peer.insert(1, 1);
    peer.insert(2, 1);

    restored.learn(1, 1, 0);
    assert_eq!(restored.log.fingerprint(OTHER), peer.log.fingerprint(OTHER));
}

#[test]
fn response_covers_the_requested_gap_behind_many_others() {
    let mut harness = Harness::new(Order::Arrival);
    for seq in (1..100).step_by(2) {
        harness.insert(1, seq);
    }

    let known = harness.log.get(OTHER, 1).expect("the epoch is open");
    let state = harness.log.response_state(OTHER, known, Duration::ZERO, 98, harness.now);
    assert_eq!(state.gaps.as_slice(), [(98, 98)]);
}
