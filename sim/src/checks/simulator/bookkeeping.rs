//! CS10: the internal state of every node is consistent and within its limits.

use core::any::Any;
use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The number of events between two invariant checks. Sampling suffices, because a broken invariant stays
/// broken.
const SAMPLE_INTERVAL: usize = 8;
/// The interval between checks grows by `SAMPLE_INTERVAL` for every this many members, because a larger node
/// takes longer to check.
const MEMBERS_PER_STEP: usize = 8;

/// Checks that internal invariants hold (CS10). The check calls `Node::check`, which compares a node's
/// entries, deadlines and sets with their limits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bookkeeping {
    events: usize,
}

/// Returns the text of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("it panics").to_owned()
}

/// Calls `check` and returns the text of the assertion that fails.
fn catch_assertion(check: impl FnOnce()) -> Option<String> {
    catch_unwind(AssertUnwindSafe(check)).err().map(|panic| panic_message(&*panic))
}

fn check_node(index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
    let failure = cx.node(index).and_then(|node| catch_assertion(|| node.check()));
    failure.map_or(Ok(()), |text| cx.fail(index, format!("internal invariant violated: {text}")))
}

impl Check<CheckContext<'_>> for Bookkeeping {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Handled { node: index } = *event else { return Ok(()) };
        let Some(node) = cx.node(index) else { return Ok(()) };

        self.events += 1;
        if !self.events.is_multiple_of(SAMPLE_INTERVAL * (1 + node.member_count() / MEMBERS_PER_STEP)) {
            return Ok(());
        }

        cx.count_evaluation();
        check_node(index, cx)
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        cx.world.indices().try_for_each(|index| check_node(index, cx))
    }
}

#[cfg(test)]
mod tests {
    use super::catch_assertion;
    use crate::checks::tests::fixture::{Fixture, config, node};

    #[test]
    fn failed_assertion_is_detected() {
        let count = 3;
        let text = catch_assertion(|| assert!(count < 3, "{count} entries are within the bound of 3"));
        assert_eq!(text.as_deref(), Some("3 entries are within the bound of 3"));
        assert_eq!(
            catch_assertion(|| panic!("tombstones are bounded")).as_deref(),
            Some("tombstones are bounded")
        );
    }

    #[test]
    fn consistent_nodes_are_accepted() {
        let mut history = Fixture::new(2, "CS10");
        history.sets_node(0, node(1, 1, config())).sets_node(1, node(2, 1, config())).ends().assert_passes();
    }
}
