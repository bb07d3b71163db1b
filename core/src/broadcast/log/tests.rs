//! Properties of the log, which needs neither members nor a network.

use alloc::string::String;
use alloc::vec::Vec;

use super::*;
use crate::api::stats::Stats;
use crate::config::Config;
use crate::context::Signals;
use crate::link::{Link, Outbox};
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
    /// A node that joined at time zero. It is called at 1 000 s.
    fn new(order: Order) -> Self {
        let mut config = Config::lan("test");
        config.broadcast.order = order;
        Self { log: Log::new(ME, 7), config, now: Time::from_secs(1_000) }
    }

    fn with<R>(&mut self, call: impl FnOnce(&mut Log, &Ctx<'_>) -> R) -> R {
        let (mut out, mut stats, mut signals) = (Outbox::new(), Stats::default(), Signals::default());
        let mut link = Link::new(0, ME, Incarnation { epoch: 7, counter: 0 }, 0, 1_400);
        let cx = Ctx {
            extended: &crate::ExtendedConfig::default(),
            now: self.now,
            config: &self.config,
            roots: [0; crate::reconcile::TABLES],
            kv: crate::wire::KvSummary::Silent,
            out: &mut out,
            stats: &mut stats,
            link: &mut link,
            signals: &mut signals,
            forwarded: None,
            backoff: 1,
        };
        call(&mut self.log, &cx)
    }

    /// Takes a message that was sent `age` seconds ago.
    fn take_old(&mut self, epoch: u64, seq: u64, age: u64) -> InsertResult {
        let (id, item) = (id(epoch, seq).into(), encode_item("t", b"x"));
        let fresh = Fresh { id, item: &item, age: Duration::from_secs(age), hops: 1, hidden: false };
        self.with(|log, cx| log.take(&fresh, cx))
    }

    fn take(&mut self, epoch: u64, seq: u64) -> bool {
        matches!(self.take_old(epoch, seq, 0), InsertResult::New(_))
    }

    /// Hears that the messages up to `top` exist, and have for `age` seconds.
    fn learn(&mut self, epoch: u64, top: u64, age: u64) -> bool {
        self.with(|log, cx| log.learn(id(epoch, top), Duration::from_secs(age), cx))
    }

    fn give_up(&mut self, epoch: u64, range: (u64, u64)) {
        self.with(|log, cx| log.give_up(OTHER, epoch, range, cx));
    }

    /// The events since the last call, as texts: `1:5` is ready, `lost 1:2-4`, `used`, `below`, `waits`, `store 1`. News are left out.
    fn events(&mut self) -> Vec<String> {
        let mut texts = Vec::new();
        while let Some(event) = self.log.pop_event() {
            texts.push(match event {
                Event::News(_) => continue,
                Event::Waits(_) => "waits".into(),
                Event::EpochUsed => "used".into(),
                Event::IsBelow(_) => "below".into(),
                Event::Lost(run) => format!("lost {}:{}-{}", run.epoch, run.first, run.last),
                Event::Ready(handle) => {
                    let cached = self.log.cache.get(handle).expect("what is ready is kept");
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

    /// What the log states of an epoch: the lowest number that is held, the highest one that is known, and the gaps.
    fn state(&self, epoch: u64) -> (u64, u64, Vec<(u64, u64)>) {
        let state = self.log.get(OTHER, epoch).expect("it is open").state(OTHER, 0, self.now);
        (state.low, state.top, state.gaps.to_vec())
    }
}

fn id(epoch: u64, seq: u64) -> MessageId {
    MessageId { origin: OTHER, epoch, seq }
}

#[test]
fn by_arrival_every_message_is_ready_once_and_when_it_comes() {
    let mut harness = Harness::new(Order::Arrival);
    assert_eq!([3, 1, 3, 1].map(|seq| harness.take(1, seq)), [true, true, false, false]);
    assert_eq!(harness.events(), ["1:3", "1:1"]);
    assert_eq!(harness.missing(1), [(2, 2)]);
    assert!(harness.log.has(id(1, 3).into()) && !harness.log.has(id(1, 2).into()));
}

#[test]
fn in_order_a_message_is_ready_when_nothing_is_missing_before_it() {
    let mut harness = Harness::new(Order::Origin);
    for seq in [3, 2, 1] {
        harness.take(1, seq);
    }
    assert_eq!(harness.events(), ["1:1", "1:2", "1:3"]);
}

#[test]
fn what_is_given_up_is_reported_before_the_messages_that_waited_for_it() {
    let mut harness = Harness::new(Order::Origin);
    harness.take(1, 1);
    harness.take(1, 4);
    harness.events();
    harness.give_up(1, (1, u64::MAX));
    assert_eq!(harness.events(), ["lost 1:2-3", "1:4"]);
    assert!(!harness.take(1, 2), "what was lost is never delivered");
}

#[test]
fn numbers_that_are_heard_of_are_missing_until_they_come() {
    let mut harness = Harness::new(Order::Arrival);
    harness.take(1, 1);
    assert!(harness.learn(1, 3, 0));
    assert_eq!(harness.missing(1), [(2, 3)]);
    harness.take(1, 3);
    assert_eq!(harness.missing(1), [(2, 2)]);
}

#[test]
fn nobody_is_told_of_the_loss_of_what_was_sent_before_this_node_joined() {
    for (history, wanted) in [(History::Cached, true), (History::SinceJoin, false)] {
        let mut harness = Harness::new(Order::Origin);
        harness.config.broadcast.history = history;
        harness.learn(1, 4, 2_000);
        harness.take(1, 6);
        assert_eq!(harness.missing(1), if wanted { vec![(1, 5)] } else { vec![(5, 5)] }, "{history:?}");
        assert!(harness.events().is_empty(), "6 waits for 5");
        harness.give_up(1, (1, u64::MAX));
        assert_eq!(harness.events(), ["lost 1:5-5", "1:6"]);
        assert_eq!(matches!(harness.take_old(2, 3, 2_000), InsertResult::New(_)), wanted);
    }
}

#[test]
fn by_arrival_two_epochs_are_open_and_a_third_ends_the_oldest() {
    let mut harness = Harness::new(Order::Arrival);
    for (epoch, seq) in [(1, 1), (1, 3), (2, 1), (1, 2), (2, 3)] {
        assert!(harness.take(epoch, seq));
    }
    assert_eq!(harness.events(), ["1:1", "1:3", "2:1", "1:2", "2:3"]);
    harness.learn(1, 5, 0);
    harness.take(3, 1);
    assert_eq!(harness.events(), ["lost 1:4-5", "3:1"]);
    assert!(!harness.take(1, 6) && harness.take(2, 2));
}

#[test]
fn in_order_the_messages_of_an_epoch_wait_for_the_last_ones_of_the_former() {
    let mut harness = Harness::new(Order::Origin);
    harness.take(1, 1);
    harness.take(1, 3);
    harness.take(2, 1);
    assert_eq!(harness.events(), ["1:1", "waits"], "others may know later ones of epoch 1");
    harness.take(1, 2);
    assert_eq!(harness.events(), ["1:2", "1:3"]);
    harness.with(|log, cx| log.end_waiting(OTHER, cx));
    assert_eq!(harness.events(), ["2:1"]);
    assert!(!harness.take(1, 4), "no message of the former epoch follows");
    assert_eq!(harness.events(), ["lost 1:4-4"]);
}

#[test]
fn own_messages_that_this_process_has_not_sent_show_a_used_epoch() {
    let mut harness = Harness::new(Order::Arrival);
    let own = harness.log.next_id();
    assert!(own.seq == 1 && harness.log.is_own(ME, 7) && !harness.log.is_own(ME, 6));
    harness.with(|log, cx| log.learn(own, Duration::ZERO, cx));
    assert!(harness.events().is_empty());
    harness.with(|log, cx| log.learn(MessageId { seq: 2, ..own }, Duration::ZERO, cx));
    assert_eq!(harness.events(), ["used"]);
    harness.log.use_epoch(9);
    assert_eq!(harness.log.next_id(), MessageId { origin: ME, epoch: 9, seq: 1 });
}

#[test]
fn an_epoch_at_the_end_of_its_range_is_never_opened() {
    // Rule A3: the latest epoch ends the ones before, so one forged state would silence its origin for ever.
    for order in [Order::Arrival, Order::Origin] {
        for epoch in [1 << 63, u64::MAX] {
            let mut harness = Harness::new(order);
            harness.take(1, 1);
            assert!(!harness.learn(epoch, 5, 0), "nobody is asked for it");
            assert!(harness.take(1, 2));
            assert_eq!(harness.events(), ["1:1", "1:2"]);
        }
    }
}

// Rule A3.
#[test]
fn a_stored_set_with_an_epoch_at_the_end_of_its_range_is_damaged() {
    for (epoch, whole) in [((1_u64 << 63) - 1, Some(())), (1 << 63, None)] {
        let mut bytes = vec![2];
        for word in [OTHER.0, epoch, 1] {
            bytes.extend(word.to_le_bytes());
        }
        bytes.extend([0; 2]);
        assert_eq!(Log::new(ME, 8).decode_seen(&bytes), whole);
    }
}

// Rule C1.
#[test]
fn a_message_that_was_missing_before_a_restart_is_asked_for_after_it() {
    // The disk tells no ages, and only what has been missing for a while is asked for.
    let mut harness = Harness::new(Order::Arrival);
    harness.take(1, 2);
    let bytes = harness.log.encode_seen(Order::Arrival);
    let mut again = Log::new(ME, 8);
    assert_eq!(again.decode_seen(&bytes), Some(()));
    again.join(Time::from_secs(5), &BroadcastConfig::relay());
    let missing = |after: u64| -> Vec<(u64, u64)> {
        again.missing_for(OTHER, 1, Duration::from_secs(1), Time::from_secs(5 + after)).collect()
    };
    assert_eq!((missing(0), missing(2)), (vec![], vec![(1, 1)]));
}

#[test]
fn a_message_is_ready_when_the_set_that_holds_it_is_durable() {
    let mut harness = Harness::new(Order::Arrival);
    harness.config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    harness.take(1, 1);
    harness.take(1, 2);
    assert_eq!(harness.events(), ["store 1"], "one writing is under way at a time");
    harness.with(|log, cx| log.on_stored(1, cx));
    assert_eq!(harness.events(), ["1:1", "store 2"]);
    harness.with(|log, cx| log.on_stored(2, cx));
    assert_eq!(harness.events(), ["1:2"]);
}

#[test]
fn a_set_that_is_written_while_a_third_epoch_begins_can_be_restored() {
    let mut harness = Harness::new(Order::Arrival);
    harness.config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    for (epoch, seq) in [(1, 2), (2, 1)] {
        harness.take(epoch, seq);
    }
    harness.with(|log, cx| log.on_stored(1, cx));
    harness.with(|log, cx| log.on_stored(2, cx));
    harness.events();
    harness.take(3, 1);
    let stored = core::iter::from_fn(|| harness.log.pop_event());
    let bytes =
        stored.filter_map(|event| if let Event::Store { bytes, .. } = event { Some(bytes) } else { None });
    for bytes in bytes.collect::<Vec<_>>() {
        assert_eq!(Log::new(ME, 8).decode_seen(&bytes), Some(()));
    }
}

#[test]
fn a_state_lists_what_is_missing_and_what_was_dropped() {
    let mut harness = Harness::new(Order::Arrival);
    for seq in [2, 3, 6, 7] {
        harness.take(1, seq);
    }
    harness.events();
    assert_eq!(harness.state(1), (2, 7, vec![(4, 5)]));
    harness.give_up(1, (4, 4));
    assert_eq!(harness.state(1), (2, 7, vec![(4, 4), (5, 5)]));
    let two = harness.log.cache.bytes() / 2;
    harness.log.shrink(two);
    harness.events();
    assert_eq!(harness.state(1), (6, 7, vec![]), "the oldest go first");
    harness.take(1, 1);
    harness.events();
    assert_eq!(harness.state(1), (1, 7, vec![(2, 4), (5, 5)]), "what an older one uncovers is listed again");
}

#[test]
fn a_fingerprint_changes_with_the_highest_number_and_ends_with_the_membership() {
    let mut harness = Harness::new(Order::Arrival);
    assert_eq!(harness.log.fingerprint(OTHER), None);
    harness.take(1, 2);
    let before = harness.log.fingerprint(OTHER);
    harness.take(1, 1);
    assert_eq!(harness.log.fingerprint(OTHER), before, "a message below the top changes nothing");
    harness.learn(1, 3, 0);
    assert_ne!(harness.log.fingerprint(OTHER), before);
    harness.events();
    harness.with(|log, cx| log.on_absent(OTHER, cx));
    assert!(harness.log.fingerprint(OTHER).is_none() && harness.log.cache.len() == 0);
    assert!(!harness.log.on_present(OTHER, |epoch| epoch == 0) && harness.log.fingerprint(OTHER).is_none());
    assert!(harness.log.on_present(OTHER, |_| true) && harness.log.fingerprint(OTHER).is_some());
    assert!(!harness.take(1, 2), "what was seen is remembered");
}

#[test]
fn an_absent_origin_above_the_limit_evicts_the_first() {
    let mut harness = Harness::new(Order::Arrival);
    let message = |origin| MessageId { origin: NodeId(origin), epoch: 1, seq: 1 }.into();
    let item = encode_item("t", b"x");
    for origin in 10..=10 + ABSENT_MAX as u64 {
        assert_eq!(harness.log.has(message(10)), origin > 10);
        let fresh = Fresh { id: message(origin), item: &item, age: Duration::ZERO, hops: 1, hidden: false };
        harness.with(|log, cx| {
            log.take(&fresh, cx);
            log.on_absent(NodeId(origin), cx);
        });
    }
    assert!(!harness.log.has(message(10)), "the message may be delivered again");
    assert!(harness.log.has(message(11)));
}
