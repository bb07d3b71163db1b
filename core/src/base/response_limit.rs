//! Limits the bytes that a subsystem sends in response to each member's requests.
//!
//! The limit keeps one requester from starving the others, and bounds the traffic that a forged request
//! directs at a victim (rule F6).

use core::time::Duration;

use serde::Serialize;

use super::id::NodeId;
use super::time::{Time, nanos};
use crate::base::sorted::SortedMap;

/// The number of members that are served at a time. Further members wait until a debt has been repaid.
const MEMBERS_MAX: usize = 4_096;

/// A leaky bucket for each member: it holds `bytes`, and empties in `period`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    pub(crate) bytes: usize,
    pub(crate) period: Duration,
}

impl Allowance {
    pub(crate) const fn per_second(bytes: usize) -> Self {
        Self { bytes, period: Duration::from_secs(1) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Debt {
    bytes: usize,
    at: Time,
}

impl Debt {
    fn remaining(self, allowance: Allowance, now: Time) -> usize {
        let repaid = allowance.bytes as u128 * u128::from(nanos(now.since(self.at)));
        let repaid = repaid / u128::from(nanos(allowance.period));
        self.bytes.saturating_sub(usize::try_from(repaid).unwrap_or(usize::MAX))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct ResponseLimit {
    debts: SortedMap<NodeId, Debt>,
    /// When the repaid debts were last removed.
    cleaned_at: Time,
}

impl ResponseLimit {
    pub(crate) const fn new() -> Self {
        Self { debts: SortedMap::new(), cleaned_at: Time::ZERO }
    }

    /// Returns how much of its allowance a member has used.
    pub(crate) fn used(&mut self, id: NodeId, allowance: Allowance, now: Time) -> usize {
        if now.since(self.cleaned_at) >= allowance.period {
            self.cleaned_at = now;
            self.debts.retain(|_, debt| debt.remaining(allowance, now) > 0);
        }

        match self.debts.get(&id) {
            Some(debt) => debt.remaining(allowance, now),
            None if self.debts.len() >= MEMBERS_MAX => allowance.bytes,
            None => 0,
        }
    }

    /// Sets how much of its allowance a member has used.
    pub(crate) fn set_used(&mut self, id: NodeId, bytes: usize, now: Time) {
        self.debts.insert(id, Debt { bytes, at: now });
    }

    /// Charges a response to a member, unless the member has used its whole allowance. The last response may
    /// exceed it, so that a response larger than the allowance is still sent.
    pub(crate) fn try_charge(&mut self, id: NodeId, bytes: usize, allowance: Allowance, now: Time) -> bool {
        let used = self.used(id, allowance, now);
        let is_allowed = used < allowance.bytes;
        if is_allowed {
            self.set_used(id, used + bytes, now);
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALLOWANCE: Allowance = Allowance::per_second(100_000);

    // Rule F6.
    #[test]
    fn a_member_gets_one_burst_and_then_its_rate() {
        let mut limit = ResponseLimit::default();
        let times = (0..10_000).map(Time::from_millis);
        let served = times.filter(|now| limit.try_charge(NodeId(1), 1_000, ALLOWANCE, *now)).count();

        assert!((1_000..=1_100).contains(&served), "{served}");
        assert_eq!(limit.used(NodeId(2), ALLOWANCE, Time::from_millis(10_000)), 0);
    }

    #[test]
    fn the_number_of_debts_is_bounded_until_they_are_repaid() {
        let mut limit = ResponseLimit::default();
        let ids = (1..=MEMBERS_MAX as u64 + 1).map(NodeId);
        assert_eq!(ids.filter(|id| limit.try_charge(*id, 1, ALLOWANCE, Time::ZERO)).count(), MEMBERS_MAX);

        assert!(limit.try_charge(NodeId(u64::MAX), 1, ALLOWANCE, Time::from_millis(1_000)));
        assert_eq!(limit.debts.len(), 1);
    }
}
