//! Crashes many members simultaneously during a stream of broadcasts, and measures the survivors' missed and
//! late deliveries.

use core::time::Duration;

use bruit_core::{MessageId, Time};
use std::collections::BTreeMap;

use super::recorder::{self, NO_CHECKS, Recorder};
use bruit_sim::{Index, Random, Sim};

/// The time from one message to the next.
const INTERVAL: Duration = Duration::from_millis(100);
/// The number of messages sent before the crash. The same number is sent after it. The crash occurs just
/// after a message is sent.
const MESSAGES: u32 = 20;
/// The time to wait for late deliveries.
const DRAIN_TIME: Duration = Duration::from_secs(20);

/// The result for the surviving members.
#[derive(Clone, Copy, Debug)]
pub(super) struct CrashOutcome {
    pub(super) survivors: usize,
    pub(super) messages: usize,
    /// The number of missing deliveries, counting only messages that reached at least one survivor.
    pub(super) missing: usize,
    /// The highest delivery latency of the messages sent before the crash (index 0) and after it (index 1).
    /// Latency is measured from the crash or from the first delivery at a survivor, whichever is later.
    pub(super) slowest: [Duration; 2],
    /// The number of deliveries that exceeded the latency bound, measured like `slowest`.
    pub(super) late: usize,
}

/// Crashes `percent` of the members during a stream of broadcasts.
pub(super) fn collapse(sim: &mut Sim<Recorder>, percent: usize, seed: u64, bound: Duration) -> CrashOutcome {
    let mut random = Random::new(seed, 0x434f, 0);
    let mut members: Vec<Index> = sim.cluster().running().collect();
    random.shuffle(&mut members);
    let survivors = members.split_off(members.len() * percent / 100);

    recorder::clear(sim);
    let mut sent_messages: Vec<(Time, MessageId)> = Vec::new();
    for number in 1..=MESSAGES {
        // Members that are about to crash send messages as well.
        let sender = if number % 3 == 0 { &members } else { &survivors };
        let sender = sender[random.position(sender.len())];
        sent_messages.push((sim.now(), recorder::broadcast(sim, sender, vec![b'x'; 64], None)));
        if number < MESSAGES {
            sim.run_for(INTERVAL).expect(NO_CHECKS);
        }
    }

    sim.run_for(INTERVAL / 10).expect(NO_CHECKS);
    for index in &members {
        sim.crash(*index).expect(NO_CHECKS);
    }
    let crashed_at = sim.now();

    for _ in 0..MESSAGES {
        let sender = survivors[random.position(survivors.len())];
        sent_messages.push((sim.now(), recorder::broadcast(sim, sender, vec![b'y'; 64], None)));
        sim.run_for(INTERVAL).expect(NO_CHECKS);
    }

    sim.run_for(DRAIN_TIME).expect(NO_CHECKS);
    summarise(sim, &survivors, &sent_messages, crashed_at, bound)
}

fn summarise(
    sim: &Sim<Recorder>,
    survivors: &[Index],
    sent_messages: &[(Time, MessageId)],
    crashed_at: Time,
    bound: Duration,
) -> CrashOutcome {
    let mut delivery_times: BTreeMap<MessageId, Vec<Time>> = BTreeMap::new();
    for recorder in survivors.iter().filter_map(|index| sim.cluster().process(*index)) {
        for delivery in &recorder.deliveries {
            delivery_times.entry(delivery.id).or_default().push(delivery.at);
        }
    }

    let mut missing = 0;
    let mut late = 0;
    let mut slowest = [Duration::ZERO; 2];
    for (at, id) in sent_messages {
        let Some(times) = delivery_times.get(id) else { continue };
        missing += survivors.len() - times.len();
        let first = times.iter().copied().fold(Time::MAX, Time::min).max(crashed_at);
        let slowest = &mut slowest[usize::from(*at >= crashed_at)];
        for time in times {
            *slowest = (*slowest).max(time.since(first));
            late += usize::from(time.since(first) > bound);
        }
    }
    CrashOutcome { survivors: survivors.len(), messages: delivery_times.len(), missing, slowest, late }
}
