//! One test for each rule that sets, raises or lifts the rate limit (rule C16).

use super::*;

/// A stream with a marker after every 1,000 bytes.
#[derive(Default)]
struct Flow {
    limit: RateLimit,
    paths: usize,
    position: u64,
    now: Time,
}

impl Flow {
    /// Returns a flow that is limited to 80 kB/s.
    fn limited() -> Self {
        let mut flow = Self::default();
        flow.until_lowered(1, 10);
        flow
    }

    /// Returns a flow whose loss of 50 % has just been found to be random.
    fn lossy() -> Self {
        let mut flow = Self::default();
        flow.until_lifted(1, 20).expect("the loss does not depend on the rate");
        flow
    }

    /// Echoes a marker after `lost` lost ones and a pause. Returns the limit if it was lowered.
    fn echo(&mut self, lost: u32, pause_millis: u64) -> Option<u64> {
        let bytes = u64::from(lost + 1) * 1_000;
        self.position += bytes;
        self.now = self.now + Duration::from_millis(pause_millis);

        let sample = Duration::from_millis(10);
        let feedback = Feedback { position: self.position, bytes, echoed: 1, lost, sample };
        self.limit.on_echo(feedback, self.position, self.paths, self.now)
    }

    /// Repeats an echo until the limit is lowered. Returns the number of echoes and the limit.
    fn until_lowered(&mut self, lost: u32, pause_millis: u64) -> Option<(u32, u64)> {
        (1..2_000).find_map(|count| Some((count, self.echo(lost, pause_millis)?)))
    }

    /// Repeats an echo until a limit is lifted, and returns the number of echoes.
    fn until_lifted(&mut self, lost: u32, pause_millis: u64) -> Option<u32> {
        (1..2_000).find(|_| {
            let was_active = self.limit.is_active();
            self.echo(lost, pause_millis);
            was_active && !self.limit.is_active()
        })
    }
}

#[test]
fn heavy_loss_limits_the_rate_to_four_fifths_of_what_arrived() {
    assert_eq!(Flow::default().until_lowered(1, 10), Some((UNLIMITED.markers, 80_000)));
}

#[test]
fn light_loss_does_not_limit_the_rate() {
    let mut flow = Flow::default();
    assert!((0..1_000).all(|count| flow.echo(u32::from(count % 5 == 0), 10).is_none()));
}

#[test]
fn usual_loss_raises_the_threshold_by_a_limited_amount() {
    // Returns whether losing one marker per `echoes` limits the rate, after losing one per `usual_echoes`.
    let is_limited = |usual_echoes: u32, echoes: u32| {
        let mut flow = Flow::default();
        let mut lose_every =
            |period| (1..=1_000).any(|count| flow.echo(u32::from(count % period == 0), 10).is_some());
        assert!(!lose_every(usual_echoes));
        lose_every(echoes)
    };

    assert!(is_limited(u32::MAX, 3));
    assert!(!is_limited(9, 3));
    assert!(is_limited(4, 2));
}

#[test]
fn limited_path_needs_less_evidence() {
    assert_eq!(Flow::limited().until_lowered(1, 20), Some((LIMITED.markers, 40_000)));
}

#[test]
fn one_burst_of_losses_does_not_limit_the_rate() {
    assert_eq!(Flow::default().echo(100, 200), None);
}

#[test]
fn two_overwhelming_bursts_limit_the_rate() {
    assert_eq!(Flow::default().until_lowered(10, 200).map(|(echoes, _)| echoes), Some(2));
}

#[test]
fn policer_is_suspected_after_half_of_the_evidence() {
    let mut flow = Flow::default();
    let echoes = (1..100).find(|_| flow.echo(1, 10).is_none() && flow.limit.suspects_policer());
    assert!(echoes.is_some_and(|echoes| echoes <= UNLIMITED.markers / 2), "{echoes:?}");
}

#[test]
fn idle_time_does_not_lower_the_measured_rate() {
    let rate_after = |pause_millis| {
        let mut flow = Flow::default();
        flow.echo(1, pause_millis);
        flow.until_lowered(1, 10)
    };
    assert_eq!(rate_after(10_000), rate_after(1_000));
    assert_eq!(rate_after(10_000), Some((11, 30_000)));
}

#[test]
fn one_reduction_starts_from_at_least_a_third_of_the_limit() {
    assert_eq!(Flow::limited().until_lowered(1, 200).map(|(_, rate)| rate), Some(21_333));
}

#[test]
fn paths_share_the_lowest_limit() {
    let rate_with = |paths| Flow { paths, ..Flow::default() }.until_lowered(1, 200).map(|(_, rate)| rate);
    assert_eq!([1, 2].map(rate_with), [Some(SHARED_RATE_MIN), Some(SHARED_RATE_MIN / 2)]);
}

#[test]
fn limit_rises_slowly_at_first_and_is_then_lifted() {
    let mut flow = Flow::limited();
    let rates: [Option<u64>; 9] = core::array::from_fn(|_| {
        for _ in 0..INTERVAL_MARKERS {
            flow.echo(0, 10);
        }
        flow.limit.rate()
    });

    assert_eq!(rates[..3], [80_000, 85_000, 95_624].map(Some));
    assert!(rates[7] > Some(1_000_000) && rates[8].is_none(), "{rates:?}");
}

#[test]
fn limit_rises_in_time_even_with_few_markers() {
    // Each of the nine intervals ends after 700 ms.
    assert_eq!(Flow::limited().until_lifted(0, 100), Some(9 * 7));
}

#[test]
fn loss_that_reductions_do_not_lower_counts_as_random_for_a_while() {
    let mut flow = Flow::lossy();
    let since = flow.now;
    flow.until_lowered(1, 20);
    assert_eq!(flow.now.since(since).as_secs(), RANDOM_FOR.as_secs());
}

#[test]
fn nearly_complete_loss_never_counts_as_random() {
    assert_eq!(Flow::default().until_lifted(5, 20), None);
}

#[test]
fn outage_ends_when_data_arrives_after_a_long_run_of_losses() {
    let ends_outage = |size, overtaken, pause| {
        let Flow { mut limit, now, .. } = Flow::limited();
        limit.count_losses_in_a_row(DatagramSize::Short, 0, now);
        limit.count_losses_in_a_row(DatagramSize::Tiny, 2, now);
        limit.ends_outage(size, overtaken, now + pause)
    };

    assert!(ends_outage(DatagramSize::Short, OUTAGE_MARKERS - 2, OUTAGE_MIN));
    assert!(!ends_outage(DatagramSize::Tiny, OUTAGE_MARKERS, OUTAGE_MIN));
    assert!(!ends_outage(DatagramSize::Short, OUTAGE_MARKERS - 3, OUTAGE_MIN));
    assert!(!ends_outage(DatagramSize::Short, OUTAGE_MARKERS, OUTAGE_MIN / 2));
}
