//! CB7: the resources that a node uses for broadcasts stay within their limits at every event.

use bruit_core::limits::{ERRANDS_MAX, QUEUE_MAX, RANGES_MAX, REASSEMBLIES_MAX};

use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// A member accepts messages from this many epochs of each sender (rule C1).
pub(super) const EPOCHS_OPEN: usize = 2;

/// Checks that buffers stay within their limits (CB7). The check inspects a node's resource usage after each
/// event.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limits;

impl Check<CheckContext<'_>> for Limits {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Handled { node } = *event else { return Ok(()) };
        cx.count_evaluation();

        let usage = cx.nodes.usage(node);
        let pending = cx.nodes.pending(node);
        let settings = &cx.config.broadcast;
        let counted = [
            ("cached bytes", usage.cached_bytes, settings.cache_bytes_max as usize),
            // A single pending message may exceed the byte limit, so its size is not checked.
            (
                "pending bytes",
                if pending.messages > 1 { pending.bytes } else { 0 },
                settings.pending_bytes_max as usize,
            ),
            ("unfinished reassemblies", usage.reassemblies, REASSEMBLIES_MAX),
            ("transmissions in the queue", usage.queued, QUEUE_MAX),
            ("ranges of missing messages", usage.gaps, RANGES_MAX * EPOCHS_OPEN * cx.nodes.len()),
            ("errands", usage.errands, ERRANDS_MAX * 4),
        ];

        match counted.iter().find(|(_, count, limit)| count > limit) {
            Some((resource, count, limit)) => {
                Err(cx.violation(node, format!("limit exceeded: {count} {resource}, the limit is {limit}")))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::broadcast::{Pending, Usage};

    use crate::checks::fixture::{Fixture, config};

    #[test]
    fn exceeded_resource_limits_are_detected() {
        let limit = config().broadcast.cache_bytes_max as usize;
        let mut history = Fixture::new(2, "CB7");
        history
            .uses(1, Usage { cached_bytes: limit, ..Usage::default() }, Pending::default())
            .assert_passes();
        history.uses(1, Usage { cached_bytes: limit + 1, ..Usage::default() }, Pending::default());
        history.assert_violation("cached bytes");

        let mut history = Fixture::new(2, "CB7");
        let pending = Pending { messages: 2, bytes: config().broadcast.pending_bytes_max as usize + 1 };
        history.uses(0, Usage::default(), pending).assert_violation("pending bytes");

        let mut history = Fixture::new(2, "CB7");
        history.uses(0, Usage { reassemblies: 17, ..Usage::default() }, Pending::default());
        history.assert_violation("17 unfinished reassemblies");

        let mut history = Fixture::new(2, "CB7");
        history
            .uses(0, Usage { gaps: 4_097, ..Usage::default() }, Pending::default())
            .assert_violation("4097 ranges");
    }
}
