//! What is known of the way to each member: the round trip, the loss, and whether the member has fallen silent (rule C10).

use alloc::collections::BTreeSet;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::round_trip::RoundTrip;
use crate::base::time::Time;
use crate::broadcast::by_member::ByMember;

/// The shortest time to wait for an answer.
const TIMEOUT_MIN: Duration = Duration::from_millis(5);
/// The longest time to wait for an answer.
const TIMEOUT_MAX: Duration = Duration::from_secs(1);
/// The share of publishes that must be repeated for a link to count as lossy, of 65 536.
const LOSSY: u16 = 1_310;
/// The number of publishes over which that share is measured.
const MEASURED: u16 = 64;

/// The ways to all members to which something was sent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::broadcast) struct Links {
    links: ByMember<Link>,
    /// The members that have not answered, and were not heard since.
    silent: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Link {
    trip: RoundTrip,
    /// The share of publishes that had to be repeated lately, of 65 536.
    lost: u16,
    /// When the latest silence ended; [`Time::MAX`] until its first echo.
    resumed: Time,
    /// The bytes that it may still be sent at its request, and the time at which they were counted.
    credit: i64,
    counted: Option<Time>,
}

impl Links {
    /// How long to wait for an answer of this member; `usual` if that was not measured yet.
    pub(in crate::broadcast) fn timeout(&mut self, id: NodeId, usual: impl FnOnce() -> Duration) -> Duration {
        let measured = self.links.get_mut(id).and_then(|link| link.trip.timeout());
        measured.unwrap_or_else(usual).clamp(TIMEOUT_MIN, TIMEOUT_MAX)
    }

    /// Notes an answer; `took` is its round trip, if the question was asked once.
    pub(in crate::broadcast) fn on_answer(&mut self, id: NodeId, took: Option<Duration>) {
        let link = self.links.of(id);
        link.lost -= link.lost.div_ceil(MEASURED);
        if let Some(took) = took {
            link.trip.measure_path(took);
        }
    }

    /// Measures the echo of a marker. One that spans a silence has probably measured a pause of the member, so
    /// it only doubles the current `timeout`, once.
    pub(in crate::broadcast) fn on_echo(&mut self, id: NodeId, took: Duration, timeout: Duration, now: Time) {
        let link = self.links.of(id);
        let sample = if link.resumed == Time::MAX {
            link.resumed = now;
            Some(took.min(timeout * 2))
        } else {
            (now - took >= link.resumed).then_some(took)
        };
        self.on_answer(id, sample);
    }

    /// Notes that a publish is to be repeated.
    pub(in crate::broadcast) fn on_repeat(&mut self, id: NodeId) {
        let link = self.links.of(id);
        link.lost += (u16::MAX - link.lost) / MEASURED;
    }

    pub(in crate::broadcast) fn is_lossy(&mut self, id: NodeId) -> bool {
        self.links.get_mut(id).is_some_and(|link| link.lost > LOSSY)
    }

    /// Notes that a member does not answer (rule C11).
    pub(in crate::broadcast) fn silence(&mut self, id: NodeId) {
        self.links.of(id).resumed = Time::MAX;
        self.silent.insert(id);
    }

    pub(in crate::broadcast) fn is_silent(&self, id: NodeId) -> bool {
        self.silent.contains(&id)
    }

    /// Notes that a member is heard. Returns whether it had fallen silent.
    pub(in crate::broadcast) fn on_heard(&mut self, id: NodeId) -> bool {
        self.is_any_silent() && self.silent.remove(&id)
    }

    pub(in crate::broadcast) fn is_any_silent(&self) -> bool {
        !self.silent.is_empty()
    }

    /// Whether a member may be sent `bytes` more bytes at its request, if it gets `rate` in a second. So one that asks without
    /// end costs the others nothing, and a forged request cannot draw more than that to its victim
    /// (rules C12 and F6).
    pub(in crate::broadcast) fn may_serve(&mut self, id: NodeId, bytes: usize, rate: u32, now: Time) -> bool {
        let link = self.links.of(id);
        let passed = link.counted.replace(now).map_or(Duration::from_secs(1), |counted| now.since(counted));
        let gained = u128::from(rate) * passed.as_nanos() / 1_000_000_000;
        link.credit = link.credit.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX)).min(rate.into());
        let may = link.credit > 0;
        if may {
            link.credit -= i64::try_from(bytes).unwrap_or(i64::MAX);
        }
        may
    }

    pub(in crate::broadcast) fn forget(&mut self, id: NodeId) {
        self.links.remove(id);
        self.silent.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId(1);

    #[test]
    fn a_link_is_lossy_while_more_than_one_in_fifty_is_repeated() {
        let lossy = |every: u32| {
            let mut links = Links::default();
            for turn in 1..=2_000 {
                links.on_answer(ONE, None);
                if turn % every == 0 {
                    links.on_repeat(ONE);
                }
            }
            links.is_lossy(ONE)
        };
        assert_eq!([4, 20, 500].map(lossy), [true, true, false]);
    }

    #[test]
    fn a_member_is_served_its_rate() {
        let mut links = Links::default();
        let mut served = 0;
        for millis in 0..10_000 {
            served += u32::from(links.may_serve(ONE, 1_000, 100_000, Time::from_millis(millis)));
        }
        assert!((1_000..=1_100).contains(&served), "{served}");
    }

    #[test]
    fn a_silent_member_is_told_once_when_it_is_heard() {
        let mut links = Links::default();
        links.silence(ONE);
        assert_eq!((links.on_heard(ONE), links.on_heard(ONE)), (true, false));
    }
}
