//! Replaces a slow source of the initial sync (rule C17).
//!
//! After a slow response, the next one is requested from another member, and the faster of the two continues.
//! Asking both at once would fetch many keys twice.

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::source_trials::SourceTrials;
use crate::transport::context::Ctx;

/// A response is slow if it takes this many probe intervals. A trial can be much slower, and delays its
/// source's writes.
const SLOW_PERIODS: u32 = 4;
/// The first pause between two trials, in the time of a slow response. Each change of the source restarts a
/// pass.
const PAUSE_RESPONSES: u32 = 8;
/// The sync returns to the previous source only if that was this many times as fast.
const RETURN_FACTOR: u32 = 2;

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SourceComparison {
    /// The sender of the current response, and when its first entries arrived.
    response: Option<(NodeId, Time)>,
    /// Another member that has said that it is synced.
    alternative: Option<NodeId>,
    /// During a trial, the previous source and the time of its last response.
    previous: Option<(NodeId, Duration)>,
    trials: SourceTrials,
}

impl SourceComparison {
    pub(super) const fn new() -> Self {
        Self { response: None, alternative: None, previous: None, trials: SourceTrials::NONE }
    }

    pub(super) fn on_synced_peer(&mut self, id: NodeId) {
        if self.response.is_none_or(|(source, _)| source != id) {
            self.alternative = Some(id);
        }
    }

    /// Records a payload of a response, and returns the member that should replace its sender. `has_more`
    /// ends a truncated response. All of those have the same size, so their times are comparable.
    pub(super) fn on_entries(&mut self, from: NodeId, has_more: bool, cx: &Ctx<'_>) -> Option<NodeId> {
        self.response.take_if(|(source, _)| *source != from);
        let (_, began_at) = *self.response.get_or_insert((from, cx.now));
        if !has_more {
            return None;
        }

        self.response = None;
        let time = cx.now.since(began_at);
        if let Some((previous, previous_time)) = self.previous.take() {
            return (time > previous_time * RETURN_FACTOR && previous != from).then_some(previous);
        }

        let is_slow = time >= cx.config.membership.probe_interval * SLOW_PERIODS;
        let alternative = self.alternative.filter(|id| is_slow && *id != from)?;
        if !self.trials.try_start(time * PAUSE_RESPONSES, cx.now) {
            return None;
        }

        self.previous = Some((from, time));
        Some(alternative)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::tests::lan::with_ctx;

    /// Returns the senders of six responses, if members 0 and 1 need these seconds for one.
    fn sources(seconds: [u64; 2]) -> Vec<usize> {
        let mut comparison = SourceComparison::new();
        let mut now = Time::ZERO;
        let mut sources = Vec::from([0]);

        for _ in 1..6 {
            let source = sources[sources.len() - 1];
            comparison.on_synced_peer(NodeId(1 - source as u64));
            with_ctx(now, |cx| comparison.on_entries(NodeId(source as u64), false, cx));
            now = now + Duration::from_secs(seconds[source]);

            let (successor, _) = with_ctx(now, |cx| comparison.on_entries(NodeId(source as u64), true, cx));
            sources.push(if successor.is_some() { 1 - source } else { source });
        }
        sources
    }

    // Rule C17.
    #[test]
    fn faster_source_continues_after_a_trial() {
        assert_eq!(sources([0, 8]), [0; 6]);
        assert_eq!(sources([8, 0]), [0, 1, 1, 1, 1, 1]);
        assert_eq!(sources([4, 4]), [0, 1, 1, 1, 1, 1]);
        assert_eq!(sources([4, 9]), [0, 1, 0, 0, 0, 0]);
    }
}
