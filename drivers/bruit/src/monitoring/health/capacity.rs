//! The warning that a table will soon refuse live members or their work.

use std::net::SocketAddr;

use bruit_core::Node;
use bruit_core::limits::LOCK_PLACES_MAX;

use super::{HealthWarning, WarningId};

/// A member warns once a table has reached this share of its limit.
const WARNING_PERCENT: u64 = 80;

/// A table that refuses new entries at its limit.
struct Table {
    entries: &'static str,
    used: usize,
    max: usize,
    remedy: &'static str,
}

fn tables(node: &Node) -> impl Iterator<Item = Table> {
    let members = Table {
        entries: "live members",
        used: node.member_table_usage(),
        max: node.config().membership.members_max as usize,
        remedy: "raise `membership.members_max` on all members",
    };
    let kv = Table {
        entries: "bytes in the KV store",
        used: node.kv().usage().bytes,
        max: node.config().store.quota_bytes as usize,
        remedy: "delete keys, or raise `store.quota_bytes` on all members",
    };
    let locks = Table {
        entries: "lock holders and waiters",
        used: node.locks().table_len(),
        max: LOCK_PLACES_MAX,
        remedy: "use fewer locks or shards",
    };
    [members, kv, locks].into_iter().filter(|table| table.used > 0)
}

/// Returns one warning for all tables that are nearly full.
pub(super) fn warning(node: &Node) -> Option<HealthWarning> {
    let nearly_full =
        tables(node).filter(|table| table.used as u64 * 100 >= table.max as u64 * WARNING_PERCENT);
    let describe =
        |Table { entries, used, max, remedy }| format!("{used} of at most {max} {entries}, so {remedy}");
    let texts: Vec<String> = nearly_full.map(describe).collect();

    (!texts.is_empty())
        .then(|| HealthWarning::new(WarningId::NearLimit, format!("near a limit: {}", texts.join("; "))))
}

/// Describes the refusal of this member's join.
pub(crate) fn refused_join(addr: SocketAddr, members_max: u32) -> String {
    format!(
        "cluster full: {addr} refuses this member, because {members_max} members are live; stop one, or raise \
         `membership.members_max` on all members"
    )
}
