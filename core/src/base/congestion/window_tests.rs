//! One test for each rule that moves the window, paces the data or places a marker (rule C16).

use alloc::vec::Vec;

use super::*;

const START: Time = Time::from_secs(100);
const KIB: u64 = 1_024;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a path in slow start that has just been used, with this round trip in milliseconds.
fn path(round_trip: u64, window: u64) -> Path {
    Path { window, sent_at: START, congested_at: START, ..Path::default() }.measuring(round_trip)
}

impl Path {
    /// Replaces the recent samples of the round trip.
    fn measuring(mut self, round_trip: u64) -> Self {
        for _ in 0..3 {
            self.delay.measure(ms(round_trip), false);
        }
        self
    }

    fn transmit(&mut self, bytes: u64, now: Time) {
        self.on_sent(usize::try_from(bytes).expect("it is small"), now);
        self.on_transmitted();
    }

    /// Sends `bytes` and a marker that is echoed after the current round trip. Returns the new window.
    fn window_after_round(mut self, bytes: u64, paths: usize) -> u64 {
        self.transmit(bytes, START);
        self.on_marker(1, START);
        self.on_marker_echo(1, paths, START + self.delay.current());
        self.window
    }

    /// Sends datagrams of this size and loses every second one, until the rate is limited or 2 s have passed.
    fn policed(mut self, size: usize) -> Self {
        for tag in 0..200 {
            let now = START + ms(10) * tag;
            self.transmit(KIB, now);
            self.on_marker(tag, now);
            self.on_datagram(size, now);
            if tag % 2 == 0 {
                self.on_marker_echo(tag, 1, now + ms(10));
            }
            if self.limit.is_active() {
                break;
            }
        }
        self
    }

    /// Reports the loss of a first transmission while `in_flight` later bytes are in flight.
    fn after_loss(mut self, in_flight: u64) -> Self {
        self.transmit(KIB, START);
        self.on_marker(1, START);
        self.on_marker_echo(1, 1, START + self.delay.current());
        self.transmit(in_flight, START + self.delay.current());
        self.on_lost(1);
        self
    }
}

#[test]
fn idle_path_restarts_from_the_initial_window() {
    let window_after = |idle| {
        let mut path = path(10, 1_024 * KIB);
        path.transmit(KIB, START + idle);
        path.window
    };
    assert_eq!([SILENCE_MAX / 2, SILENCE_MAX].map(window_after), [1_024 * KIB, WINDOW_INITIAL]);
}

#[test]
fn short_pause_does_not_raise_the_window_of_a_path_with_a_queue() {
    let window_after = |idle| {
        let mut path = path(10, WINDOW_MIN).measuring(50);
        path.transmit(KIB, START + idle);
        path.window
    };
    assert_eq!([SILENCE_MAX, SILENCE_MAX * 5].map(window_after), [WINDOW_MIN, WINDOW_INITIAL]);
}

#[test]
fn only_a_long_path_is_paced() {
    let is_open_after_burst = |round_trip| {
        let mut path = path(round_trip, 100 * KIB);
        path.transmit(50 * KIB, START);
        path.is_open(START)
    };
    assert_eq!([19, 20].map(is_open_after_burst), [true, false]);
}

#[test]
fn window_grows_only_if_it_is_full_or_pacing_holds_data_back() {
    assert_eq!(path(10, 100 * KIB).window_after_round(50 * KIB, 1), 100 * KIB);
    assert_eq!(path(10, 100 * KIB).window_after_round(100 * KIB, 1), 200 * KIB);
    assert_eq!(path(100, 100 * KIB).window_after_round(50 * KIB, 1), 150 * KIB);
}

#[test]
fn new_path_pauses_after_its_first_marker() {
    let mut path = Path::default();
    path.transmit(KIB, START);
    path.on_marker(1, START);
    assert!(!path.is_open(START) && path.is_open(START + FIRST_MARKER_PAUSE));
}

#[test]
fn probed_round_trip_exposes_a_queue_ahead_of_the_first_markers() {
    let mut path = Path::default();
    path.seed_round_trip(|| Some(ms(10)));
    assert_eq!(path.measuring(200).delay.queueing(), ms(190));
}

#[test]
fn probed_jitter_is_not_taken_for_a_queue() {
    let mut seeded = path(10, WINDOW_INITIAL);
    seeded.seed_jitter(ms(30));
    assert!(!seeded.measuring(30).delay.has_queue());
    assert!(path(10, WINDOW_INITIAL).measuring(30).delay.has_queue());
}

#[test]
fn long_queue_shrinks_the_window_to_what_the_path_delivers_but_at_most_by_half() {
    let window_after = |round_trip| path(400, 96 * KIB).measuring(round_trip).window_after_round(96 * KIB, 1);
    assert_eq!([600, 2_000].map(window_after), [56 * KIB, 48 * KIB]);
}

#[test]
fn lost_marker_shrinks_the_window_only_with_a_queue() {
    let has_shrunk = |round_trip| {
        let mut path = path(10, 64 * KIB).measuring(round_trip);
        for (tag, now) in [(1, START), (2, START + ms(500))] {
            path.transmit(32 * KIB, now);
            path.on_marker(tag, now);
        }
        path.on_marker_echo(2, 1, START + ms(500 + round_trip));
        path.window < 64 * KIB
    };
    assert_eq!([10, 20].map(has_shrunk), [false, true]);
}

#[test]
fn overtaken_marker_is_lost_only_after_a_timeout() {
    let mut path = path(10, WINDOW_INITIAL);
    path.on_marker(1, START);

    let timeout = path.timeout();
    assert_eq!(path.detect_loss(1, ms(10), START + timeout).0, 0);
    assert_eq!(path.detect_loss(1, ms(10), START + timeout + ms(1)).0, 1);
}

#[test]
fn many_paths_share_a_minimum_window() {
    let window_with = |paths| path(10, WINDOW_MIN).measuring(500).window_after_round(WINDOW_MIN, paths);
    assert_eq!([FEW_PATHS, 12].map(window_with), [WINDOW_MIN, WINDOW_MIN / 2]);
}

#[test]
fn window_of_half_a_segment_pauses_for_a_round_trip() {
    let mut path = path(10, SEGMENT / 2);
    path.pause_below_one_segment(SEGMENT, ms(10), START);
    assert_eq!(path.next_wake(true), START + ms(10));
}

#[test]
fn loss_without_a_queue_halves_the_window_only_at_a_high_rate() {
    let window_after = |round_trip| path(round_trip, 1_024 * KIB).after_loss(1_024 * KIB).window;
    assert_eq!([1, 200].map(window_after), [512 * KIB, 1_024 * KIB]);
}

#[test]
fn window_shrinks_once_per_round_trip() {
    let mut path = path(1, 1_024 * KIB).after_loss(1_024 * KIB);
    path.on_lost(1);
    assert_eq!(path.window, 512 * KIB);
}

#[test]
fn reduction_starts_from_the_part_of_the_window_that_is_in_use() {
    assert_eq!(path(1, 1_024 * KIB).after_loss(100 * KIB).window, 100 * KIB);
}

#[test]
fn slow_start_ends_at_the_first_sign_of_a_queue() {
    let is_slow_start = |round_trip| path(10, WINDOW_INITIAL).measuring(round_trip).is_slow_start();
    assert_eq!([35, 45].map(is_slow_start), [true, false]);
}

#[test]
fn growth_accelerates_while_there_is_no_queue() {
    let growth_after = |millis| {
        let threshold = NonZeroU64::new(160 * KIB);
        let mut path = Path { threshold, filled: u64::MAX, ..path(20, 160 * KIB) };
        path.grow(160 * KIB, START + ms(millis));
        path.window / KIB - 160
    };
    assert_eq!([0, 60, 120, 180, 10_000].map(growth_after), [10, 20, 40, 80, 80]);
}

#[test]
fn only_a_small_window_grows_while_a_policer_is_suspected() {
    let window_after = |window| {
        let mut path = path(10, window);
        let feedback = Feedback { position: 1, bytes: 1, echoed: 1, lost: 5, sample: ms(10) };
        path.limit.on_echo(feedback, 1, 1, START);
        path.window_after_round(window, 1)
    };
    assert_eq!([WINDOW_MIN, WINDOW_INITIAL].map(window_after), [WINDOW_MIN * 2, WINDOW_INITIAL]);
}

#[test]
fn rate_limit_also_shrinks_the_window() {
    assert_eq!(path(10, 64 * KIB).policed(1_100).window, WINDOW_INITIAL);
}

#[test]
fn data_from_before_a_rate_limit_does_not_grow_the_window() {
    let mut path = path(100, 32 * KIB);
    for tag in 0..60 {
        path.transmit(KIB, START + ms(10) * tag);
        path.on_marker(tag, START + ms(10) * tag);
        path.on_datagram(1_100, START + ms(10) * tag);
    }

    // Every second marker arrives after one round trip.
    let mut limited_windows = Vec::new();
    for tag in (0..60).step_by(2) {
        path.on_marker_echo(tag, 1, START + ms(100) + ms(10) * tag);
        limited_windows.extend(path.limit.is_active().then_some(path.window));
    }
    assert!(limited_windows.len() > 1 && limited_windows.iter().all(|window| *window == WINDOW_INITIAL));
}

#[test]
fn rate_limit_discards_the_jitter_estimate() {
    let mut path = path(10, 64 * KIB);
    path.seed_jitter(ms(50));
    assert!(path.policed(1_100).measuring(20).delay.has_queue());
}

#[test]
fn lost_markers_in_tiny_datagrams_do_not_limit_the_rate() {
    let is_limited = |size| path(10, 64 * KIB).policed(size).limit.is_active();
    assert_eq!([100, 1_100].map(is_limited), [false, true]);
}

#[test]
fn unreachable_path_restarts_from_the_minimum_window_without_a_rate_limit() {
    let mut path = path(10, 64 * KIB).policed(1_100);
    path.on_unreachable(START + ms(5_000));
    assert_eq!((path.window, path.in_flight(), path.is_ramping_up()), (WINDOW_MIN, 0, true));
}

#[test]
fn outage_is_taken_neither_for_a_policer_nor_for_a_queue() {
    let mut path = path(100, WINDOW_MIN);
    for tag in 0..=30 {
        let now = START + ms(100) * tag;
        path.transmit(KIB, now);
        path.on_marker(tag, now);
        path.on_datagram(1_100, now);
    }

    // Only the last marker arrives, over a longer route.
    path.on_marker_echo(30, 1, START + ms(3_400));
    assert_eq!(path.unloaded_round_trip(), Some(ms(400)));
    assert!(path.window >= WINDOW_INITIAL && path.is_ramping_up());
    assert!(path.markers.is_empty() && !path.limit.suspects_policer());
}

#[test]
fn long_and_policed_paths_get_more_markers() {
    let spacing = |path: Path| {
        let mut path = Path { window: 256 * KIB, ..path };
        (1..100).find(|_| {
            path.transmit(KIB, path.sent_at);
            path.needs_marker()
        })
    };

    let paths = [path(10, 0), path(20, 0), path(10, 64 * KIB).policed(1_100)];
    assert_eq!(paths.map(spacing), [32, 16, 8].map(Some));
}

#[test]
fn retransmission_is_followed_by_a_marker() {
    let mut path = path(10, WINDOW_INITIAL);
    path.transmit(100, START);
    assert!(!path.needs_marker());

    path.on_lost(1);
    assert!(path.needs_marker());
}

#[test]
fn polls_back_off_up_to_a_limit() {
    let mut path = path(10, WINDOW_INITIAL);
    path.transmit(WINDOW_INITIAL, START);

    let mut now = START;
    let intervals: [Duration; 20] = core::array::from_fn(|_| {
        path.on_marker(1, now);
        let sent = core::mem::replace(&mut now, path.poll_at());
        now.since(sent)
    });
    assert_eq!([intervals[0], intervals[2], intervals[19]], [path.timeout(), path.timeout() * 2, POLL_MAX]);
}

#[test]
fn path_with_a_long_queue_is_busy_even_with_nothing_in_flight() {
    let is_busy = |round_trip| path(10, WINDOW_INITIAL).measuring(round_trip).is_busy();
    assert_eq!([70, 71].map(is_busy), [false, true]);
}
