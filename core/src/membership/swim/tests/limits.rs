//! The behaviour of membership at its limits.

use core::time::Duration;

use super::support::{datagram, table, verdict};
use crate::api::config::Config;
use crate::api::event::Event;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::base::limits::{
    EXTENSION_BYTES_MAX, FAILURE_REPORTS_MAX, RELAYS_MAX, SUSPICION_AUTHORS_MAX, TURNS_MAX,
};
use crate::base::time::Time;
use crate::membership::swim::sender::PerMemberLimit;
use crate::tests::lan::{Lan, addr, with_ctx};
use crate::wire::{DecodeError, Message, PingReq, Record, RecordBuffer, Verdict};

/// Delivers a message from member 2 to member 1.
fn receive(lan: &mut Lan, message: Message<'_>) {
    let bytes = datagram(lan, 2, 1, &[message]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
}

#[test]
fn indirect_probes_beyond_the_limit_are_ignored() {
    let mut lan = Lan::new(3);
    lan.run(3_000);
    let request = PingReq { seq: 1, target: NodeId(3), calls: false, relayed: false };
    let ignored_after = |lan: &mut Lan, requests| {
        for _ in 0..requests {
            receive(lan, request.into());
        }
        lan.nodes[&1].stats().ignored_relays_full
    };

    assert_eq!(ignored_after(&mut lan, RELAYS_MAX), 0);
    assert_eq!(ignored_after(&mut lan, 1), 1);

    lan.run(2_000);
    assert_eq!(ignored_after(&mut lan, 1), 1, "the earlier probes have ended");
}

#[test]
fn full_rate_limiter_rejects_members_until_next_interval() {
    let mut limit = PerMemberLimit::default();
    let interval = Duration::from_secs(1);
    assert!((1..=TURNS_MAX as u64).all(|id| limit.try_acquire(NodeId(id), interval, Time::ZERO)));
    assert!(!limit.try_acquire(NodeId(1_000), interval, Time::from_millis(999)));
    assert!(limit.try_acquire(NodeId(1_000), interval, Time::from_millis(1_000)));
}

#[test]
fn oldest_failure_report_is_evicted_when_there_are_too_many() {
    let mut members = Lan::new(1).nodes[&1].subsystems().membership.members.clone();
    let last = 100 + FAILURE_REPORTS_MAX as u64;
    with_ctx(Time::from_secs(1), |cx| {
        // The verdicts arrive in the order of their timestamps, and the oldest has the highest id.
        for (timestamp, id) in (0..).zip((100..=last).rev()) {
            members.record_failure_report(NodeId(id), Incarnation::first(1), NodeId(1), timestamp, cx);
        }
    });
    assert!(members.failure_reports.keys().map(|id| id.0).eq(100..last));
}

#[test]
fn excess_confirmations_do_not_shorten_the_suspicion_timeout() {
    let mut config = Config::lan("test");
    config.membership.suspicion_confirmations =
        u8::try_from(SUSPICION_AUTHORS_MAX).expect("the limit fits in a byte");
    assert!(config.validate().is_err(), "the first author counts too");

    config.membership.suspicion_confirmations -= 1;
    let mut lan = Lan::with(8, &config);
    lan.run(3_000);

    let incarnation = lan.nodes[&3].incarnation();
    let deadlines: [Time; SUSPICION_AUTHORS_MAX + 1] = core::array::from_fn(|number| {
        let author = NodeId(50 + number as u64);
        receive(&mut lan, Verdict { author, incarnation, ..verdict(3, MemberState::Suspect) }.into());
        let deadlines = &lan.nodes[&1].subsystems().membership.members.deadlines;
        deadlines.at(crate::membership::swim::Timer::Suspicion(NodeId(3))).expect("member 3 is suspected")
    });

    let [.., below_limit, at_limit, above_limit] = deadlines;
    assert!(at_limit < below_limit, "{deadlines:?}");
    assert_eq!(above_limit, at_limit);
}

#[test]
fn record_with_extensions_above_limit_is_undecodable() {
    let lan = Lan::new(1);
    let mut buffer = RecordBuffer::new();
    let local = table(&lan, 1).get(NodeId(1)).expect("a node knows itself");
    let record = local.record(&mut buffer).expect("the local entry has a record");
    let error = |total: usize| {
        // The record already ends with a capability extension of five bytes.
        let len = total - 5;
        let header = [200, u8::try_from(len - 2).expect("the length fits in a byte")];
        Record::read(&[record.bytes(), &header, &vec![0; len - 2]].concat()).err()
    };

    assert_eq!(error(EXTENSION_BYTES_MAX), None);
    assert_eq!(error(EXTENSION_BYTES_MAX + 1), Some(DecodeError::Invalid("extensions")));
}
