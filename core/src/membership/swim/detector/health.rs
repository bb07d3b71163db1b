//! Local health: estimates whether this node is at fault when other members do not respond.
//!
//! There are three signs of a local fault: failed probes (Lifeguard §IV-A), late wake-ups (rule B7), and
//! receiving nothing from any member (rule B6). Each of them delays this node's verdicts.

use core::time::Duration;

use serde::Serialize;

use crate::api::config::Config;
use crate::api::estimate::suspicion_min;
use crate::base::time::Time;

/// The local health score and its inputs. The settings that are read on every event are copied here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Health {
    /// Lifeguard's local health multiplier minus one.
    score: u8,
    /// The time of the last valid datagram from a member.
    last_received: Time,
    /// When the latest [silence](Self::is_silent) has ended.
    reconnected_at: Option<Time>,
    /// The time of the last event of any kind.
    last_event: Time,
    /// The setting `late_slack`.
    slack: Duration,
    /// The time without incoming datagrams after which this node considers itself isolated (rule B6).
    isolation_timeout: Duration,
    /// The shortest suspicion timeout, or `isolation_timeout` if that is shorter.
    silence_timeout: Duration,
    /// The upper bound of `score`.
    score_max: u8,
}

impl Health {
    pub(in crate::membership::swim) fn new(config: &Config, now: Time) -> Self {
        let settings = &config.membership;
        let isolation_timeout = match settings.isolation_periods {
            0 => Duration::MAX,
            periods => settings.probe_interval * periods.into(),
        };
        let slack = settings.late_slack;
        let score_max = settings.health_max - 1;
        Self {
            score: 0,
            last_received: now,
            reconnected_at: None,
            last_event: now,
            slack,
            isolation_timeout,
            silence_timeout: suspicion_min(config, 2).min(isolation_timeout),
            score_max,
        }
    }

    /// Resets the times when the node starts: silence before the start does not count.
    pub(in crate::membership::swim) const fn start(&mut self, now: Time) {
        self.last_received = now;
        self.last_event = now;
    }

    /// Returns Lifeguard's local health multiplier, which is 1 for a healthy node.
    pub(in crate::membership::swim) const fn multiplier(&self) -> u8 {
        self.score + 1
    }

    pub(in crate::membership::swim) fn worsen(&mut self, by: u8) {
        self.score = self.score.saturating_add(by).min(self.score_max);
    }

    pub(in crate::membership::swim) const fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Returns whether more than `late_slack` has passed since the last event, so that this event may be
    /// late.
    pub(in crate::membership::swim) fn may_be_late(&self, now: Time) -> bool {
        now.since(self.last_event) > self.slack
    }

    /// Records an event. If it arrives more than `late_slack` after the requested wake-up `wake`, worsens the
    /// health and returns the delay (rule B7).
    pub(in crate::membership::swim) fn on_event(
        &mut self,
        wake: Option<Time>,
        now: Time,
    ) -> Option<Duration> {
        let last = core::mem::replace(&mut self.last_event, now);
        self.on_late(now.since(wake?.max(last)))
    }

    /// Worsens the health and returns the delay, if the delay exceeds `late_slack`.
    pub(in crate::membership::swim) fn on_late(&mut self, delay: Duration) -> Option<Duration> {
        if delay <= self.slack {
            return None;
        }

        self.worsen(1);
        // A paused node cannot receive, so the pause does not count towards isolation.
        self.last_received = self.last_received + delay;
        Some(delay)
    }

    /// Records a valid datagram from a member. Returns whether it ends a period of isolation.
    pub(in crate::membership::swim) fn on_received(&mut self, now: Time) -> bool {
        let was_isolated = self.is_isolated(now);
        if self.is_silent(now) {
            self.reconnected_at = Some(now);
        }
        self.last_received = now;
        was_isolated
    }

    pub(in crate::membership::swim) const fn reconnected_at(&self) -> Option<Time> {
        self.reconnected_at
    }

    /// The time at which this node last received a datagram from any member.
    pub(in crate::membership::swim) const fn last_received(&self) -> Time {
        self.last_received
    }

    /// Returns whether this node has received nothing for so long that its own link may be at fault (rule
    /// B6).
    pub(in crate::membership::swim) fn is_isolated(&self, now: Time) -> bool {
        now.since(self.last_received) > self.isolation_timeout
    }

    /// Returns whether this node has received nothing for so long that it may mark running members Down. In a
    /// small cluster, that happens before it counts as isolated (rule D19).
    pub(in crate::membership::swim) fn is_silent(&self, now: Time) -> bool {
        now.since(self.last_received) > self.silence_timeout
    }

    /// Returns the time until which an isolated node marks no member Down (rule B6). That time is limited to
    /// one maximum suspicion timeout after the last datagram, because the survivor in a cluster of two must
    /// be able to mark its peer Down.
    pub(in crate::membership::swim) fn verdicts_postponed_until(
        &self,
        config: &Config,
        members: u32,
        now: Time,
    ) -> Option<Time> {
        let longest = suspicion_min(config, members) * u32::from(config.membership.suspicion_max_mult);
        let until = self.last_received + longest;
        (self.is_isolated(now) && now < until).then_some(until)
    }

    pub(in crate::membership::swim) fn check(&self, now: Time) {
        assert!(self.score <= self.score_max, "the health score is bounded");
        assert!(self.last_event <= now, "time does not run backwards");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_wake_up_delay_worsens_local_health() {
        let config = Config::lan("test");
        let slack = config.membership.late_slack;
        let wake = Time::from_secs(10);
        let mut health = Health::new(&config, Time::ZERO);

        assert_eq!(health.on_event(None, Time::from_secs(9)), None);
        assert_eq!(health.on_event(Some(wake), wake + slack), None);
        assert_eq!(health.multiplier(), 1);

        let delay = slack + Duration::from_millis(1);
        let now = wake + slack + delay;
        assert_eq!(health.on_event(Some(wake), now), Some(delay), "since the last event");
        assert_eq!(health.multiplier(), 2);
    }

    #[test]
    fn isolated_node_postpones_down_verdicts_for_a_limited_time() {
        let config = Config::lan("test");
        let mut health = Health::new(&config, Time::ZERO);
        let silence = health.isolation_timeout;
        let frozen = |health: &Health, now| health.verdicts_postponed_until(&config, 2, now).is_some();
        assert!(!frozen(&health, Time::ZERO + silence));

        let later = Time::ZERO + silence + Duration::from_millis(1);
        let end = health.verdicts_postponed_until(&config, 2, later).expect("verdicts are frozen");
        assert!(!frozen(&health, end));

        assert!(health.on_received(later), "the silence has ended");
        assert!(!frozen(&health, later));
        assert!(!health.on_received(later));
    }
}
