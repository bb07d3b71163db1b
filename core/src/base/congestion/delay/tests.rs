//! One test for each rule that tells a queue from jitter and from a longer route (rule C16).

use super::*;

const WINDOW: u64 = 64 << 10;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the estimate of a path with this round trip and jitter, after three samples under load.
fn delay(base: u64, jitter: u64, samples: [u64; 3]) -> Delay {
    let mut delay = Delay::default();
    delay.measure(ms(base), true);
    delay.measure(ms(base + jitter), true);
    for sample in samples {
        delay.measure(ms(sample), false);
    }
    delay
}

/// Returns the shortest level round trip that counts as a queue.
fn shortest_queue(base: u64, jitter: u64) -> Option<u64> {
    (base..1_000).find(|sample| delay(base, jitter, [*sample; 3]).has_queue())
}

/// Judges a level round trip for 2 s, in which the window has shrunk to a quarter. Returns the window that a
/// route change restores.
fn restored_window(round_trip: u64, in_flight: [u64; 2], lost: u32) -> Option<u64> {
    let mut delay = delay(10, 0, [round_trip; 3]);
    delay.judge(WINDOW, false, in_flight[0], lost, Time::ZERO);

    (1..40).zip(in_flight.into_iter().cycle()).find_map(|(step, in_flight)| {
        match delay.judge(WINDOW / 4, false, in_flight, lost, Time::from_millis(step * 50)) {
            Verdict::RouteChanged { window } => Some(window),
            Verdict::Acceptable | Verdict::Delayed => None,
        }
    })
}

#[test]
fn two_long_samples_are_no_queue() {
    assert_eq!(delay(10, 0, [10, 500, 500]).queueing(), Duration::ZERO);
}

#[test]
fn queue_has_a_minimum_length_that_grows_with_the_round_trip() {
    assert_eq!([shortest_queue(10, 0), shortest_queue(320, 0)], [Some(15), Some(341)]);
}

#[test]
fn delay_within_the_spread_of_the_samples_is_no_queue() {
    assert!(!delay(10, 0, [20, 40, 20]).has_queue());
    assert!(delay(10, 0, [20, 25, 20]).has_queue());
}

#[test]
fn short_jitter_gets_a_wider_margin_than_long_jitter() {
    assert_eq!([shortest_queue(10, 10), shortest_queue(10, 80)], [Some(10 + 26), Some(10 + 121)]);
}

#[test]
fn long_delay_of_an_unloaded_path_is_no_jitter() {
    assert_eq!([90, 91].map(|jitter| delay(10, jitter, [10; 3]).jitter()), [JITTER_MAX, Duration::ZERO]);
}

#[test]
fn jitter_decays_while_the_unloaded_samples_are_level() {
    let mut delay = delay(10, 16, [10; 3]);
    delay.measure(ms(10), true);
    assert_eq!(delay.jitter(), ms(15));
}

#[test]
fn rising_delay_excludes_the_jitter_and_a_share_of_the_round_trip() {
    let is_rising = |sample| delay(320, 10, [sample; 3]).is_rising();
    assert_eq!([379, 380].map(is_rising), [false, true]);
}

#[test]
fn jitter_counts_towards_what_a_path_delivers() {
    assert_eq!([0, 25].map(|jitter| delay(50, jitter, [100; 3]).without_queue(1_000)), [500, 750]);
}

#[test]
fn only_a_long_queue_is_a_delay() {
    let verdict = |sample| delay(10, 0, [sample; 3]).judge(WINDOW, false, WINDOW, 0, Time::ZERO);
    assert_eq!([130, 131].map(verdict), [Verdict::Acceptable, Verdict::Delayed]);
}

#[test]
fn level_delay_under_a_varying_load_is_a_longer_route() {
    assert_eq!(restored_window(200, [4_000, 8_000], 0), Some(WINDOW));
}

#[test]
fn level_delay_is_no_longer_route_if_a_full_queue_explains_it() {
    assert_eq!(restored_window(200, [7_000, 8_000], 0), None, "the load is steady");
    assert_eq!(restored_window(200, [4_000, 8_000], 1), None, "the queue overflows");
    assert_eq!(restored_window(39, [4_000, 8_000], 0), None, "the queue is short");
}

#[test]
fn lasting_delay_at_the_minimum_window_becomes_the_base() {
    let base_after = |is_minimal| {
        let mut delay = delay(10, 0, [200; 3]);
        for now in [Time::ZERO, Time::ZERO + EXTERNAL_DELAY_AFTER] {
            delay.judge(WINDOW, is_minimal, WINDOW, 0, now);
        }
        delay.base()
    };
    assert_eq!([false, true].map(base_after), [Some(ms(10)), Some(ms(200))]);
}
