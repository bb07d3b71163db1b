//! One test for each rule that detects a loss, moves the window or paces the data (rule C16).

use super::super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Sends datagrams of one segment, each with its transmission number as its marker.
#[derive(Clone, Default)]
struct Sender {
    path: Path,
    now: Time,
    tag: u32,
}

impl Sender {
    /// Returns a sender with a window of 64 segments, and a steady round trip of 100 ms.
    fn warm() -> Self {
        let mut sender = Self::default();
        for count in [16, 32].into_iter().chain([1; 100]) {
            sender.round(count, 0, 100);
        }
        assert_eq!(sender.segments(), 64);
        sender
    }

    const fn segments(&self) -> u64 {
        self.path.window.bytes() / SEGMENT / 8 * 8
    }

    const fn window(&self) -> u64 {
        self.path.window.bytes()
    }

    fn send(&mut self, count: u64) {
        for _ in 0..count {
            self.path.on_sent(1_024, self.now);
            self.mark();
        }
    }

    fn mark(&mut self) {
        self.tag += 1;
        self.path.on_transmitted();
        self.path.on_marker(self.tag, self.now);
        self.now = self.now + Duration::from_micros(1);
    }

    /// Echoes the last marker after a delay. Returns the number of datagrams that then count as lost.
    fn echo(&mut self, millis: u64, has_arrived: impl Fn(&Record) -> bool) -> usize {
        self.now = self.now + ms(millis);
        let echo = self.path.on_echo(self.tag, has_arrived, 1, self.now).expect("the marker is in flight");
        self.path.check();
        echo.lost.len()
    }

    /// Sends datagrams, of which the first are lost, and receives one receipt for all of them.
    fn round(&mut self, count: u64, lost: u64, round_trip: u64) -> usize {
        let last_lost = self.path.transmissions() + lost;
        self.send(count);
        self.echo(round_trip, |record| record.transmission > last_lost)
    }
}

#[test]
fn window_grows_only_while_half_of_it_is_in_flight() {
    let has_grown = |count| {
        let mut sender = Sender::warm();
        let before = sender.window();
        sender.round(count, 0, 100);
        sender.window() > before
    };
    assert_eq!([30, 40].map(has_grown), [false, true]);
}

#[test]
fn each_lost_byte_shrinks_the_window_by_one_byte() {
    let mut sender = Sender::warm();
    let before = sender.window();
    assert_eq!(sender.round(20, 5, 100), 5);
    assert_eq!(sender.window(), before - 5 * SEGMENT);
}

#[test]
fn losses_of_one_round_leave_half_of_the_window() {
    let mut sender = Sender::warm();
    sender.round(64, 63, 100);
    assert_eq!(sender.segments(), 32);
}

#[test]
fn gain_falls_after_a_lossy_round_and_returns_after_clean_ones() {
    let mut sender = Sender::warm();
    sender.round(30, 10, 100);
    assert!(!sender.path.is_ramping_up());

    for _ in 0..4 {
        sender.round(30, 0, 100);
    }
    assert!(sender.path.is_ramping_up());
}

#[test]
fn pauses_of_a_sender_with_random_loss_do_not_lower_its_window() {
    let window_with = |pause| {
        let mut sender = Sender::warm();
        for _ in 0..50 {
            sender.round(10, 1, 100);
            sender.now = sender.now + ms(pause);
        }
        sender.window()
    };
    assert_eq!(window_with(1_000), window_with(0));
    assert!(window_with(1_000) >= WINDOW_INITIAL - SEGMENT);
}

#[test]
fn overtaken_datagram_is_lost_only_once_jitter_cannot_explain_it() {
    let mut sender = Sender::warm();
    for round_trip in [130, 100, 130] {
        sender.round(1, 0, round_trip);
    }
    assert_eq!(sender.round(2, 1, 100), 0);
    assert!(sender.path.poll_at() <= sender.now);

    sender.mark();
    assert_eq!([true, false].map(|has_arrived| sender.clone().echo(100, |_| has_arrived)), [0, 1]);
}

#[test]
fn losses_of_an_outage_do_not_shrink_the_window() {
    let mut sender = Sender::warm();
    sender.send(64);
    for _ in 0..OUTAGE_POLLS {
        sender.now = sender.path.poll_at();
        sender.mark();
    }

    assert!(sender.echo(100, |_| false) >= 64);
    assert_eq!(sender.segments(), 64);
}

#[test]
fn level_delay_drains_the_window_and_then_counts_as_a_longer_route() {
    let mut sender = Sender::warm();
    let mut windows = Vec::new();
    while sender.path.unloaded_round_trip() < Some(ms(400)) {
        sender.round(sender.window() / SEGMENT, 0, 400);
        windows.push(sender.window());
        assert!(windows.len() < 8, "{windows:?}");
    }

    let [.., halved, quartered, restored] = windows[..] else { panic!("{windows:?}") };
    assert!(quartered == halved / 2 && restored >= halved * 2, "{windows:?}");
}

#[test]
fn first_round_trip_after_an_outage_replaces_the_minimum() {
    let mut sender = Sender::warm();
    sender.path.on_unreachable(sender.now);

    sender.round(2, 0, 230);
    assert!(sender.path.unloaded_round_trip() >= Some(ms(230)));
}

#[test]
fn longer_route_is_recognised_despite_jitter() {
    let mut sender = Sender::warm();

    // The sender fills too little of its window to divide it by three, so only the time can end the plateau.
    for round_trip in [230, 230, 230, 230, 230, 230, 195].into_iter().cycle().take(35) {
        sender.round(2, 0, round_trip);
    }
    assert!(sender.path.unloaded_round_trip() >= Some(ms(195)));
}

#[test]
fn idle_path_restarts_from_the_initial_window() {
    let segments_after = |idle| {
        let mut sender = Sender::warm();
        sender.now = sender.now + idle;
        sender.send(1);
        sender.segments()
    };
    assert_eq!([SILENCE_MAX / 2, SILENCE_MAX].map(segments_after), [64, 16]);
}

#[test]
fn first_window_is_paced_over_the_expected_round_trip() {
    let is_open_after_burst = |round_trip| {
        let mut sender = Sender { now: Time::from_secs(1), ..Sender::default() };
        sender.path.expect_round_trip(|| ms(round_trip));
        sender.send(12);
        sender.path.is_open(sender.now)
    };
    assert_eq!([1, 100].map(is_open_after_burst), [true, false]);
}

#[test]
fn polls_back_off_and_their_records_are_bounded() {
    let mut sender = Sender::warm();
    for _ in 0..RECORDS_MAX + 10 {
        sender.mark();
    }
    sender.path.check();
    assert!(sender.path.poll_at().since(sender.now).abs_diff(POLL_MAX) < ms(1));
}

#[test]
fn late_echo_from_an_unreachable_member_measures_the_round_trip() {
    let mut sender = Sender::default();
    sender.send(16);
    sender.path.on_unreachable(sender.now + SILENCE_MAX);
    assert!(sender.path.has_passed(16) && !sender.path.is_full());

    sender.echo(3_000, |_| true);
    assert!(sender.path.timeout() > ms(3_000));
}
