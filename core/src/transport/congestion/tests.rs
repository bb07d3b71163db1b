//! Paths that send as much as they may through one bottleneck.

mod rules;

use super::*;
use crate::base::sorted::SortedSet;

const DATAGRAM: u32 = 1_100;

/// A drop-tail link, and the paths that share it.
struct Bottleneck {
    paths: Vec<Path>,
    /// The time to transmit one datagram, the longest wait in the queue, and the round trip without queueing.
    service: Duration,
    queue: Duration,
    round_trip: Duration,
    /// Every datagram with a multiple of this number is lost after the link has carried it.
    loses_every: u32,
    datagrams: u32,
    now: Time,
    free_at: Time,
    echoes: VecDeque<(Time, usize, u32)>,
    tags: u32,
    arrived: SortedSet<u32>,
}

#[derive(Debug, Default)]
struct Outcome {
    delivered: u32,
    dropped: u32,
    longest_wait: Duration,
}

impl Bottleneck {
    fn new(paths: usize, bytes_per_second: u32, queue_millis: u64) -> Self {
        Self {
            paths: vec![Path::default(); paths],
            service: Duration::from_secs(1) * DATAGRAM / bytes_per_second,
            queue: Duration::from_millis(queue_millis),
            round_trip: Duration::from_millis(2),
            loses_every: u32::MAX,
            datagrams: 0,
            now: Time::ZERO,
            free_at: Time::ZERO,
            echoes: VecDeque::new(),
            tags: 0,
            arrived: SortedSet::new(),
        }
    }

    fn run(&mut self, seconds: u32) -> Outcome {
        let mut outcome = Outcome::default();
        let count = self.paths.len();

        for _ in 0..seconds * 1_000 {
            self.now = self.now + Duration::from_millis(1);
            while let Some(&(_, index, tag)) = self.echoes.front().filter(|echo| echo.0 <= self.now) {
                self.echoes.pop_front();
                self.arrived.insert(tag);
                let has_arrived =
                    |record: &Record| record.marker.is_some_and(|tag| self.arrived.contains(&tag));
                self.paths[index].on_echo(tag, has_arrived, count, self.now);
            }
            for index in 0..count {
                self.send(index, &mut outcome);
            }
        }
        outcome
    }

    fn send(&mut self, index: usize, outcome: &mut Outcome) {
        let now = self.now;
        let path = &mut self.paths[index];
        while path.next_wake(true) <= now {
            let wait = self.free_at.since(now);
            let fits = wait <= self.queue;
            let has_data = path.is_open(now);
            if has_data {
                self.datagrams += 1;
                path.on_sent(DATAGRAM as usize, now);
                self.free_at = now + wait + self.service * u32::from(fits);
                outcome.delivered += u32::from(fits);
                outcome.dropped += u32::from(!fits);
                outcome.longest_wait = outcome.longest_wait.max(wait);
            }

            self.tags += 1;
            path.on_marker(self.tags, now);
            if fits && !(has_data && self.datagrams.is_multiple_of(self.loses_every)) {
                self.echoes.push_back((self.free_at.max(now) + self.round_trip, index, self.tags));
            }
        }
    }

    /// Runs for ten seconds, and asserts a link utilisation of at least 80 % and a drop rate of at most 10 %.
    #[track_caller]
    fn assert_efficient(&mut self) -> Outcome {
        let outcome = self.run(10);
        assert!(self.service * outcome.delivered >= Duration::from_secs(8), "{outcome:?}");
        assert!(outcome.dropped * 10 <= outcome.delivered, "{outcome:?}");
        outcome
    }
}

// Rule C16.
#[test]
fn delay_stays_low_with_deep_queue() {
    for paths in [1, 4] {
        let mut link = Bottleneck::new(paths, 125_000, 10_000);
        link.run(10);
        let outcome = link.assert_efficient();
        assert!(outcome.longest_wait < DELAY_MAX * 3, "{paths} paths: {outcome:?}");
    }
}

// Rule C16.
#[test]
fn shallow_queue_rarely_overflows() {
    let mut link = Bottleneck::new(2, 1_250_000, 20);
    link.run(2);
    link.assert_efficient();
}

// Rule C16.
#[test]
fn throughput_recovers_after_route_gets_longer() {
    let mut link = Bottleneck::new(1, 125_000, 10_000);
    link.run(2);
    link.round_trip = Duration::from_millis(200);
    link.run(20);
    link.assert_efficient();
}

// Rule C16.
#[test]
fn traffic_to_a_silent_member_is_bounded() {
    let mut link = Bottleneck::new(1, 125_000, 10_000);
    link.round_trip = Duration::from_secs(100);
    let outcome = link.run(10);

    assert_eq!(u64::from(outcome.delivered), WINDOW_INITIAL.div_ceil(DATAGRAM.into()));
    assert!(link.tags - outcome.delivered < 32, "{} markers", link.tags);
    assert!(link.paths[0].is_unreachable(link.now));
}

// Rule C16.
#[test]
fn random_loss_does_not_limit_a_long_path() {
    let mut link = Bottleneck::new(1, 1_250_000, 200);
    link.round_trip = Duration::from_millis(150);
    link.loses_every = 37;
    link.run(5);
    link.assert_efficient();
}

// Rule C16.
#[test]
fn policer_drops_less_than_a_third() {
    let mut link = Bottleneck::new(1, 500_000, 3);
    link.round_trip = Duration::from_millis(80);
    link.run(5);

    let outcome = link.run(20);
    assert!(link.service * outcome.delivered >= Duration::from_secs(10), "{outcome:?}");
    assert!(outcome.dropped * 2 < outcome.delivered, "{outcome:?}");
}

#[test]
fn small_mtu_is_confirmed_only_while_short_datagrams_arrive_and_long_ones_do_not() {
    let mut detector = BlackHoleDetector::default();
    for _ in 0..6 {
        assert!(!detector.is_confirmed());
        detector.on_lost(DatagramSize::Long);
        detector.on_echoed(DatagramSize::Short);
    }
    assert!(detector.is_confirmed());

    let mut lossy = detector;
    lossy.on_lost(DatagramSize::Short);
    assert!(!lossy.is_confirmed());

    detector.on_echoed(DatagramSize::Long);
    assert!(!detector.is_suspected());
}
