//! Postpones anti-entropy while it would mostly find entries that are already on their way (rule C17).

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;

/// Anti-entropy is postponed for at most this long. It then runs for [`FORCED_RUN_DURATION`], whatever the backlog.
const POSTPONEMENT_MAX: Duration = Duration::from_secs(30);
const FORCED_RUN_DURATION: Duration = Duration::from_secs(2);

/// Why anti-entropy is postponed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Reason {
    /// Entries that this node has requested are still arriving.
    Repair,
    /// Local writes are queued.
    Backlog,
}

/// Why anti-entropy is postponed, and since when. A change of reason keeps the start time, so that
/// alternating reasons cannot extend the postponement.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Postponement(Option<(Reason, Time)>);

impl Postponement {
    pub(super) fn update(&mut self, reason: Option<Reason>, now: Time) {
        let since = match self.0 {
            Some((_, since)) if now < since + POSTPONEMENT_MAX + FORCED_RUN_DURATION => since,
            Some(_) | None => now,
        };
        self.0 = reason.map(|reason| (reason, since));
    }

    /// Returns why anti-entropy is postponed, or `None` if it may run.
    pub(super) fn reason(self, now: Time) -> Option<Reason> {
        let (reason, since) = self.0?;
        (now < since + POSTPONEMENT_MAX).then_some(reason)
    }

    pub(super) fn is_for_repair(self, now: Time) -> bool {
        self.reason(now) == Some(Reason::Repair)
    }
}

/// The member with which this node is resolving a difference, and until when.
///
/// On a congested link, the first entry arrives long after the request. Every member that this node compares
/// with meanwhile would send the same entries.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Partner(Option<(NodeId, Time)>);

impl Partner {
    /// Records that this node has asked `id` for entries. The same member cannot take the next turn, so that
    /// a lasting difference with it does not exclude all others.
    pub(super) fn on_asked(&mut self, id: NodeId, wait: Duration, now: Time) {
        let free_at = |(partner, until): (NodeId, Time)| if partner == id { until + wait } else { until };
        if self.0.is_none_or(|current| now >= free_at(current)) {
            self.0 = Some((id, now + wait));
        }
    }

    /// Whether an exchange with `id` must wait.
    pub(super) fn excludes(self, id: NodeId, now: Time) -> bool {
        self.0.is_some_and(|(partner, until)| partner != id && now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C17.
    #[test]
    fn anti_entropy_cannot_be_postponed_indefinitely() {
        let mut postponement = Postponement::default();
        let runs = (0..70).filter(|second| {
            let reason = if second % 10 < 5 { Reason::Backlog } else { Reason::Repair };
            postponement.update(Some(reason), Time::from_secs(*second));
            postponement.reason(Time::from_secs(*second)).is_none()
        });
        assert!(runs.eq([30, 31, 62, 63]));
    }

    // Rule C17.
    #[test]
    fn a_request_excludes_other_members_for_a_limited_time() {
        let (first, second) = (NodeId(1), NodeId(2));
        let wait = Duration::from_secs(2);
        let mut partner = Partner::default();

        partner.on_asked(first, wait, Time::ZERO);
        partner.on_asked(first, wait, Time::from_secs(1));
        assert!(partner.excludes(second, Time::from_secs(1)));
        assert!(!partner.excludes(first, Time::from_secs(1)));

        partner.on_asked(first, wait, Time::from_secs(2));
        assert!(!partner.excludes(second, Time::from_secs(2)));
    }
}
