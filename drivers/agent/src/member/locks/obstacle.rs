//! The reasons for a lock's wait that only the agent has.

use std::time::Duration;

use bruit::core::Node;
use bruit::errors::{LockWait, LockWaitKind};

use crate::base::label::node_label;

/// Returns the reason to report while this agent keeps the lock for an earlier client's `--min-hold`.
pub(super) fn min_hold(remaining: Duration) -> LockWait {
    LockWait::new(LockWaitKind::Held, "the --min-hold of an earlier command keeps it")
        .with_time(" for another", remaining)
}

pub(super) fn no_voters_message(node: &Node) -> String {
    let name = node_label(node, node.id());
    format!(
        "locks need voters; start all agents with the same --voters list, or a single agent with --voters {name} \
         (for a trial, with --dev). The variable is BRUIT_VOTERS"
    )
}
