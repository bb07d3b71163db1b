//! CB10: broadcast traffic stops when there are no new broadcasts or disturbances. No message triggers an
//! endless exchange.

use bruit_core::Config;
use bruit_core::broadcast::Repair;
use bruit_core::wire::{self, Kind};

use super::is_broadcast_traffic;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// Checks that broadcast traffic stops within a time limit after the last broadcast or fault (CB10).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quiet;

/// Returns a broadcast message of this datagram, other than the periodic digests of pull repair.
pub(in crate::checks) fn unexpected_when_idle(bytes: &[u8], config: &Config) -> Option<Kind> {
    let uses_pull = matches!(config.broadcast.repair, Repair::Ask(_));
    let must_stop = |kind: &Kind| is_broadcast_traffic(*kind) && !(uses_pull && *kind == Kind::States);
    wire::describe(bytes).ok()?.kinds().find(must_stop)
}

impl Check<CheckContext<'_>> for Quiet {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *event else { return Ok(()) };
        let (Some(last), Some(stable_since)) = (cx.messages.last_activity, cx.world.stable_since()) else {
            return Ok(());
        };
        if cx.broadcast_idle_deadline(stable_since) > cx.at {
            return Ok(());
        }

        let kind = unexpected_when_idle(bytes, cx.config);
        if cx.finds(kind.is_some(), Exemption::IndirectLinks.when(!cx.world.is_fully_connected()))
            && let Some(kind) = kind
        {
            let text = format!(
                "sent {}, although the last broadcast was {:.0?} ago",
                kind.name(),
                cx.at.since(last)
            );
            return cx.fail(from, text);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::wire::{Content, ForwardTask, Fragment, Publish};

    use crate::checks::tests::fixture::{FIRST, Fixture, datagram, message};

    fn fragment() -> Vec<u8> {
        let content = Content::Piece(Fragment { index: 0, count: 1, bytes: b"a" });
        datagram(1, 2, Publish { id: FIRST, hops: 1, errand: ForwardTask::Collect, content })
    }

    #[test]
    fn traffic_long_after_the_last_broadcast_is_detected() {
        let mut history = Fixture::new(2, "CB10");
        let bound = history.bounds().broadcast.quiet;
        history.all_members_up().broadcasts(0, 1, b"a").after(bound).sends(0, &fragment()).assert_passes();
        history.after_secs(1).sends(0, &fragment()).assert_violation("sent publish");
    }

    #[test]
    fn traffic_may_continue_after_a_new_broadcast_or_a_fault() {
        let mut history = Fixture::new(2, "CB10");
        let bound = history.bounds().broadcast.quiet + Duration::from_secs(1);
        history
            .broadcasts(0, 1, b"a")
            .after(bound)
            .broadcasts(0, 2, b"b")
            .sends(0, &fragment())
            .assert_passes();
        history
            .delivers_message(1, message(1, 1, 2), b"b")
            .after(bound)
            .crashes(1)
            .sends(0, &fragment())
            .assert_passes();
    }
}
