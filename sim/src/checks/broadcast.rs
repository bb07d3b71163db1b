//! The broadcast checks: CB1 to CB4, CB6, and CB10 to CB13.
//!
//! CB5 is an experiment of the `bruit-sim` command, CB8 a report in `tests/it`, and CB9 a test
//! that compares two runs.

mod delivery;
mod gaps;
mod hand_over;
mod integrity;
mod latency;
mod once;
mod queries;
mod quiet;
mod reports;

use core::time::Duration;

use bruit_core::wire::Kind;

pub(super) use delivery::Delivery;
pub(super) use gaps::Gaps;
pub(super) use hand_over::HandOver;
pub(super) use integrity::Integrity;
pub(super) use latency::Latency;
pub(super) use once::Once;
pub(super) use queries::Queries;
pub(super) use quiet::{Quiet, unexpected_when_idle};
pub(super) use reports::Reports;

/// If a message is sent within this time after a member joins, that member may mistake it for a message from
/// before the join (rule C4).
const JOIN_TOLERANCE: Duration = Duration::from_millis(50);

/// Returns whether only broadcasts use this message kind. Pings and anti-entropy messages do not count,
/// because other features use them too.
#[must_use]
pub const fn is_broadcast_traffic(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Publish | Kind::PublishAck | Kind::States | Kind::Request | Kind::Marker | Kind::Receipt
    )
}
